import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.LongAdder;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * The clients of scripts/bench-share-groups. One JVM serves all runs, so its JIT stays warm. It answers each line of standard input with
 * one line, and exits with 1 after any failure of a client.
 *
 * <pre>
 * fill BOOTSTRAP TOPIC PARTITIONS REPLICAS RECORDS BYTES        creates a topic with a backlog
 * start BOOTSTRAP TOPIC GROUP CONSUMERS WORK_MS [NAME=VALUE...] answers when every consumer has had records
 * sample                                                        the records processed, and the longest pause in ms since the last sample
 * stop                                                          closes the consumers
 * </pre>
 */
public final class ShareLoad {
    private static final Duration POLL = Duration.ofMillis(200);
    private static final Duration JOIN_WAIT = Duration.ofMinutes(2);

    private final List<Thread> consumers = new ArrayList<>();
    private final LongAdder processed = new LongAdder();
    private volatile boolean isStopping;
    private long deliveredAtNs;
    private long longestPauseNs;

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, failure) -> fail(failure));
        BufferedReader commands = new BufferedReader(new InputStreamReader(System.in));
        ShareLoad load = new ShareLoad();
        for (String line = commands.readLine(); line != null; line = commands.readLine()) {
            String[] words = line.split(" ");
            switch (words[0]) {
                case "fill" -> fill(words[1], words[2], number(words[3]), number(words[4]), number(words[5]), number(words[6]));
                case "start" -> load.start(words[1], words[2], words[3], number(words[4]), number(words[5]), List.of(words).subList(6, words.length));
                case "stop" -> load.stop();
                case "sample" -> {}
                default -> throw new IllegalArgumentException(line);
            }
            System.out.println(load.sample());
        }
        System.exit(0);
    }

    private static void fill(String bootstrap, String topic, int partitionCount, int replicaCount, int recordCount, int valueBytes)
            throws Exception {
        Map<String, Object> configs = Map.of("bootstrap.servers", bootstrap);
        try (Admin admin = Admin.create(configs)) {
            admin.createTopics(List.of(new NewTopic(topic, partitionCount, (short) replicaCount))).all().get();
        }
        byte[] value = new byte[valueBytes];
        try (var producer = new KafkaProducer<>(configs, new ByteArraySerializer(), new ByteArraySerializer())) {
            for (int index = 0; index < recordCount; index++) {
                producer.send(new ProducerRecord<>(topic, index % partitionCount, null, value), (metadata, failure) -> {
                    if (failure != null) {
                        fail(failure);
                    }
                });
                // A new partition can refuse its first batch and take the second, which the client cannot always repair.
                if (index < partitionCount) {
                    producer.flush();
                }
            }
        }
    }

    private void start(String bootstrap, String topic, String group, int count, int workMs, List<String> settings) throws Exception {
        Map<String, Object> configs = new HashMap<>(Map.of("bootstrap.servers", bootstrap));
        try (Admin admin = Admin.create(configs)) {
            ConfigResource resource = new ConfigResource(ConfigResource.Type.GROUP, group);
            ConfigEntry earliest = new ConfigEntry("share.auto.offset.reset", "earliest");
            admin.incrementalAlterConfigs(Map.of(resource, List.of(new AlterConfigOp(earliest, AlterConfigOp.OpType.SET)))).all().get();
        }
        configs.put("group.id", group);
        settings.forEach(setting -> configs.put(setting.split("=")[0], setting.split("=")[1]));
        CountDownLatch joined = new CountDownLatch(count);
        isStopping = false;
        processed.reset();
        for (int index = 0; index < count; index++) {
            consumers.add(new Thread(() -> consume(configs, topic, workMs, joined)));
            consumers.get(index).start();
        }
        if (!joined.await(JOIN_WAIT.toSeconds(), TimeUnit.SECONDS)) {
            throw new IllegalStateException(joined.getCount() + " consumers got no records");
        }
    }

    private void consume(Map<String, Object> configs, String topic, int workMs, CountDownLatch joined) {
        try (var consumer = new KafkaShareConsumer<>(configs, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (consumer.poll(POLL).isEmpty()) {
                Thread.yield();
            }
            // Waits without locks, so that the others get records too.
            consumer.commitSync();
            joined.countDown();
            joined.await();
            while (!isStopping) {
                int count = consumer.poll(POLL).count();
                if (count > 0) {
                    process(count, workMs, noteDelivery());
                }
            }
        } catch (InterruptedException failure) {
            fail(failure);
        }
    }

    /** A sleep that ends late shortens the next one. */
    private void process(int count, int workMs, long beganNs) throws InterruptedException {
        if (workMs == 0) {
            processed.add(count);
            return;
        }
        for (long done = 1; done <= count && !isStopping; done++) {
            TimeUnit.NANOSECONDS.sleep(beganNs + TimeUnit.MILLISECONDS.toNanos(done * workMs) - System.nanoTime());
            processed.increment();
        }
    }

    private synchronized long noteDelivery() {
        long nowNs = System.nanoTime();
        longestPauseNs = Math.max(longestPauseNs, deliveredAtNs == 0 ? 0 : nowNs - deliveredAtNs);
        deliveredAtNs = nowNs;
        return nowNs;
    }

    private synchronized String sample() {
        String sample = processed.sum() + " " + TimeUnit.NANOSECONDS.toMillis(longestPauseNs);
        longestPauseNs = 0;
        return sample;
    }

    private void stop() throws InterruptedException {
        isStopping = true;
        for (Thread consumer : consumers) {
            consumer.join();
        }
        consumers.clear();
        deliveredAtNs = 0;
    }

    private static int number(String word) {
        return Integer.parseInt(word);
    }

    private static void fail(Throwable failure) {
        failure.printStackTrace();
        Runtime.getRuntime().halt(1);
    }
}
