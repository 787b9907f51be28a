//! Reads `KAFKA_*` environment variables as configs, using the naming rules of the Apache, Confluent and Bitnami container images.

use super::sasl_settings::JAAS_FILE;
use crate::model::Secret;

/// `KAFKA_*` variables that are not configs, listed without the prefix. Kafka's container images use them for the JVM, logging and scripts.
const NOT_CONFIGS: &str = "BASE_DIR CONF_DIR CONF_FILE DAEMON_GROUP DAEMON_USER DATA_DIR DEBUG ENABLE_KRAFT HOME INITSCRIPTS_DIR \
    LOGS_DIR MOUNTED_CONF_DIR VERSION VOLUME_DIR";
const NOT_CONFIG_PREFIXES: [&str; 3] = ["JMX_", "LOG4J", "TOOLS_LOG4J"];

/// An environment variable that sets a config, with that config's name and value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigVariable {
    pub variable: String,
    pub(super) name: String,
    pub(super) value: Secret,
}

/// Selects the environment variables that set configs, in the order in which they apply: Bitnami's `KAFKA_CFG_*` override the others.
pub fn config_variables(
    environment: impl Iterator<Item = (String, String)>,
) -> Vec<ConfigVariable> {
    let mut variables: Vec<ConfigVariable> = environment
        .filter_map(|(variable, value)| {
            let (name, value) = if variable == "KAFKA_OPTS" {
                (JAAS_FILE.to_owned(), jaas_file(&value)?.to_owned())
            } else {
                (
                    config_name(&variable).filter(|_| !is_service_link(&variable, &value))?,
                    value,
                )
            };
            Some(ConfigVariable {
                variable,
                name,
                value: Secret::new(value),
            })
        })
        .collect();
    variables.sort_by_key(|entry| {
        (
            entry.variable.starts_with("KAFKA_CFG_"),
            entry.variable.clone(),
        )
    });
    variables
}

/// The path in `-Djava.security.auth.login.config=PATH`. Java also accepts `==PATH` and a `file:` URL.
fn jaas_file(java_options: &str) -> Option<&str> {
    let mut options = java_options.split_whitespace().rev();
    let value = options.find_map(|option| {
        option
            .strip_prefix("-D")?
            .strip_prefix(JAAS_FILE)?
            .strip_prefix('=')
    })?;
    let path = value.trim_start_matches('=').trim_matches(['"', '\'']);
    Some(path.strip_prefix("file:").unwrap_or(path))
}

/// Converts a `KAFKA_*` variable name to a config name. One underscore becomes a dot, two become an underscore, and three a dash.
fn config_name(variable: &str) -> Option<String> {
    let rest = variable.strip_prefix("KAFKA_")?;
    if rest == "OPTS"
        || rest.ends_with("_OPTS")
        || NOT_CONFIGS.split_whitespace().any(|name| name == rest)
        || NOT_CONFIG_PREFIXES
            .iter()
            .any(|prefix| rest.starts_with(prefix))
    {
        return None;
    }
    let dotted = rest.strip_prefix("CFG_").unwrap_or(rest).replace('_', ".");
    Some(dotted.replace("...", "-").replace("..", "_").to_lowercase())
}

/// Whether the variable describes a linked service rather than a config. Kubernetes and Docker links set variables such as
/// `KAFKA_PORT=tcp://10.0.0.1:9092` for every service whose name starts with kafka.
fn is_service_link(variable: &str, value: &str) -> bool {
    value.starts_with("tcp://")
        || variable.contains("_SERVICE_HOST")
        || variable.contains("_SERVICE_PORT")
        || variable.contains("_PORT_") && variable.contains("_TCP_")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(environment: &[(&str, &str)]) -> Vec<String> {
        let owned = environment
            .iter()
            .map(|(variable, value)| (variable.to_string(), value.to_string()));
        config_variables(owned)
            .into_iter()
            .map(|entry| entry.name)
            .collect()
    }

    #[test]
    fn underscores_stand_for_dots_underscores_and_dashes() {
        let environment = [
            ("KAFKA_CFG_BROKER_RACK", "a"),
            ("KAFKA_NODE_ID", "1"),
            ("KAFKA_A_B__C___D", ""),
        ];
        assert_eq!(names(&environment), ["a.b_c-d", "node.id", "broker.rack"]);
    }

    #[test]
    fn variables_of_the_jvm_and_of_service_links_are_not_configs() {
        let environment = [
            ("PATH", "/bin"),
            ("KAFKA_OPTS", "-Dx"),
            ("KAFKA_HEAP_OPTS", "-Xmx1G"),
            ("KAFKA_JMX_PORT", "9101"),
            ("KAFKA_LOG4J_ROOT_LOGLEVEL", "WARN"),
            ("KAFKA_HOME", "/opt/kafka"),
            ("KAFKA_PORT", "tcp://10.0.0.1:9092"),
            ("KAFKA_PORT_9092_TCP_ADDR", "10.0.0.1"),
            ("KAFKA_HEADLESS_SERVICE_HOST", "10.0.0.1"),
        ];
        assert_eq!(names(&environment), Vec::<String>::new());
    }
}
