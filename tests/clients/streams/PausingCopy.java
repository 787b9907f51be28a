import java.util.Properties;
import java.util.Scanner;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.KStream;

/**
 * Copies each record of the topic "orders" to "debit" and then to a second topic, with exactly_once_v2. Between the two copies of the
 * first record with the value "pause", it waits for a line on standard input, so its transaction stays open.
 *
 * <p>Arguments: the bootstrap servers, the state directory and the second topic. An error that Streams cannot handle ends the process.
 */
public final class PausingCopy {
    public static void main(String[] arguments) {
        Properties config = new Properties();
        config.put("bootstrap.servers", arguments[0]);
        config.put("state.dir", arguments[1]);
        config.put("application.id", "pausing-copy");
        config.put("processing.guarantee", "exactly_once_v2");
        config.put("default.key.serde", Serdes.StringSerde.class);
        config.put("default.value.serde", Serdes.StringSerde.class);
        // A timeout must not end the transaction before its commit is refused.
        config.put("transaction.timeout.ms", 600_000);

        AtomicBoolean hasPaused = new AtomicBoolean();
        StreamsBuilder builder = new StreamsBuilder();
        KStream<String, String> orders = builder.stream("orders");
        orders.to("debit");
        orders.peek((key, value) -> {
                    if (value.equals("pause") && !hasPaused.getAndSet(true)) {
                        new Scanner(System.in).nextLine();
                    }
                })
                .to(arguments[2]);

        KafkaStreams streams = new KafkaStreams(builder.build(), config);
        streams.setUncaughtExceptionHandler(error -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
            return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
        });
        streams.start();
    }
}
