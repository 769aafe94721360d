# recipe.rb: runs a transaction on the present leader.
require 'pg'

$database = PG::Connection.conninfo_parse(ENV['DATABASE']).to_h { [_1[:keyword], _1[:val]] }.compact # pg_quorum uri --format=libpq

# The driver gives up at a host that does not answer, so the next attempt begins with another host.
def connect
  PG.connect($database)
rescue PG::ConnectionBad
  $database.merge!($database.slice('host', 'port').transform_values { _1.split(',').rotate.join(',') })
  raise
end

# Run a block with the connection in a transaction; again on a new connection when this one has ended.
def transaction(limit = 30, &work)
  stop = Time.now + limit
  begin
    $connection ||= connect
    $connection.transaction(&work)
  rescue PG::ConnectionBad, PG::UnableToSend, PG::AdminShutdown, PG::ReadOnlySqlTransaction
    $connection&.close rescue nil
    $connection = nil
    raise if Time.now > stop
    sleep 0.1
    retry
  end
end
