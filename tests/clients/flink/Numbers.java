import java.nio.charset.StandardCharsets;
import java.time.Duration;

import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.connector.source.util.ratelimit.RateLimiterStrategy;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.RestartStrategyOptions;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.datagen.source.DataGeneratorSource;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.sink.TransactionNamingStrategy;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/**
 * A Flink job that writes the numbers from 0 exactly once, 100 a second, as records of 2 KB.
 * It prints FINISHED at its end, and then waits until it is killed.
 *
 * <p>Arguments: BOOTSTRAP TOPIC COUNT INCREMENTING|POOLING
 */
public class Numbers {
    public static void main(String[] arguments) throws Exception {
        var config = new Configuration()
            .set(RestartStrategyOptions.RESTART_STRATEGY, "fixed-delay")
            .set(RestartStrategyOptions.RESTART_STRATEGY_FIXED_DELAY_ATTEMPTS, 100)
            .set(RestartStrategyOptions.RESTART_STRATEGY_FIXED_DELAY_DELAY, Duration.ofSeconds(1));
        var environment = StreamExecutionEnvironment.createLocalEnvironment(1, config);
        environment.enableCheckpointing(3_000);
        var numbers = new DataGeneratorSource<>(
            number -> String.format("%-2000d", number), Long.parseLong(arguments[2]), RateLimiterStrategy.perSecond(100), Types.STRING);
        var records = KafkaRecordSerializationSchema.<String>builder()
            .setTopic(arguments[1])
            .setValueSerializationSchema(new SimpleStringSchema(StandardCharsets.UTF_8))
            .build();
        var sink = KafkaSink.<String>builder()
            .setBootstrapServers(arguments[0])
            .setRecordSerializer(records)
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
            .setTransactionalIdPrefix(arguments[1])
            .setTransactionNamingStrategy(TransactionNamingStrategy.valueOf(arguments[3]))
            // Flink's default of one hour is above transaction.max.timeout.ms, as on Kafka.
            .setProperty("transaction.timeout.ms", "900000")
            .build();
        environment.fromSource(numbers, WatermarkStrategy.noWatermarks(), "numbers").sinkTo(sink);
        environment.execute();
        System.out.println("FINISHED");
        System.in.read();
    }
}
