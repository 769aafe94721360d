// recipe.php: runs a transaction on the present leader; it belongs behind <?php.
$connection = null;

/** Run $work($connection) in a transaction; again on a new connection when this one has ended. */
function transaction(callable $work, float $limit = 30)
{
    global $connection;
    for ($until = microtime(true) + $limit;; usleep(100000)) {
        try {
            // pg_quorum uri --format=libpq.  PDO replaces its connect_timeout with ATTR_TIMEOUT, by default 30 seconds.
            $connection ??= new PDO('pgsql:' . getenv('DATABASE'), options: [PDO::ATTR_TIMEOUT => 2]);
            $connection->beginTransaction();
            $result = $work($connection);
            $connection->commit();
            return $result;
        } catch (PDOException $error) {
            $connection = null;
            if (!preg_match('/^(08...|57P..|25006|HY000|7)$/', $error->getCode()) || microtime(true) > $until) throw $error;
        }
    }
}
