// Confluent's Java client against a registry. The cases make the calls of Confluent's serializers, which Maven Central does not have.
// Usage: RegistryCases URL. It prints "CASE ok" or the failure for each case.

import com.squareup.wire.schema.Location;
import com.squareup.wire.schema.internal.parser.ProtoFileElement;
import com.squareup.wire.schema.internal.parser.ProtoParser;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.ParsedSchema;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.avro.AvroSchema;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.CachedSchemaRegistryClient;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.RestService;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.entities.Config;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.entities.Metadata;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.entities.Rule;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.entities.RuleKind;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.entities.RuleMode;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.entities.RuleSet;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.entities.Schema;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.entities.SchemaReference;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.entities.requests.RegisterSchemaRequest;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.rules.RuleContext;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericData;

public class RegistryCases {
    static final String USER = """
        {"type":"record","name":"User","fields":[{"name":"ssn","type":"string","confluent:tags":["PII"]}]}""";
    static final RuleSet MASK = new RuleSet(null, List.of(
        new Rule("mask", null, RuleKind.TRANSFORM, RuleMode.WRITE, "MASK", Set.of("PII"), null, null, null, null, false)));

    static String url;

    interface Case {
        void run(String subject) throws Exception;
    }

    public static void main(String[] arguments) {
        url = arguments[0];
        Map.<String, Case>of(
            "rules", RegistryCases::aProducerRunsRulesThatWereAddedWithoutASchema,
            "override", RegistryCases::aLaterOverrideReachesAProducer,
            "latest", RegistryCases::theLatestVersionIsFoundAsTheClientPrintsIt,
            "references", RegistryCases::aGeneratedClassFindsItsSchemaWithReferences,
            "indexes", RegistryCases::aServedProtobufTextHasTheWritersIndexes
        ).forEach((name, test) -> {
            try {
                test.run("java-" + name);
                System.out.println(name + " ok");
            } catch (Exception | AssertionError failure) {
                System.out.println(name + " " + failure);
                failure.printStackTrace();
            }
        });
    }

    /** A new client has nothing in its cache. */
    static CachedSchemaRegistryClient client() {
        return new CachedSchemaRegistryClient(url, 100);
    }

    static void expect(Object expected, Object actual) {
        if (!Objects.equals(expected, actual)) {
            throw new AssertionError("expected " + expected + ", got " + actual);
        }
    }

    /** What a serializer with auto.register.schemas would write into the tagged field. */
    static String writtenSsn(String subject) throws Exception {
        var own = new AvroSchema(USER);
        var response = client().registerWithResponse(subject, own, false);
        ParsedSchema schema = response.getSchema() == null ? own : client().parseSchema(new Schema(subject, response)).orElseThrow();
        var user = new GenericData.Record(own.rawSchema());
        user.put("ssn", "123");
        List<Rule> rules = schema.ruleSet() == null ? List.of() : schema.ruleSet().getDomainRules();
        for (Rule rule : rules) {
            var context = new RuleContext(Map.of(), null, schema, subject, "topic", null, null, user, false, RuleMode.WRITE, rule, 0, rules);
            schema.transformMessage(context, (ruleContext, field, value) -> "***", user);
        }
        return user.get("ssn").toString();
    }

    static void aProducerRunsRulesThatWereAddedWithoutASchema(String subject) throws Exception {
        expect("123", writtenSsn(subject));
        var request = new RegisterSchemaRequest();
        request.setRuleSet(MASK);
        new RestService(url).registerSchema(request, subject, false);
        expect("***", writtenSsn(subject));
        expect(List.of(1, 2), client().getAllVersions(subject));
    }

    static void aLaterOverrideReachesAProducer(String subject) throws Exception {
        expect("123", writtenSsn(subject));
        var config = new Config();
        config.setOverrideRuleSet(MASK);
        client().updateConfig(subject, config);
        expect("***", writtenSsn(subject));
        expect("***", writtenSsn(subject));
        expect(List.of(1, 2), client().getAllVersions(subject));
    }

    /** The caller has registered this subject with plain JSON. */
    static void theLatestVersionIsFoundAsTheClientPrintsIt(String subject) throws Exception {
        int id = client().getLatestWithMetadata(subject, Map.of("major", "2"), false).getId();
        ParsedSchema schema = client().getSchemaById(id);
        expect(id, client().getId(subject, schema));
        var unnumbered = new Metadata(null, Map.of("major", "2"), null);
        expect(id, client().getId(subject, schema.copy(unnumbered, schema.ruleSet())));
    }

    static void aGeneratedClassFindsItsSchemaWithReferences(String subject) throws Exception {
        String address = """
            {"type":"record","name":"geo.Address","doc":"é","fields":[{"name":"zip","type":{"type":"fixed","name":"Zip","size":5}},
             {"name":"height","type":"double","default":1},{"name":"next","type":["null","Address"],"default":null}]}""";
        String order = """
            {"type":"record","name":"shop.Order","fields":[{"name":"zip","type":"geo.Zip"},{"name":"to","type":"geo.Address"},
             {"name":"stops","type":{"type":"array","items":"geo.Address"}}]}""";
        client().register("java-address", new AvroSchema(address));
        var references = List.of(new SchemaReference("geo.Address", "java-address", 1));
        int id = new RestService(url).registerSchema(order, "AVRO", references, subject).getId();
        var generated = new AvroSchema(client().getSchemaById(id).rawSchema().toString());
        for (boolean normalize : List.of(false, true)) {
            expect(id, client().getId(subject, generated, normalize));
            expect(id, client().register(subject, generated, normalize));
        }
        expect(List.of(1), client().getAllVersions(subject));
    }

    static ProtoFileElement parse(String text) {
        return ProtoParser.Companion.parse(Location.get(""), text);
    }

    static int indexOfPaid(ProtoFileElement file) {
        return file.getTypes().get(0).getNestedTypes().stream().map(type -> type.getName()).toList().indexOf("Paid");
    }

    static void aServedProtobufTextHasTheWritersIndexes(String subject) throws Exception {
        String messages = "message Paid { int32 paid = 1; } message Refunded { int32 refunded = 1; }";
        String entry = "repeated TagsEntry tags = 1; message TagsEntry { option map_entry = true; string key = 1; string value = 2; }";
        String map = "map<string, string> tags = 1;";
        String oneof = """
            oneof o { string s = 2 [(confluent.field_meta) = { doc: "a", tags: ["x", "y"], params: [{ key: "k", value: "v" }] }]; }""";
        var rest = new RestService(url);
        for (String body : List.of(map + messages, entry + messages, messages + entry, oneof + messages + map)) {
            String text = "syntax = \"proto3\"; message Event { " + body + " }";
            int id = rest.registerSchema(text, "PROTOBUF", List.of(), subject).getId();
            ProtoFileElement served = parse(rest.getId(id).getSchemaString());
            expect(indexOfPaid(parse(text)), indexOfPaid(served));
            // A serializer looks up an import as its parser prints it.
            expect(id, rest.lookUpSubjectVersion(served.toSchema(), "PROTOBUF", List.of(), subject, false).getId());
        }
    }
}
