//! Corelog knows every broker config that Kafka's `KafkaConfig` lists: each is supported, has no effect, or is refused with a reason.
//!
//! Needs `CORELOG_KAFKA_LIBS`, a directory with the jars of Kafka 4.4 (`scripts/test` installs them), and Java.

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::LazyLock;

use corelog_base::config::{LoadError, Loaded, Sources, parse_properties};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

/// Prints each broker config as `name=default`, or only its name if its default is null.
const LIST_CONFIGS: &str = r#"
class Main {
    public static void main(String[] arguments) {
        for (var key : kafka.server.KafkaConfig.configDef().configKeys().values()) {
            if (key.internalConfig) continue;
            var value = key.hasDefault() ? org.apache.kafka.common.config.ConfigDef.convertToString(key.defaultValue, key.type) : null;
            System.out.println(value == null ? key.name : key.name + "=" + value);
        }
    }
}"#;

/// For each NUL-separated document of a file, prints a JSON object of its trimmed entries, or null if it is malformed.
const LOAD_PROPERTIES: &str = r#"
class Main {
    public static void main(String[] arguments) throws Exception {
        for (var text : java.nio.file.Files.readString(java.nio.file.Path.of(arguments[0])).split("\0", -1)) {
            var properties = new java.util.Properties();
            try {
                properties.load(new java.io.StringReader(text));
                properties.replaceAll((name, value) -> value.toString().trim());
            } catch (IllegalArgumentException malformed) {
                properties = null;
            }
            System.out.println(new com.fasterxml.jackson.databind.ObjectMapper().writeValueAsString(properties));
        }
    }
}"#;

/// Runs a Java program with Kafka's jars; its one argument is a file that holds `input`.
pub(super) fn run_java(program: &str, input: &str) -> String {
    let libs = std::env::var("CORELOG_KAFKA_LIBS").expect(
        "CORELOG_KAFKA_LIBS names a directory with Kafka's jars; scripts/test installs them and sets it",
    );
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("Main.java"), program).unwrap();
    std::fs::write(folder.path().join("input"), input).unwrap();
    let libs = std::fs::canonicalize(libs).unwrap().join("*");
    let output = Command::new("java")
        .arg("-cp")
        .arg(libs)
        .args(["Main.java", "input"])
        .current_dir(folder.path())
        .output()
        .expect("java starts");
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8(output.stdout).expect("it prints text")
}

static CONFIGS_OF_KAFKA: LazyLock<String> = LazyLock::new(|| run_java(LIST_CONFIGS, ""));

fn load(assignments: &[String]) -> Result<Loaded, LoadError> {
    Loaded::from_sources(&Sources {
        assignments,
        ..Sources::default()
    })
}

#[test]
fn every_default_of_apache_kafka_is_accepted() {
    let defaults: Vec<String> = CONFIGS_OF_KAFKA
        .lines()
        .filter(|line| line.contains('='))
        .map(str::to_owned)
        .collect();
    assert!(defaults.len() > 250, "{} defaults", defaults.len());
    if let Err(error) = load(&defaults) {
        panic!("{error}");
    }
}

#[test]
fn properties_are_parsed_as_java_parses_them() {
    const PIECES: [&str; 22] = [
        "a", "b.c", "t", "u", "0", " ", " ", "\t", "\x0c", "=", "=", ":", "#", "!", "\\", "\\",
        "\\u0041", "\\\n", "\n", "\n", "\r", "\r\n",
    ];
    let mut random = StdRng::seed_from_u64(1);
    let mut document = |_| {
        let pieces: String = (0..random.random_range(0..16))
            .map(|_| PIECES[random.random_range(0..PIECES.len())])
            .collect();
        // Java would parse a lone backslash at the very end as an entry with an empty name.
        pieces + "\n\n"
    };
    let documents: Vec<String> = (0..5_000).map(&mut document).collect();
    let expected = run_java(LOAD_PROPERTIES, &documents.join("\0"));
    assert_eq!(expected.lines().count(), documents.len());
    for (document, expected) in documents.iter().zip(expected.lines()) {
        let expected: Option<BTreeMap<String, String>> = serde_json::from_str(expected).unwrap();
        let parsed = parse_properties(document).ok().map(BTreeMap::from_iter);
        assert_eq!(parsed, expected, "{document:?}");
    }
}

#[test]
fn no_setting_of_apache_kafka_is_unknown() {
    let names: Vec<&str> = CONFIGS_OF_KAFKA
        .lines()
        .filter_map(|line| line.split('=').next())
        .collect();
    assert!(names.len() > 300, "{} settings", names.len());
    assert!(names.contains(&"num.network.threads"));
    for name in names {
        let given = load(&[format!("{name}=x")]);
        if let Err(error) = given {
            let message = error.to_string();
            assert!(!message.contains("unknown config"), "{message}");
            assert!(message.starts_with(&format!("{name}=x: ")), "{message}");
        }
    }
    let unknown = load(&["num.network.thread=x".to_owned()]);
    assert!(
        unknown.unwrap_err().to_string().contains("unknown config"),
        "the oracle tells known names from unknown ones"
    );
}
