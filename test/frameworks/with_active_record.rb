# with_active_record.rb reset|migrate|write: a client of 526_sandbox_frameworks.pl
require 'active_record'

class Record < ActiveRecord::Base; end

ActiveRecord::Base.establish_connection(ENV.fetch('DATABASE_URL'))
ActiveRecord::Migration.verbose = false
case ARGV[0]
when 'reset' then ActiveRecord::Tasks::DatabaseTasks.purge(ActiveRecord::Base.connection_db_config)
when 'migrate' then ActiveRecord::Schema.define(version: 1) { create_table :records }
else Record.create!
end
