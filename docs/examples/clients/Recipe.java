// Recipe.java: runs a transaction on the present leader.
// socketTimeout ends the wait for a lost or frozen server: it must be longer than the longest statement.
import java.sql.*;

class Recipe {
    interface Work<T> { T run(Connection connection) throws SQLException; }

    static Connection connection;

    /** Runs work in a transaction; again on a new connection when this one has ended. */
    static <T> T transaction(Work<T> work) throws Exception {
        long until = System.nanoTime() + 30_000_000_000L;
        while (true) {
            try {
                if (connection == null || connection.isClosed()) {
                    String url = System.getenv("DATABASE"); // pg_quorum uri --format=jdbc
                    connection = DriverManager.getConnection(url + "&socketTimeout=10&hostRecheckSeconds=1");
                    connection.setAutoCommit(false);
                }
                T result = work.run(connection);
                connection.commit();
                return result;
            } catch (SQLException error) {
                String state = String.valueOf(error.getSQLState());
                boolean ended = state.startsWith("08") || state.startsWith("57P");
                if (connection != null && ended) connection.close();
                else if (connection != null) connection.rollback();
                if (!ended || System.nanoTime() > until) throw error;
                Thread.sleep(100);
            }
        }
    }
}
