package corelog.suite;

import java.io.IOException;
import java.net.InetAddress;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.TreeMap;
import java.util.stream.Collectors;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.message.MetadataResponseData;
import org.apache.kafka.common.utils.Utils;

/** A Corelog node in the place of an embedded broker or controller, through all its restarts. */
final class Node {
    enum Role { BROKER, CONTROLLER }

    /**
     * A test may stop the broker of a combined node and keep its controller, so the two are separate processes. The
     * controller's id is raised by this much, into the range of Kafka's isolated test controllers.
     */
    private static final int CONTROLLER_ID_OFFSET = 3000;
    /** Corelog can restart within a client's reconnect back-off, in which the client fails a request without sending it. */
    private static final long RECONNECT_BACKOFF_MAX_MS = 1_000;
    /** Many tests write records from 1970. Corelog checks retention 100 ms after its start, and Kafka after 30 s. */
    private static final long FIRST_RETENTION_CHECK_MS = 300;
    /** Dozens of nodes run at once, and their files are in memory. */
    private static final Map<String, String> SMALL_FOOTPRINT = Map.of(
            "cores.pinned", "false",
            "log.tail.cache.bytes", "33554432",
            "log.journal.bytes", "2097152",
            "log.ack.buffer.bytes", "1048576");
    private static final String JAAS_FILE = "java.security.auth.login.config";

    final Attempt attempt;
    final int id;
    final int peerPort = Ports.next();
    final NodeConfig config;
    final Listeners listeners;
    final LogDirectories logDirectories;
    private final String clusterId;
    private final Role role;
    private final Path folder;
    private final BrokerClient client;
    /** The configs that the shim chooses. They replace the test's. */
    private final Map<String, String> placement = new TreeMap<>(SMALL_FOOTPRINT);
    /** The configs and the output of the processes that have ended. */
    private final StringBuilder history = new StringBuilder();
    private volatile CorelogProcess process;
    private volatile boolean ready;
    private volatile boolean hasRun;
    private volatile boolean crashed;
    private volatile MetadataResponseData lastMetadata = new MetadataResponseData();

    Node(Attempt attempt, String clusterId, Role role, KafkaConfig kafkaConfig) throws Exception {
        this.attempt = attempt;
        this.clusterId = clusterId;
        this.role = role;
        config = new NodeConfig(kafkaConfig);
        boolean isCombinedController = !isBroker() && config.get("process.roles").contains("broker");
        id = kafkaConfig.nodeId() + (isCombinedController ? CONTROLLER_ID_OFFSET : 0);
        listeners = new Listeners(config, role);
        folder = Files.createTempDirectory("corelog-" + id + "-");
        logDirectories = new LogDirectories(isBroker()
                ? kafkaConfig.logDirs().stream().map(path -> Path.of(path).toAbsolutePath()).toList()
                : List.of(folder.resolve("data")));
        int adminPort = Ports.next();
        client = new BrokerClient(listeners.shimPort, adminPort);
        choosePlacement(adminPort);
        attempt.nodes.add(this);
    }

    private void choosePlacement(int adminPort) throws IOException {
        placement.putAll(listeners.corelogConfigs());
        placement.put("node.id", Integer.toString(id));
        placement.put("process.roles", role.name().toLowerCase(Locale.ROOT));
        placement.put("cores", isBroker() ? Options.CORES : Options.CORES.split(",")[0]);
        placement.put("peer.listener", "127.0.0.1:" + peerPort);
        placement.put("peer.security.protocol", "PLAINTEXT");
        placement.put("admin.listener", "127.0.0.1:" + adminPort);
        placement.put("admin.security.protocol", "PLAINTEXT");
        placement.put("log.dirs", logDirectories.paths().stream().map(Path::toString).collect(Collectors.joining(",")));
        // The test deletes its JAAS file when it ends, and another worker's test may replace the property.
        String jaasFile = System.getProperty(JAAS_FILE);
        if (jaasFile != null && isBroker() && config.get("listener.security.protocol.map").contains(":SASL")) {
            placement.put(JAAS_FILE, Files.copy(Path.of(jaasFile), folder.resolve("jaas.conf")).toString());
        }
    }

    boolean isBroker() {
        return role == Role.BROKER;
    }

    boolean isReady() {
        return ready;
    }

    boolean hasRun() {
        return hasRun;
    }

    boolean hasCrashed() {
        return crashed;
    }

    BrokerClient client() {
        return client;
    }

    /** The nodes of this cluster with that role, running or not. It may include this node. */
    List<Node> peers(Role wanted) {
        return attempt.nodes.stream().filter(node -> node.clusterId.equals(clusterId) && node.role == wanted).toList();
    }

    /** Prefers this node. */
    Node anyRunningBroker() {
        if (isBroker() && ready) return this;
        return peers(Role.BROKER).stream()
                .filter(Node::isReady)
                .findFirst()
                .orElseThrow(() -> new NeedsInternals("a controller without brokers"));
    }

    /** What this broker knows, or what it last reported before it stopped. */
    synchronized MetadataResponseData metadata() throws IOException {
        if (ready) lastMetadata = client.metadata();
        return lastMetadata;
    }

    Map<String, String> testConfigs() {
        return config.forCorelog(role, peers(Role.CONTROLLER).get(0).config, attempt);
    }

    /** Returns when a broker is registered, or when a controller listens. */
    synchronized void start() throws IOException, InterruptedException {
        if (process != null) return;
        logDirectories.handToCorelog();
        boolean started = false;
        while (!started) started = tryStart();
        listeners.startRelays();
        if (isBroker()) AdvertisedApis.learnFrom(client);
        if (isBroker()) Thread.sleep(hasRun ? RECONNECT_BACKOFF_MAX_MS : FIRST_RETENTION_CHECK_MS);
        ready = true;
        hasRun = true;
    }

    /** Returns false if Corelog has refused configs of the test. The next try leaves them out. */
    private boolean tryStart() throws IOException, InterruptedException {
        Map<String, String> testConfigs = testConfigs();
        // The tests of loggers expect the root level of Kafka's test setup.
        String logLevel = LoggerNames.isAboutLoggers(attempt.test) ? "error" : "info";
        CorelogProcess starting = new CorelogProcess(folder, withPlacement(testConfigs), logLevel);
        process = starting;
        if (starting.awaitReady(this::responds)) return true;

        retire(starting);
        List<String> refused = starting.refusedConfigs().stream().filter(testConfigs::containsKey).toList();
        if (refused.isEmpty()) throw new IllegalStateException("node " + id + " " + starting.describeExit());
        refused.forEach(name -> NodeConfig.markRefused(name, testConfigs.get(name)));
        return false;
    }

    private Map<String, String> withPlacement(Map<String, String> testConfigs) {
        Map<String, String> configs = new TreeMap<>(testConfigs);
        configs.putAll(placement);
        configs.put("controller.quorum.voters", peers(Role.CONTROLLER).stream()
                .map(controller -> controller.id + "@127.0.0.1:" + controller.peerPort)
                .collect(Collectors.joining(",")));
        if (isBroker() && config.hasAuthorizer()) {
            configs.merge("super.users", "User:" + Listeners.SHIM_USER, (users, shim) -> users + ";" + shim);
        }
        return configs;
    }

    private boolean responds() {
        try {
            if (isBroker()) return client.metadata().brokers().find(id) != null;
            new Socket(InetAddress.getLoopbackAddress(), peerPort).close();
            return true;
        } catch (IOException notYet) {
            return false;
        }
    }

    /** A controlled shutdown while the test's body runs. During the clean-up, a kill saves time. */
    synchronized void stop() throws IOException, InterruptedException {
        ready = false;
        CorelogProcess running = process;
        if (running == null) return;
        if (running.hasExitedByItself()) {
            attempt.notes.add("node " + id + " " + running.describeExit());
        } else if (!attempt.hasBodyEnded() && !running.stop()) {
            attempt.notes.add("node " + id + " did not stop in time");
        }
        running.kill();
        running.awaitExit();
        retire(running);
        listeners.stopRelays();
        logDirectories.handToTest();
    }

    /** Takes no lock, so that it also ends a node that hangs in start or stop. */
    void kill() {
        CorelogProcess running = process;
        if (running != null) running.kill();
    }

    /** Ends the node and deletes its files. Returns its configs and its output. */
    synchronized String discard() throws IOException, InterruptedException {
        stop();
        client.close();
        logDirectories.delete();
        Utils.delete(folder.toFile());
        return history.toString();
    }

    private void retire(CorelogProcess ended) throws IOException {
        process = null;
        if (ended.hasCrashed()) crashed = true;
        history.append("\n--- node ").append(id).append(": config\n").append(ended.config());
        history.append("--- node ").append(id).append(": output\n").append(ended.output());
    }
}
