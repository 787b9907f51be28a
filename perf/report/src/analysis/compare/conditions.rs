//! The conditions that must match for the results of two runs to be comparable.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use crate::model::run::{Provenance, WorkloadReport};
use crate::model::{AnyReport, shown};

/// A condition by its name. A group of conditions, such as the producer's configs, has one entry
/// for each of its parts.
#[derive(Clone, Debug, Default)]
pub struct Conditions(BTreeMap<&'static str, BTreeMap<String, String>>);

/// A condition in which two runs differ.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Disparity {
    pub what: String,
    pub values: [String; 2],
}

impl Conditions {
    pub fn of(report: &AnyReport) -> Self {
        let mut all = Self::default();
        all.add("kind of report", &report.schema().name());
        if let Some((provenance, workload)) = report.provenance_and_workload() {
            all.add_machine(provenance);
            all.add_workload(workload);
        }
        if let AnyReport::Commits(commits) = report {
            all.add_parts("machine", &commits.machine);
            all.add_parts("load", &commits.load);
            all.add_parts("durability", &commits.durability);
        }
        all
    }

    fn add_machine(&mut self, provenance: &Provenance) {
        let (machine, storage) = (&provenance.machine, provenance.storage.as_ref());
        self.add("CPU model", &machine.cpu_model);
        self.add("cores", &machine.cores);
        self.add("memory", &machine.memory_bytes);
        self.add("disk", &storage.map(|storage| &storage.device));
        self.add("file system", &storage.map(|storage| &storage.file_system));
    }

    fn add_workload(&mut self, load: &WorkloadReport) {
        self.add_parts("durability", &load.durability);
        self.add_parts("producer config", &load.producer_config);
        self.add_parts("consumer config", &load.consumer_config);
        self.add("rates", &load.producer_rates);
        self.add("record size", &load.message_size);
        self.add("record sizes", &load.message_size_distribution);
        self.add("payload", &load.payload);
        self.add("keys", &load.key_distributor);
        self.add("number of keys", &load.key_count);
        self.add("zipf exponent", &load.zipf_exponent);
        self.add("classes", &load.classes);
        self.add("topics", &load.topics);
        self.add("partitions", &load.partitions_per_topic);
        self.add("producers", &load.producers_per_topic);
        self.add("subscriptions", &load.subscriptions_per_topic);
        self.add("consumers", &load.consumer_per_subscription);
        self.add("backlog", &load.consumer_backlog_size_gb);
        self.add("drain ratio", &load.backlog_drain_ratio);
        self.add("replay consumers", &load.replay_consumers);
        self.add("replay from", &load.replay_from);
        self.add("replay once", &load.replay_once);
    }

    fn add(&mut self, name: &'static str, value: &impl Serialize) {
        self.0
            .insert(name, BTreeMap::from([(String::new(), shown(value))]));
    }

    fn add_parts(&mut self, name: &'static str, group: &impl Serialize) {
        let parts =
            crate::model::shown_fields(group).map(|(part, value)| (format!(": {part}"), value));
        self.0.insert(name, parts.collect());
    }

    pub fn disparities(&self, other: &Self) -> Vec<Disparity> {
        let mut found = Vec::new();
        for (name, parts) in &self.0 {
            let Some(others) = other.0.get(name) else {
                continue;
            };
            for part in BTreeSet::from_iter(parts.keys().chain(others.keys())) {
                let values = [parts, others]
                    .map(|all| all.get(part).map_or("null", String::as_str).to_owned());
                if values[0] != values[1] {
                    found.push(Disparity {
                        what: format!("{name}{part}"),
                        values,
                    });
                }
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    #[test]
    fn only_the_differing_parts_of_a_condition_are_reported() {
        let with = |configs: &[(&str, &str)]| {
            let (mut report, _) = sample::report();
            let configs = configs
                .iter()
                .map(|&(name, value)| (name.to_owned(), value.to_owned()));
            report.workload.producer_config = configs.collect();
            Conditions::of(&AnyReport::Run(Box::new(report)))
        };
        let one = with(&[("a", "1"), ("b", "x")]);
        let expected = |what: &str, values: [&str; 2]| Disparity {
            what: format!("producer config: {what}"),
            values: values.map(str::to_owned),
        };
        assert_eq!(
            one.disparities(&with(&[("a", "1"), ("b", "y"), ("c", "2")])),
            [expected("b", ["x", "y"]), expected("c", ["null", "2"])]
        );
        assert_eq!(one.disparities(&one), []);
    }
}
