// OwnWrites.java: reads on a standby what was committed on the leader; with Recipe.java.
import java.sql.*;
import org.postgresql.PGConnection;

class OwnWrites {
    /** Commits on the leader, and returns where the commit is: keep it in the session of the user. */
    static String write(Recipe.Work<?> work) throws Exception {
        Recipe.transaction(work);
        return Recipe.connection.unwrap(PGConnection.class).getParameterStatus("quorum.position");
    }

    /** Reads on a standby, which waits until it has that commit. */
    static <T> T read(String position, Recipe.Work<T> work) throws SQLException {
        String url = System.getenv("READERS"); // pg_quorum uri --format=jdbc --read-only
        try (Connection reader = DriverManager.getConnection(url + "&socketTimeout=10"); Statement after = reader.createStatement()) {
            String literal = reader.unwrap(PGConnection.class).escapeLiteral(position);
            after.execute("SET quorum.read_after = '" + literal + "'");
            return work.run(reader);
        }
    }
}
