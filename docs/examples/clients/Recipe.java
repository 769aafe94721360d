// Recipe.java: runs a transaction on the present leader.
import java.sql.*;
import java.util.concurrent.*;

class Recipe {
    interface Work<T> { T run(Connection connection) throws SQLException; }

    static Connection connection;

    /**
     * The timer ends the wait for a lost or frozen server.  It must be longer than the longest transaction, and shorter than
     * socketTimeout, which covers the login.  With TLS, socketTimeout alone takes twice its value, because closing the socket waits too.
     */
    static <T> T attempt(Connection current, Work<T> work) throws SQLException {
        CompletableFuture<Void> finished = new CompletableFuture<Void>().orTimeout(10, TimeUnit.SECONDS);
        finished.exceptionally(timeout -> {
            try { current.abort(Runnable::run); } catch (SQLException alreadyClosed) { }
            return null;
        });
        try {
            T result = work.run(current);
            current.commit();
            return result;
        } finally {
            finished.complete(null);
        }
    }

    /** Runs work in a transaction; again on a new connection when this one has ended. */
    static <T> T transaction(Work<T> work) throws Exception {
        long until = System.nanoTime() + 30_000_000_000L;
        while (true) {
            try {
                if (connection == null || connection.isClosed()) {
                    String url = System.getenv("DATABASE"); // pg_quorum uri --format=jdbc
                    connection = DriverManager.getConnection(url + "&socketTimeout=11&hostRecheckSeconds=1");
                    connection.setAutoCommit(false);
                }
                return attempt(connection, work);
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
