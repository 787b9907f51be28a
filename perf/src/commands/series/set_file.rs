//! Reads the YAML file of `versus --set`, which defines a set of cases.

use std::collections::BTreeSet;
use std::path::Path;

use serde::Deserialize;

use super::SeriesError;
use super::case::{Draft, Subcommand, has_flag};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SetFile {
    cases: Vec<SetCase>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SetCase {
    name: String,
    #[serde(default)]
    what: String,
    /// The flags, written and quoted as on a command line.
    run: String,
    /// More flags for cluster B.
    #[serde(default)]
    run_b: String,
    warmed_by: Option<String>,
}

/// Reads the cases that `wanted` names from a YAML file, in file order. An empty `wanted` selects all cases.
/// Each case also gets the flags in `more`, which replace its own flags of the same name. `defaults` apply only where neither has the flag.
pub fn read_set(
    path: &Path,
    wanted: &[String],
    more: &[String],
    defaults: &[(String, String)],
) -> Result<Vec<Draft>, SeriesError> {
    let text = crate::input::text_file::read(path).map_err(|source| SeriesError::Read {
        path: path.to_owned(),
        source,
    })?;
    let set: SetFile = crate::input::yaml::parse(&text).map_err(|source| SeriesError::Set {
        path: path.to_owned(),
        source,
    })?;
    let mut names = BTreeSet::new();
    if let Some(twice) = set.cases.iter().find(|case| !names.insert(&case.name)) {
        return Err(SeriesError::SameName {
            name: twice.name.clone(),
        });
    }
    let referenced = set.cases.iter().filter_map(|case| case.warmed_by.as_ref());
    if let Some(unknown) = wanted
        .iter()
        .chain(referenced)
        .find(|name| !names.contains(name))
    {
        let known: Vec<_> = set.cases.iter().map(|case| case.name.as_str()).collect();
        return Err(SeriesError::UnknownCase {
            name: unknown.clone(),
            known: known.join(", "),
        });
    }
    if set.cases.is_empty() {
        return Err(SeriesError::NoCases {
            path: path.to_owned(),
        });
    }
    set.cases
        .into_iter()
        .filter(|case| wanted.is_empty() || wanted.contains(&case.name))
        .map(|case| {
            let split = |run: &String| {
                shlex::split(run).ok_or_else(|| SeriesError::Quotes {
                    case: case.name.clone(),
                    run: run.clone(),
                })
            };
            let mut draft = Draft::new(Subcommand::Run, &case.name, split(&case.run)?);
            draft.flags_of_b = split(&case.run_b)?;
            draft.drop_overridden(more);
            draft.flags.extend(more.iter().cloned());
            for (name, value) in defaults {
                let flag = format!("--{name}");
                if !has_flag(&draft.flags, &flag) && !has_flag(&draft.flags_of_b, &flag) {
                    draft.flags.push(format!("{flag}={value}"));
                }
            }
            (draft.what, draft.warmed_by) = (case.what, case.warmed_by);
            draft.check_for_clusters()?;
            Ok(draft)
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::case::Case;
    use super::super::points::cases_of;
    use super::*;
    use crate::commands::sweep::Sweep;
    use crate::input::quantity::Rate;

    fn checked(drafts: Vec<Draft>) -> Result<Vec<Case>, SeriesError> {
        cases_of(&drafts, &Sweep::default())
    }

    fn set(text: &str, wanted: &[&str], more: &[&str]) -> Result<Vec<Case>, SeriesError> {
        set_with_defaults(text, wanted, more, &[])
    }

    fn set_with_defaults(
        text: &str,
        wanted: &[&str],
        more: &[&str],
        defaults: &[(String, String)],
    ) -> Result<Vec<Case>, SeriesError> {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("set.yaml");
        std::fs::write(&path, text).expect("it is written");
        let owned = |texts: &[&str]| texts.iter().map(ToString::to_string).collect::<Vec<_>>();
        read_set(&path, &owned(wanted), &owned(more), defaults).and_then(checked)
    }

    const TWO: &str = "cases:\n\
        - {name: one, what: the first, run: '1-topic-1-partition-1kb --rate max --duration 5s'}\n\
        - {name: two, run: '1-topic-16-partitions-1kb --rate \"10MB/s\"'}\n";

    #[test]
    fn flags_given_for_all_cases_replace_their_own_of_the_same_name() {
        let cases = set(TWO, &["one"], &["--duration", "1s", "--producers=2"]).expect("a set");
        assert_eq!(cases.len(), 1);
        let expected = "1-topic-1-partition-1kb --rate max --duration 1s --producers=2";
        assert_eq!(cases[0].flags().join(" "), expected);
        assert_eq!(cases[0].what(), "the first");
    }

    #[test]
    fn only_cluster_b_gets_the_flags_of_run_b() {
        let with = |flags: &str| TWO.replace("what: the first", &format!("run_b: {flags}"));
        let cases = set(&with("--topic-config a=b"), &["one"], &[]).expect("a set");
        let configs = |case: &Case| case.plan().expect("a plan").topic_settings;
        assert!(configs(&cases[0]).is_empty());
        assert_eq!(configs(&cases[0].of_b()).len(), 1);
        assert!(set(&with("--no-such-flag"), &[], &[]).is_err());
    }

    #[test]
    fn a_warm_up_round_runs_the_load_of_the_case_on_its_own_topic() {
        for (offer, rate) in [
            ("--rate search --hold p99:10ms --try-duration 1s", Rate::Max),
            ("--rate max,20%", Rate::Max),
            ("--rate 10MB/s,50MB/s", Rate::Bytes(50_000_000)),
            ("--rate 700msg/s --backlog 1GB", Rate::Records(700.0)),
        ] {
            let flags = format!("1-topic-16-partitions-1kb {offer} --duration 9s --topic mine");
            let flags = flags.split_whitespace().map(str::to_owned).collect();
            let cases = checked(vec![Draft::new(Subcommand::Run, "case", flags)]).expect("a case");
            let round = cases[0]
                .warm_up_round("a:1", "warm", Duration::from_secs(2))
                .expect("a run");
            let plan = round.plan().expect("it can be run");
            assert_eq!(plan.offer.rates(), [rate]);
            assert_eq!((plan.bootstrap.as_str(), plan.partitions), ("a:1", 16));
            assert_eq!(plan.duration, Duration::from_secs(2));
            assert_eq!(round.topic.as_deref(), Some("warm"));
            assert!(plan.backlog.is_none());
        }
    }

    #[test]
    fn a_set_with_anything_unknown_in_it_is_refused_before_anything_runs() {
        for (wrong, why) in [
            (TWO.replace("run:", "rum:"), "rum"),
            (TWO.replace("what:", "warmed_by:"), "unknown case"),
            (TWO.replace("name: two", "name: one"), "twice"),
            (TWO.replace("name: two", "name: ../two"), "directory"),
            (TWO.replace("--rate max", "--rate fast"), "fast"),
            (TWO.replace("--rate max", "--out x"), "--out"),
            (TWO.replace("--rate max", "-b x:1"), "--bootstrap"),
            (
                TWO.replace("16-partitions", "17-partitions"),
                "17-partitions",
            ),
            (TWO.replace("\"10MB/s\"", "\"10MB/s"), "quote"),
            ("cases: []".to_owned(), "no cases"),
            ("[]".to_owned(), "not a valid set"),
        ] {
            let refused = set(&wrong, &[], &[]).expect_err(&wrong).to_string();
            assert!(refused.contains(why), "{refused}");
        }
        let refused = set(TWO, &["three"], &[]).expect_err("unknown").to_string();
        assert!(refused.contains("one, two"), "{refused}");
    }

    #[test]
    fn a_default_yields_to_the_case_file_and_to_the_command_line() {
        let durations = |more| {
            let defaults = [("duration".to_owned(), "7s".to_owned())];
            let cases = set_with_defaults(TWO, &[], more, &defaults).expect("a set");
            [0, 1].map(|case| cases[case].plan().expect("a plan").duration.as_secs())
        };
        assert_eq!(durations(&[]), [5, 7]);
        assert_eq!(durations(&["--duration=1s"]), [1, 1]);
    }

    #[test]
    fn every_overridden_flag_is_listed_and_its_neighbours_stay() {
        let text = TWO.replace("--rate max", "--keep-topic --rate max");
        let cases = set(&text, &[], &["--keep-topic", "--duration=1s"]).expect("a set");
        assert_eq!(cases[0].overridden(), ["--keep-topic", "--duration", "5s"]);
        assert!(cases[1].overridden().is_empty());
    }

    #[test]
    fn every_headline_case_is_valid_and_has_a_consumer() {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts/bench");
        for file in [
            "headline.yaml",
            "headline-replicated.yaml",
            "headline-cloud.yaml",
        ] {
            for case in read_set(&folder.join(file), &[], &[], &[])
                .and_then(checked)
                .expect(file)
            {
                let plan = case.plan().expect("a plan");
                assert!(
                    plan.consumers > 0 && plan.subscriptions > 0,
                    "{}",
                    case.name()
                );
            }
        }
    }
}
