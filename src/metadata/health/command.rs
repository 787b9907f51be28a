//! Builds the `corelog` commands that health reports and messages suggest. They carry connection flags, so a pasted one reaches the same cluster.

use super::problem::Problem;
use corelog_base::model::TopicName;

const PROGRAM: &str = "corelog ";
const END_OF_FLAGS: &str = " -- ";

/// The flags that select a cluster and connect to it, quoted for a POSIX shell. They name files and users, and never hold a secret.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConnectionFlags(String);

impl ConnectionFlags {
    pub fn new(bootstrap: &[String]) -> Self {
        Self::default().with_value("-b", &bootstrap.join(","))
    }

    pub fn with_value(self, flag: &str, value: &str) -> Self {
        self.with_words(&flag_with_value(flag, value))
    }

    /// Appends `words` to the connection flags as they are, without shell quoting.
    pub fn with_words(self, words: &str) -> Self {
        Self(format!("{} {words}", self.0))
    }

    /// Builds the command `corelog ARGUMENTS` with the connection flags added. `arguments` must have no quoted words.
    pub fn command(&self, arguments: &str) -> String {
        match arguments.split_once(END_OF_FLAGS) {
            Some((flags, names)) => format!("{PROGRAM}{flags}{}{END_OF_FLAGS}{names}", self.0),
            None => format!("{PROGRAM}{arguments}{}", self.0),
        }
    }

    /// Builds the command `corelog SUBCOMMAND NAME` with the connection flags added. `name` may be any text: it is quoted if necessary.
    pub fn command_on(&self, subcommand: &str, name: &str) -> String {
        let word = shell_word(name);
        if name.starts_with('-') {
            format!("{PROGRAM}{subcommand}{}{END_OF_FLAGS}{word}", self.0)
        } else {
            format!("{PROGRAM}{subcommand} {word}{}", self.0)
        }
    }
}

/// Adds the connection flags to the remedies that are `corelog` commands, except `corelog log`, which works on local files.
pub fn add_connection_flags(flags: &ConnectionFlags, problems: &mut [Problem]) {
    for remedy in problems
        .iter_mut()
        .flat_map(|problem| &mut problem.remedies)
    {
        if let Some(arguments) = remedy.command.strip_prefix(PROGRAM)
            && !arguments.starts_with("log ")
        {
            remedy.command = flags.command(arguments);
        }
    }
}

/// Quotes `word` if a shell would change it.
pub fn shell_word(word: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_.,:/@".contains(letter);
    if !word.is_empty() && word.chars().all(is_plain) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

/// Joins a flag and its value. Uses `=` if the value starts with a hyphen, because after a space that value would be read as a flag.
fn flag_with_value(flag: &str, value: &str) -> String {
    let separator = if value.starts_with('-') { '=' } else { ' ' };
    format!("{flag}{separator}{}", shell_word(value))
}

/// Returns `topic`, or the placeholder `TOPIC` if the name is invalid or has been hidden from the user who views the report.
fn topic_or_placeholder(topic: &str) -> &str {
    if TopicName::new(topic).is_ok() {
        topic
    } else {
        "TOPIC"
    }
}

/// Builds the command `corelog SUBCOMMAND TOPIC`, with `after_topic` as its further positional arguments, and with `flags`.
fn on_topic(subcommand: &str, topic: &str, after_topic: &str, flags: &str) -> String {
    let topic = topic_or_placeholder(topic);
    if topic.starts_with('-') {
        format!("{PROGRAM}{subcommand} {flags}{END_OF_FLAGS}{topic}{after_topic}")
    } else {
        format!("{PROGRAM}{subcommand} {topic}{after_topic} {flags}")
    }
}

pub(super) fn elect_unclean(topic: &str, partition: i32) -> String {
    on_topic(
        "cluster elect",
        topic,
        &format!(" {partition}"),
        "--unclean",
    )
}

pub(super) fn set_replication_factor(topic: &str, factor: usize) -> String {
    on_topic(
        "topic alter",
        topic,
        "",
        &format!("--replication-factor {factor} --yes"),
    )
}

pub(super) fn set_min_isr(topic: &str, min_isr: usize) -> String {
    let topic = flag_with_value("--topic", topic_or_placeholder(topic));
    format!("{PROGRAM}config alter {topic} --set min.insync.replicas={min_isr}")
}

pub(super) fn allow_unclean_election(topic: &str) -> String {
    let topic = flag_with_value("--topic", topic_or_placeholder(topic));
    format!("{PROGRAM}config alter {topic} --set unclean.leader.election.enable=true")
}

pub(super) fn reset_offsets(topic: &str, partition: i32, offset: i64) -> String {
    let topic = flag_with_value("--topic", topic_or_placeholder(topic));
    format!("{PROGRAM}group reset-offsets GROUP {topic}:{partition} --to-offset {offset} --yes")
}

/// Without `--yes`, so that the operator first sees how many records the command deletes.
pub(super) fn delete_records(topic: &str, partition: i32, before: i64) -> String {
    on_topic(
        "topic delete-records",
        topic,
        &format!(":{partition}"),
        &format!("--before-offset {before}"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::{ClusterState, assess};

    fn commands(topic: &str) -> Vec<String> {
        let mut cluster = ClusterState::example(&[3], &[(&[3, 1], &[], 1), (&[1, 3], &[1], 2)]);
        topic.clone_into(&mut cluster.topics[0].name);
        let mut problems = assess(&cluster, &[]).problems;
        add_connection_flags(
            &ConnectionFlags::new(&["a:1".into(), "b:2".into()]),
            &mut problems,
        );
        let remedies = problems
            .into_iter()
            .take(2)
            .flat_map(|problem| problem.remedies);
        remedies.map(|remedy| remedy.command).collect()
    }

    #[test]
    fn remedies_name_the_cluster_and_keep_a_topic_from_being_read_as_a_flag() {
        assert_eq!(
            commands("-orders"),
            [
                "systemctl start corelog",
                "corelog cluster elect --unclean -b a:1,b:2 -- -orders 0",
                "systemctl start corelog",
                "corelog cluster drain 3 --yes -b a:1,b:2",
                "corelog config alter --topic=-orders --set min.insync.replicas=1 -b a:1,b:2",
            ]
        );
    }

    #[test]
    fn a_name_that_no_topic_can_have_stays_out_of_a_command() {
        for name in ["(hidden)", "a; b", "a -- b", "$(a)"] {
            assert_eq!(
                commands(name)[1],
                "corelog cluster elect TOPIC 0 --unclean -b a:1,b:2"
            );
        }
    }

    #[test]
    fn values_and_names_are_quoted_for_the_shell() {
        let flags =
            ConnectionFlags::new(&["[::1]:9092".into()]).with_value("--tls-ca", "/ann's ca");
        let text = r"-b '[::1]:9092' --tls-ca '/ann'\''s ca'";
        assert_eq!(
            flags.command_on("user alter", "a b"),
            format!("corelog user alter 'a b' {text}")
        );
        assert_eq!(
            flags.command_on("user alter", "-a"),
            format!("corelog user alter {text} -- -a")
        );
        assert_eq!(
            flags.command_on("user alter", "a -- b"),
            format!("corelog user alter 'a -- b' {text}")
        );
    }
}
