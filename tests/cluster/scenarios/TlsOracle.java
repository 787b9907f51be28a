import java.io.*;
import java.nio.file.*;
import java.security.*;
import java.security.cert.*;
import java.security.cert.Certificate;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.*;
import javax.net.ssl.*;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.security.ssl.DefaultSslEngineFactory;

/** Answers each line of tab-separated words with one line: what Kafka makes of a certificate or a store. See tls_parity.py. */
public class TlsOracle {
    public static void main(String[] arguments) throws Exception {
        for (String line : Files.readAllLines(Path.of(arguments[0]))) {
            String[] words = line.split("\t");
            try {
                System.out.println(switch (words[0]) {
                    case "client", "server" -> verdict(words[0], words[1], words[2]);
                    case "chains" -> chains(Arrays.copyOfRange(words, 1, words.length));
                    default -> write(words);
                });
            } catch (Exception refusal) {
                System.out.println("refused: " + refusal.toString().replace('\n', ' '));
            }
        }
    }

    static DefaultSslEngineFactory factory(String... settings) {
        Map<String, String> configs = new HashMap<>();
        for (String setting : settings) configs.put(setting.split("=", 2)[0], setting.split("=", 2)[1]);
        DefaultSslEngineFactory factory = new DefaultSslEngineFactory();
        factory.configure(new ConfigDef().withClientSslSupport().parse(configs));
        return factory;
    }

    static X509Certificate[] certificates(String path) throws Exception {
        try (InputStream file = new FileInputStream(path)) {
            return CertificateFactory.getInstance("X.509").generateCertificates(file).toArray(new X509Certificate[0]);
        }
    }

    static String verdict(String role, String chain, String trusted) throws Exception {
        TrustManagerFactory managers = TrustManagerFactory.getInstance("PKIX");
        managers.init(factory("ssl.truststore.type=PEM", "ssl.truststore.location=" + trusted).truststore());
        X509TrustManager manager = (X509TrustManager) managers.getTrustManagers()[0];
        if (role.equals("client")) manager.checkClientTrusted(certificates(chain), "EC");
        else manager.checkServerTrusted(certificates(chain), "UNKNOWN");
        return "accepted";
    }

    /** The chain of each key, in base64. */
    static String chains(String[] settings) throws Exception {
        KeyStore store = factory(settings).keystore();
        StringJoiner chains = new StringJoiner(" ");
        for (String alias : Collections.list(store.aliases())) {
            if (!store.isKeyEntry(alias)) continue;
            StringJoiner chain = new StringJoiner(",");
            for (Certificate link : store.getCertificateChain(alias)) chain.add(Base64.getEncoder().encodeToString(link.getEncoded()));
            chains.add(chain.toString());
        }
        return chains.toString();
    }

    /** The words are the type, the file, its password, the keys' password and the entries: NAME.key for a key, NAME.crt for a CA. */
    static String write(String[] words) throws Exception {
        KeyStore store = KeyStore.getInstance(words[0]);
        store.load(null, null);
        for (String entry : Arrays.copyOfRange(words, 4, words.length)) {
            if (entry.endsWith(".crt")) {
                store.setCertificateEntry(entry, certificates(entry)[0]);
                continue;
            }
            X509Certificate[] chain = certificates(entry.replaceAll("key$", "chain"));
            byte[] encoded = Base64.getMimeDecoder().decode(Files.readString(Path.of(entry)).replaceAll("-----.*-----", ""));
            Key key = KeyFactory.getInstance(chain[0].getPublicKey().getAlgorithm()).generatePrivate(new PKCS8EncodedKeySpec(encoded));
            store.setKeyEntry(entry, key, words[3].toCharArray(), chain);
        }
        try (OutputStream file = new FileOutputStream(words[1])) {
            store.store(file, words[2].toCharArray());
        }
        return "written";
    }
}
