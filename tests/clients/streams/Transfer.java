import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringSerializer;

/** A plain Java producer with the arguments, input and output of tests/clients/franz-go/transfer. */
public final class Transfer {
    public static void main(String[] arguments) throws Exception {
        Map<String, Object> config =
                Map.of("bootstrap.servers", arguments[0], "transactional.id", arguments[1], "transaction.timeout.ms", 600_000);
        var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
        producer.initTransactions();
        producer.beginTransaction();
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String step = input.readLine(); step != null; step = input.readLine()) {
            try {
                if (step.equals("commit")) {
                    producer.commitTransaction();
                    producer.beginTransaction();
                } else {
                    producer.send(new ProducerRecord<>(step, step)).get();
                }
                System.out.println("ok");
            } catch (KafkaException | ExecutionException error) {
                error.printStackTrace();
                producer.abortTransaction();
                producer.beginTransaction();
                System.out.println("aborted");
            }
        }
    }
}
