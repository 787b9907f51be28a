import static org.apache.kafka.clients.consumer.AcknowledgeType.ACCEPT;
import static org.apache.kafka.clients.consumer.AcknowledgeType.REJECT;
import static org.apache.kafka.clients.consumer.AcknowledgeType.RELEASE;
import static org.apache.kafka.clients.consumer.AcknowledgeType.RENEW;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.function.Function;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.GroupListing;
import org.apache.kafka.clients.admin.ListGroupsOptions;
import org.apache.kafka.clients.admin.ListShareGroupOffsetsSpec;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.ShareGroupDescription;
import org.apache.kafka.clients.admin.SharePartitionOffsetInfo;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.GroupState;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.GroupIdNotFoundException;
import org.apache.kafka.common.errors.GroupNotEmptyException;
import org.apache.kafka.common.errors.InvalidRecordStateException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Share groups through KafkaShareConsumer and Admin. Each case has a topic and a group of its own, and the cases run at the same time.
 *
 * <p>Argument: the bootstrap address. Prints "ok NAME" or "not ok NAME" for each case, and exits with 1 if one has failed. A delivery
 * is written as "value#delivery count".
 */
public final class ShareCases {
    private static final Duration WAIT = Duration.ofSeconds(60);
    private static final Duration POLL = Duration.ofMillis(100);
    private static final String SHORT_LOCK_MS = "1000";
    private static final String RESET = "share.auto.offset.reset";
    private static final String LOCK_DURATION = "share.record.lock.duration.ms";
    private static final Map<String, Object> EXPLICIT = Map.of("share.acknowledgement.mode", "explicit");

    private static final ExecutorService THREADS = Executors.newCachedThreadPool();
    private static String bootstrap;
    private static Admin admin;

    private interface Case {
        void run(Queue queue) throws Exception;
    }

    public static void main(String[] arguments) throws Exception {
        bootstrap = arguments[0];
        admin = Admin.create(Map.of("bootstrap.servers", bootstrap));
        Map<String, Case> cases = new LinkedHashMap<>();
        cases.put("implicit", ShareCases::theNextPollAcceptsImplicitly);
        cases.put("explicit", ShareCases::onlyAReleasedRecordComesAgain);
        cases.put("delivery-limit", ShareCases::aRecordIsGivenUpAtTheDeliveryLimit);
        cases.put("expiry", ShareCases::anExpiredLockPassesToAnotherMember);
        cases.put("renewal", ShareCases::aRenewalRestartsTheLock);
        cases.put("close", ShareCases::closingReleasesWhatIsNotAcknowledged);
        cases.put("acquire-modes", ShareCases::onlyTheRecordLimitDividesABatch);
        cases.put("read-committed", ShareCases::readCommittedSkipsAbortedAndAwaitsOpenTransactions);
        cases.put("read-uncommitted", ShareCases::readUncommittedGetsAbortedRecords);
        cases.put("latest", ShareCases::aGroupStartsAtTheEndByDefault);
        cases.put("added-partitions", ShareCases::addedPartitionsAreReadFromTheirStart);
        cases.put("by-duration", ShareCases::aGroupStartsAtTheFirstRecordWithinItsDuration);
        cases.put("many-members", ShareCases::membersOfOnePartitionGetEachRecordOnce);
        cases.put("admin", ShareCases::onlyAnEmptyGroupIsResetOrDeleted);
        Map<String, Future<?>> results = new LinkedHashMap<>();
        cases.forEach((name, body) -> results.put(name, THREADS.submit(() -> {
            try (Queue queue = new Queue("java-" + name)) {
                body.run(queue);
            }
            return null;
        })));
        int exitCode = 0;
        for (var result : results.entrySet()) {
            try {
                result.getValue().get();
                System.out.println("ok " + result.getKey());
            } catch (ExecutionException failure) {
                System.out.println("not ok " + result.getKey());
                failure.getCause().printStackTrace(System.out);
                exitCode = 1;
            }
        }
        System.exit(exitCode);
    }

    private static void theNextPollAcceptsImplicitly(Queue queue) throws Exception {
        queue.send("a", "b");
        Member member = queue.join(Map.of());
        List<Object> confirmed = Collections.synchronizedList(new ArrayList<>());
        member.consumer.setAcknowledgementCommitCallback(
                (offsets, error) -> offsets.values().forEach(some -> confirmed.addAll(error == null ? some : List.of(error))));
        expect(names(member.receive()), List.of("a#1", "b#1"));
        expect(member.consumer.acquisitionLockTimeoutMs(), Optional.of(30_000));
        until("the callback has run", () -> member.poll().isEmpty() && confirmed.size() > 0);
        expect(Set.copyOf(confirmed), Set.of(0L, 1L));
        member.close();
        queue.expectNothingLeft(queue.join(EXPLICIT));
    }

    private static void onlyAReleasedRecordComesAgain(Queue queue) throws Exception {
        queue.send("accept", "release", "reject");
        Member member = queue.join(EXPLICIT);
        expect(member.handle(3, record -> AcknowledgeType.valueOf(record.value().toUpperCase())), List.of("accept#1", "release#1", "reject#1"));
        expect(member.handle(1, record -> ACCEPT), List.of("release#2"));
        queue.expectNothingLeft(member);
    }

    private static void aRecordIsGivenUpAtTheDeliveryLimit(Queue queue) throws Exception {
        queue.configure("share.delivery.count.limit", "3");
        queue.send("poison");
        Member member = queue.join(EXPLICIT);
        expect(member.handle(3, record -> RELEASE), List.of("poison#1", "poison#2", "poison#3"));
        queue.expectNothingLeft(member);
    }

    private static void anExpiredLockPassesToAnotherMember(Queue queue) throws Exception {
        queue.configure(LOCK_DURATION, SHORT_LOCK_MS);
        queue.send("a");
        Member slow = queue.join(EXPLICIT);
        ConsumerRecord<String, String> first = slow.receive().get(0);
        queue.configure(LOCK_DURATION, "30000");
        Member other = queue.join(EXPLICIT);
        List<ConsumerRecord<String, String>> again = other.receive();
        expectRedelivery(again, "a");
        slow.consumer.acknowledge(first, ACCEPT);
        expect(slow.commit().stream().map(Object::getClass).toList(), List.of(InvalidRecordStateException.class));
        other.consumer.acknowledge(again.get(0), ACCEPT);
        expect(other.commit(), List.of());
    }

    /** The renewal gets a shorter duration than the first lock, so that the outcome does not depend on the test's speed. */
    private static void aRenewalRestartsTheLock(Queue queue) throws Exception {
        queue.configure(LOCK_DURATION, "600000");
        queue.send("a", "b");
        Member member = queue.join(EXPLICIT);
        expect(member.handle(2, record -> RENEW), List.of("a#1", "b#1"));
        // The client returns a renewed record from its next poll.
        expect(member.handle(2, record -> record.value().equals("a") ? ACCEPT : RENEW), List.of("a#1", "b#1"));
        queue.configure(LOCK_DURATION, SHORT_LOCK_MS);
        expect(member.handle(1, record -> RENEW), List.of("b#1"));
        queue.configure(LOCK_DURATION, "30000");
        expectRedelivery(queue.join(EXPLICIT).receive(), "b");
    }

    private static void closingReleasesWhatIsNotAcknowledged(Queue queue) throws Exception {
        queue.send("a", "b");
        Member member = queue.join(EXPLICIT);
        member.consumer.acknowledge(member.receive().get(0), ACCEPT);
        member.close();
        expect(names(queue.join(EXPLICIT).receive()), List.of("b#2"));
    }

    private static void onlyTheRecordLimitDividesABatch(Queue queue) throws Exception {
        queue.send("a", "b", "c", "d", "e");
        Member strict = queue.join(Map.of("share.acquire.mode", "record_limit", "max.poll.records", 2));
        expect(names(strict.receive()), List.of("a#1", "b#1"));
        expect(names(strict.receive()), List.of("c#1", "d#1"));
        expect(names(strict.receive()), List.of("e#1"));
        expect(strict.commit(), List.of());
        strict.close();
        queue.send("f", "g", "h");
        Member rounding = queue.join(Map.of("share.acquire.mode", "batch_optimized", "max.poll.records", 2));
        expect(names(rounding.receive()), List.of("f#1", "g#1", "h#1"));
    }

    private static void readCommittedSkipsAbortedAndAwaitsOpenTransactions(Queue queue) throws Exception {
        queue.configure("share.isolation.level", "read_committed");
        try (KafkaProducer<String, String> producer = queue.abortOneTransaction()) {
            queue.sendInTransaction(producer, "committed");
            producer.commitTransaction();
            queue.sendInTransaction(producer, "open");
            queue.send("plain");
            Member member = queue.join(EXPLICIT);
            expect(member.handle(1, record -> ACCEPT), List.of("committed#1"));
            expect(names(member.consumer.poll(Duration.ofSeconds(1))), List.of());
            producer.abortTransaction();
            expect(member.handle(1, record -> ACCEPT), List.of("plain#1"));
            queue.expectNothingLeft(member);
        }
    }

    private static void readUncommittedGetsAbortedRecords(Queue queue) throws Exception {
        try (KafkaProducer<String, String> producer = queue.abortOneTransaction()) {
            queue.sendInTransaction(producer, "open");
            expect(queue.join(EXPLICIT).handle(2, record -> ACCEPT), List.of("aborted#1", "open#1"));
        }
    }

    private static void aGroupStartsAtTheEndByDefault(Queue queue) throws Exception {
        queue.configure(RESET, null);
        queue.send("old");
        Member member = queue.join(EXPLICIT);
        List<String> deliveries = new ArrayList<>();
        until("a record arrives", () -> {
            queue.send("new");
            return deliveries.addAll(names(member.poll()));
        });
        expect(Set.copyOf(deliveries), Set.of("new#1"));
    }

    private static void addedPartitionsAreReadFromTheirStart(Queue queue) throws Exception {
        queue.configure(RESET, null);
        Member running = queue.join(Map.of());
        until("a record arrives", () -> {
            queue.send("probe");
            return !running.poll().isEmpty();
        });
        queue.addPartition(1, "running");
        until("the second partition is read", () -> names(running.poll()).contains("running#1"));
        queue.leave(running);
        queue.addPartition(2, "stopped");
        Member next = queue.join(Map.of());
        until("the third partition is read", () -> names(next.poll()).contains("stopped#1"));
    }

    private static void aGroupStartsAtTheFirstRecordWithinItsDuration(Queue queue) throws Exception {
        queue.configure(RESET, "by_duration:PT1H");
        for (int ageMinutes : new int[] {120, 30}) {
            long timestamp = System.currentTimeMillis() - Duration.ofMinutes(ageMinutes).toMillis();
            queue.producer.send(new ProducerRecord<>(queue.name, 0, timestamp, null, "" + ageMinutes));
        }
        queue.producer.flush();
        expect(names(queue.join(EXPLICIT).receive()), List.of("30#1"));
    }

    private static void membersOfOnePartitionGetEachRecordOnce(Queue queue) throws Exception {
        List<String> values = IntStream.range(100, 400).mapToObj(String::valueOf).toList();
        queue.send(values.toArray(String[]::new));
        List<String> deliveries = Collections.synchronizedList(new ArrayList<>());
        List<Callable<Object>> workers = new ArrayList<>();
        for (int count = 0; count < 3; count++) {
            Member member = queue.join(Map.of("share.acquire.mode", "record_limit", "max.poll.records", 20));
            // Each member gets records while the earlier members hold theirs.
            deliveries.addAll(names(member.receive()));
            workers.add(() -> {
                until("all records have arrived", () -> {
                    deliveries.addAll(names(member.poll()));
                    return deliveries.size() >= values.size();
                });
                return member.commit();
            });
        }
        for (Future<Object> errors : THREADS.invokeAll(workers)) {
            expect(errors.get(), List.of());
        }
        expect(deliveries.stream().sorted().toList(), values.stream().map(value -> value + "#1").toList());
    }

    private static void onlyAnEmptyGroupIsResetOrDeleted(Queue queue) throws Exception {
        String group = queue.name;
        Callable<?> reset = () -> admin.alterShareGroupOffsets(group, Map.of(queue.partition, 1L)).all().get();
        Callable<?> deleteOffsets = () -> admin.deleteShareGroupOffsets(group, Set.of(queue.name)).all().get();
        Callable<?> deleteGroup = () -> admin.deleteShareGroups(List.of(group)).all().get();
        queue.send("a", "b", "c", "d");
        Member member = queue.join(EXPLICIT);
        member.handle(4, record -> record.value().equals("a") || record.value().equals("c") ? ACCEPT : RELEASE);
        until("the lag is 2", () -> queue.offsets().lag().equals(Optional.of(2L)));

        ShareGroupDescription described = queue.describe();
        expect(described.groupState(), GroupState.STABLE);
        expect(described.members().stream().map(one -> one.assignment().topicPartitions()).toList(), List.of(Set.of(queue.partition)));
        expect(isListed(group, ListGroupsOptions.forShareGroups()), true);
        expect(isListed(group, ListGroupsOptions.forConsumerGroups()), false);
        for (Callable<?> change : List.of(reset, deleteOffsets, deleteGroup)) {
            expectFailure(change, GroupNotEmptyException.class);
        }

        queue.leave(member);
        reset.call();
        expect(queue.offsets().startOffset(), 1L);
        member = queue.join(EXPLICIT);
        expect(member.handle(3, record -> ACCEPT), List.of("b#1", "c#1", "d#1"));

        queue.leave(member);
        deleteOffsets.call();
        expect(queue.offsets(), null);
        member = queue.join(EXPLICIT);
        expect(member.handle(4, record -> ACCEPT), List.of("a#1", "b#1", "c#1", "d#1"));

        queue.leave(member);
        deleteGroup.call();
        expectFailure(queue::describe, GroupIdNotFoundException.class);
        expect(isListed(group, ListGroupsOptions.forShareGroups()), false);
    }

    /** A topic with one partition, and the share group of the same name, which starts at the earliest offset. */
    private static final class Queue implements AutoCloseable {
        final String name;
        final TopicPartition partition;
        final KafkaProducer<String, String> producer = newProducer(Map.of());
        private final List<Member> members = new ArrayList<>();

        Queue(String name) throws Exception {
            this.name = name;
            partition = new TopicPartition(name, 0);
            admin.createTopics(List.of(new NewTopic(name, Optional.of(1), Optional.empty()))).all().get();
            configure(RESET, "earliest");
        }

        /** Null deletes the config. Kafka's broker learns of the change after the controller has acknowledged it. */
        void configure(String config, String value) throws Exception {
            ConfigResource group = new ConfigResource(ConfigResource.Type.GROUP, name);
            AlterConfigOp.OpType type = value == null ? AlterConfigOp.OpType.DELETE : AlterConfigOp.OpType.SET;
            admin.incrementalAlterConfigs(Map.of(group, List.of(new AlterConfigOp(new ConfigEntry(config, value), type)))).all().get();
            until(config + " is in force", () -> {
                ConfigEntry entry = admin.describeConfigs(List.of(group)).all().get().get(group).get(config);
                return Objects.equals(entry.source() == ConfigEntry.ConfigSource.DYNAMIC_GROUP_CONFIG ? entry.value() : null, value);
            });
        }

        /** As one batch. */
        void send(String... values) throws Exception {
            Future<?> last = null;
            for (String value : values) {
                last = producer.send(new ProducerRecord<>(name, 0, null, value));
            }
            producer.flush();
            last.get();
        }

        /** Adds the partition, and sends a record to it at once. */
        void addPartition(int index, String value) throws Exception {
            admin.createPartitions(Map.of(name, NewPartitions.increaseTo(index + 1))).all().get();
            Future<?> sent = producer.send(new ProducerRecord<>(name, index, null, value));
            producer.flush();
            sent.get();
        }

        KafkaProducer<String, String> abortOneTransaction() {
            KafkaProducer<String, String> transactional = newProducer(Map.of("transactional.id", name));
            transactional.initTransactions();
            sendInTransaction(transactional, "aborted");
            transactional.abortTransaction();
            return transactional;
        }

        void sendInTransaction(KafkaProducer<String, String> transactional, String value) {
            transactional.beginTransaction();
            transactional.send(new ProducerRecord<>(name, value));
            transactional.flush();
        }

        Member join(Map<String, Object> configs) {
            Map<String, Object> all = new HashMap<>(configs);
            all.putAll(Map.of("bootstrap.servers", bootstrap, "group.id", name, "metric.reporters", ""));
            Member member = new Member(new KafkaShareConsumer<>(all, new StringDeserializer(), new StringDeserializer()));
            member.consumer.subscribe(List.of(name));
            members.add(member);
            return member;
        }

        void leave(Member member) throws Exception {
            member.close();
            until("the group is empty", () -> describe().groupState() == GroupState.EMPTY);
        }

        /** An available record would be delivered before a new one. */
        void expectNothingLeft(Member member) throws Exception {
            send("last");
            expect(member.handle(1, record -> ACCEPT), List.of("last#1"));
            until("the lag is 0", () -> offsets().lag().equals(Optional.of(0L)));
        }

        ShareGroupDescription describe() throws Exception {
            return admin.describeShareGroups(List.of(name)).all().get().get(name);
        }

        SharePartitionOffsetInfo offsets() throws Exception {
            return admin.listShareGroupOffsets(Map.of(name, new ListShareGroupOffsetsSpec())).partitionsToOffsetInfo(name).get().get(partition);
        }

        @Override
        public void close() {
            members.forEach(Member::close);
            producer.close();
        }
    }

    private record Member(KafkaShareConsumer<String, String> consumer) {
        List<ConsumerRecord<String, String>> poll() {
            List<ConsumerRecord<String, String>> records = new ArrayList<>();
            consumer.poll(POLL).forEach(records::add);
            return records;
        }

        /** The records of the first poll that has some. */
        List<ConsumerRecord<String, String>> receive() throws Exception {
            List<ConsumerRecord<String, String>> records = new ArrayList<>();
            until("a record arrives", () -> records.addAll(poll()));
            return records;
        }

        /** Acknowledges at least `count` records, and returns their deliveries. The broker must confirm each acknowledgement. */
        List<String> handle(int count, Function<ConsumerRecord<String, String>, AcknowledgeType> decide) throws Exception {
            List<String> deliveries = new ArrayList<>();
            while (deliveries.size() < count) {
                List<ConsumerRecord<String, String>> records = receive();
                records.forEach(record -> consumer.acknowledge(record, decide.apply(record)));
                expect(commit(), List.of());
                deliveries.addAll(names(records));
            }
            return deliveries;
        }

        List<KafkaException> commit() {
            return consumer.commitSync(WAIT).values().stream().flatMap(Optional::stream).toList();
        }

        void close() {
            consumer.close();
        }
    }

    /** Only a flush sends its records. */
    private static KafkaProducer<String, String> newProducer(Map<String, Object> configs) {
        Map<String, Object> all = new HashMap<>(configs);
        all.putAll(Map.of("bootstrap.servers", bootstrap, "linger.ms", 60_000, "metric.reporters", ""));
        return new KafkaProducer<>(all, new StringSerializer(), new StringSerializer());
    }

    private static boolean isListed(String group, ListGroupsOptions options) throws Exception {
        return admin.listGroups(options).all().get().stream().map(GroupListing::groupId).anyMatch(group::equals);
    }

    private static List<String> names(Iterable<ConsumerRecord<String, String>> records) {
        List<String> names = new ArrayList<>();
        records.forEach(record -> names.add(record.value() + "#" + record.deliveryCount().orElseThrow()));
        return names;
    }

    private static void expect(Object actual, Object expected) {
        if (!Objects.equals(actual, expected)) {
            throw new AssertionError("expected " + expected + ", but got " + actual);
        }
    }

    /** On a slow machine, a short lock can expire more than once. */
    private static void expectRedelivery(List<ConsumerRecord<String, String>> records, String value) {
        expect(records.stream().map(ConsumerRecord::value).toList(), List.of(value));
        expect(records.get(0).deliveryCount().orElseThrow() > 1, true);
    }

    private static void expectFailure(Callable<?> call, Class<?> expected) throws Exception {
        try {
            call.call();
        } catch (ExecutionException failure) {
            expect(failure.getCause().getClass(), expected);
            return;
        }
        throw new AssertionError("expected " + expected + ", but the call succeeded");
    }

    private static void until(String what, Callable<Boolean> holds) throws Exception {
        long deadline = System.nanoTime() + WAIT.toNanos();
        while (!holds.call()) {
            if (System.nanoTime() > deadline) {
                throw new AssertionError("not within " + WAIT.toSeconds() + " s: " + what);
            }
            Thread.sleep(20);
        }
    }
}
