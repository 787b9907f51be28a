//! The settings of the user's files that a plan does not follow. Each one is reported before the run.

use super::LoadPlan;
use super::check::IDEMPOTENT_IN_FLIGHT_MAX;
use crate::kafka::compression::Compression;
use crate::load::consumer::group::GroupProtocol;
use crate::load::payload::Payload;
use crate::load::producer::frame::Acks;
use crate::setup::command_config::CommandConfig;
use crate::setup::driver::{COMMIT_LINGER, Clients, RETRIES_UNLIMITED};
use crate::setup::run_flags::{
    AcksArg, ClientFileUse, GroupAssignmentArg, GroupProtocolArg, RunArgs,
};

const ZEROS_ARE_CHEAP: &str = "warning: random bytes and zeros decompress far more cheaply than real records, \
    so the broker's CPU will be too low; use --compression-ratio";

/// The names of the settings in one file that the plan ignores.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IgnoredSettings {
    /// How messages refer to the file, such as "the driver file".
    pub source: String,
    /// Ignored settings that matter: with them, Kafka's own clients might generate a different load.
    pub not_applied: Vec<String>,
    /// Ignored settings that cannot affect the measurement.
    pub without_effect: Vec<String>,
}

impl LoadPlan {
    /// The lines to print to stderr before the run: which client properties are applied, and which settings are ignored.
    pub fn notices(&self) -> Vec<String> {
        let mut lines = Vec::new();
        if !self.command_properties.is_empty() {
            let properties = self.command_properties.iter();
            let shown: Vec<_> = properties
                .map(|(name, value)| format!("{name}={value}"))
                .collect();
            lines.push(format!("applying client properties: {}", shown.join(" ")));
        }
        lines.extend(self.ignored_lines());
        let has_zeros = matches!(self.payload, Payload::Random { random_bytes_ratio, .. } if random_bytes_ratio < 1.0);
        if has_zeros && self.compression != Compression::None {
            lines.push(ZEROS_ARE_CHEAP.to_owned());
        }
        lines.extend(self.small_file_warning());
        lines
    }

    /// A file that is smaller than a batch cannot give both full batches and its own ratio.
    fn small_file_warning(&self) -> Option<String> {
        let Payload::File(path) = &self.payload else {
            return None;
        };
        let file_bytes = std::fs::metadata(path).ok()?.len() as usize;
        if self.compression == Compression::None || file_bytes >= self.batch_bytes_max {
            return None;
        }
        let effect = if self.file_batches().repeat_file(file_bytes) {
            "a batch repeats its one message, and compresses far better than real records"
        } else {
            "a compressed batch holds it at most once, and stays below batch.size"
        };
        Some(format!(
            "warning: the payload file has only {file_bytes} bytes, so {effect}; use a larger file"
        ))
    }

    pub fn ignored_lines(&self) -> Vec<String> {
        let warnings = self.warnings.iter();
        let mut lines = Vec::from_iter(warnings.map(|line| format!("warning: {line}")));
        for file in &self.ignored {
            for (opening, names) in [
                ("warning: corelog-perf does not apply", &file.not_applied),
                ("note: the load does not depend on", &file.without_effect),
            ] {
                if !names.is_empty() {
                    let (source, names) = (&file.source, names.join(", "));
                    lines.push(format!("{opening} these settings of {source}: {names}"));
                }
            }
        }
        lines
    }

    /// Lists the properties of one file (`clients`) that do not apply to this load, each with the reason. `merged` has the properties of all files.
    pub(super) fn unused_settings(
        &self,
        clients: &Clients,
        merged: &Clients,
    ) -> Vec<(&'static str, &'static str)> {
        let (producer, group) = (&clients.producer, &clients.consumer.group);
        let mut unused = Vec::new();
        let mut add = |name, is_unused: bool, reason| {
            unused.extend(is_unused.then_some((name, reason)));
        };
        let has_transactions = self.transactions.is_some();
        add(
            "transaction.timeout.ms",
            !has_transactions && producer.transaction_timeout.is_some(),
            "no transactions",
        );
        add(
            "isolation.level",
            has_transactions && clients.consumer.is_read_committed == Some(false),
            "transactions are read with read_committed",
        );
        let (has_interval, has_linger) = (
            group.auto_commit_interval.is_some(),
            group.commit_linger_ms.is_some(),
        );
        if self.groups.is_none() {
            for (name, is_set) in [
                ("group.protocol", group.protocol.is_some()),
                ("partition.assignment.strategy", group.assignor.is_some()),
                ("group.remote.assignor", group.remote_assignor.is_some()),
                ("session.timeout.ms", group.session_timeout.is_some()),
                ("heartbeat.interval.ms", group.heartbeat_interval.is_some()),
                ("max.poll.interval.ms", group.rebalance_timeout.is_some()),
                ("enable.auto.commit", group.auto_commit.is_some()),
                ("auto.commit.interval.ms", has_interval),
                (COMMIT_LINGER, has_linger),
            ] {
                add(name, is_set, "no consumer groups");
            }
        } else if merged.consumer.group.auto_commit == Some(false) {
            add(
                "auto.commit.interval.ms",
                has_interval,
                "auto-commit is off",
            );
        } else {
            add(COMMIT_LINGER, has_linger, "needs enable.auto.commit=false");
        }
        unused
    }
}

/// The settings that the load follows only approximately.
pub(super) fn approximated_settings(clients: &Clients) -> impl Iterator<Item = String> {
    let has_retry_limit = matches!(clients.producer.retries, Some(1..RETRIES_UNLIMITED));
    let has_overlapping_commits = matches!(clients.consumer.group.commit_linger_ms, Some(..0));
    [
        (
            has_retry_limit,
            "the number of retries (the load retries without limit)",
        ),
        (
            has_overlapping_commits,
            "a negative offsetCommitLingerMs (each commit waits for the previous response)",
        ),
    ]
    .into_iter()
    .filter(|(applies, _)| *applies)
    .map(|(_, text)| text.to_owned())
}

impl RunArgs {
    /// Drops the properties that a flag overrides, or that do not fit the group protocol.
    pub(super) fn drop_overridden(&self, config: &mut CommandConfig, driver: &Clients) {
        let (has_fetch_flag, has_assignor_flag) =
            (self.fetch_bytes.is_some(), self.group_assignment.is_some());
        let has_commit_flag = self.commit_interval.is_some();
        for (name, has_flag) in [
            ("acks", self.acks.is_some()),
            ("linger.ms", self.linger_ms.is_some()),
            ("batch.size", self.batch_bytes.is_some()),
            ("max.request.size", self.request_bytes.is_some()),
            (
                "max.in.flight.requests.per.connection",
                self.in_flight.is_some(),
            ),
            ("enable.idempotence", self.idempotence.is_some()),
            ("compression.type", self.compression.is_some()),
            ("fetch.max.bytes", has_fetch_flag),
            ("max.partition.fetch.bytes", has_fetch_flag),
            ("group.protocol", self.group_protocol.is_some()),
            ("partition.assignment.strategy", has_assignor_flag),
            ("group.remote.assignor", has_assignor_flag),
            ("auto.commit.interval.ms", has_commit_flag),
            (COMMIT_LINGER, has_commit_flag),
        ] {
            if has_flag {
                config.drop_property(name, "a flag overrides it");
            }
        }
        self.drop_idempotence_conflicts(config);
        let servers = config.connection.get("bootstrap.servers");
        let flag = self.bootstrap.as_ref();
        if flag
            .zip(servers)
            .is_some_and(|(flag, servers)| flag != servers)
            && self.embedding.client_file_use != ClientFileUse::Connection
        {
            let name = "bootstrap.servers (a flag overrides it)";
            config.not_applied.push(name.to_owned());
        }
        // With `group.protocol=consumer` (KIP-848), drop the properties of the classic protocol. But if the client properties set `group.protocol`
        // themselves, keep them, so that a contradiction within those properties is reported as an error later.
        let is_consumer_protocol = self.group_protocol == Some(GroupProtocolArg::Consumer)
            || (self.group_protocol.is_none()
                && (self.group_assignment == Some(GroupAssignmentArg::Uniform)
                    || driver.consumer.group.protocol == Some(GroupProtocol::Consumer)));
        if is_consumer_protocol && !config.supported.contains_key("group.protocol") {
            for name in [
                "partition.assignment.strategy",
                "session.timeout.ms",
                "heartbeat.interval.ms",
            ] {
                config.drop_property(name, "only for group.protocol=classic");
            }
        }
    }

    /// Drops the client properties that contradict the flags on idempotence, such as `acks=1` when a flag turns on transactions.
    fn drop_idempotence_conflicts(&self, config: &mut CommandConfig) {
        // Ignore a parse error here. `plan` reports it when it parses the properties again.
        let Ok(Clients { producer, .. }) = config.clients() else {
            return;
        };
        let is_too_many = |in_flight: usize| in_flight > IDEMPOTENT_IN_FLIGHT_MAX;
        let flags_need_it = self.idempotence == Some(true)
            || self.transaction_records.is_some()
            || self.transaction_duration.is_some();
        if flags_need_it {
            for (name, conflicts) in [
                ("acks", producer.acks.is_some_and(|acks| acks != Acks::All)),
                ("enable.idempotence", producer.idempotence == Some(false)),
                (
                    "max.in.flight.requests.per.connection",
                    is_too_many(producer.in_flight_max.unwrap_or(0) as usize),
                ),
                ("retries", producer.retries == Some(0)),
            ] {
                if conflicts {
                    config.drop_property(name, "a flag needs idempotence");
                }
            }
        }
        let flags_forbid_it = self.acks.is_some_and(|acks| acks != AcksArg::All)
            || self.in_flight.is_some_and(is_too_many);
        if flags_forbid_it && producer.idempotence == Some(true) {
            config.drop_property("enable.idempotence", "--acks or --in-flight rules it out");
        }
    }
}
