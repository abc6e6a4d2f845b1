import com.zaxxer.hikari.HikariDataSource;
import java.net.URI;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.concurrent.locks.LockSupport;

/** JDBC with HikariCP, as in Spring Boot. */
public class Jdbc {
  private static final HikariDataSource pool = new HikariDataSource();
  private static final long restMs = Long.parseLong(System.getenv("REST_MS"));

  public static void main(String[] args) {
    URI url = URI.create(System.getenv("DATABASE_URL"));
    String[] login = url.getUserInfo().split(":", 2);
    pool.setJdbcUrl("jdbc:postgresql://" + url.getHost() + ":" + url.getPort() + url.getPath());
    pool.setUsername(login[0]);
    pool.setPassword(login[1]);
    if (System.getenv("OWN_SETTINGS") != null) {
      pool.setSchema("tenant");
      pool.setTransactionIsolation("TRANSACTION_REPEATABLE_READ");
      pool.addDataSourceProperty("options", "-c statement_timeout=47000");
    }
    for (int worker : new int[] {1, 2, 3}) new Thread(() -> work(worker)).start();
  }

  private static void work(int worker) {
    for (int n = 1; ; n++) {
      try {
        System.out.println("ok " + worker + " " + n + " " + writeAndRead(worker, n));
      } catch (SQLException | RuntimeException error) {
        System.out.println("error " + worker + " " + n + " " + error.toString().replace('\n', ' '));
      }
      LockSupport.parkNanos(restMs * 1_000_000);
    }
  }

  private static String writeAndRead(int worker, int n) throws SQLException {
    try (Connection connection = pool.getConnection();
        PreparedStatement insert =
            connection.prepareStatement("insert into written (client, worker, n) values ('jdbc', ?, ?)");
        PreparedStatement select =
            connection.prepareStatement(
                "select client || ':' || n from written where client = 'jdbc' and worker = ? and n = ?")) {
      connection.setAutoCommit(false);
      insert.setInt(1, worker);
      insert.setInt(2, n);
      insert.executeUpdate();
      connection.commit();
      connection.setAutoCommit(true);
      select.setInt(1, worker);
      select.setInt(2, n);
      try (ResultSet rows = select.executeQuery()) {
        return rows.next() ? rows.getString(1) : "nothing";
      }
    }
  }
}
