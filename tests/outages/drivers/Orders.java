import com.zaxxer.hikari.HikariConfig;
import com.zaxxer.hikari.HikariDataSource;
import java.sql.SQLException;
import java.util.concurrent.atomic.AtomicLong;

/**
 * Stores orders through pgjdbc and HikariCP, with their default settings.
 *
 * <p>Arguments: HOSTS FIRST_ORDER. Prints "ORDER SERVER SENT ACKNOWLEDGED" for each commit.
 */
public final class Orders {
    private static final int THREADS = 3;
    private static final long INTERVAL_MILLIS = 500;
    private static final String INSERT = "INSERT INTO orders VALUES (?) RETURNING host(inet_server_addr())";

    public static void main(String[] arguments) {
        var settings = new HikariConfig();
        settings.setJdbcUrl("jdbc:postgresql://" + arguments[0] + "/postgres?user=app&targetServerType=primary");
        var pool = new HikariDataSource(settings);
        var orders = new AtomicLong(Long.parseLong(arguments[1]));

        for (int thread = 0; thread < THREADS; thread++) {
            new Thread(() -> keepOrdering(pool, orders)).start();
        }
    }

    private static void keepOrdering(HikariDataSource pool, AtomicLong orders) {
        try {
            while (true) {
                Thread.sleep(INTERVAL_MILLIS);
                store(pool, orders.getAndIncrement());
            }
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
        }
    }

    private static void store(HikariDataSource pool, long order) {
        double sent = now();
        try (var connection = pool.getConnection();
                var statement = connection.prepareStatement(INSERT)) {
            statement.setLong(1, order);
            var result = statement.executeQuery();
            result.next();
            System.out.println(order + " " + result.getString(1) + " " + sent + " " + now());
        } catch (SQLException error) {
            System.err.println(error.getMessage());
        }
    }

    /** On Linux this is the monotonic clock, which the suite uses too. */
    private static double now() {
        return System.nanoTime() / 1e9;
    }
}
