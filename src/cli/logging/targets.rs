//! Log targets are public paths, such as `corelog::storage::log`, in `RUST_LOG` and in JSON logs. `tracing` names the crate instead:
//! `corelog_storage::log`. This module translates between the two.

/// The public path of the crate `corelog_writer`, after `corelog::`.
const WRITER_PATH: &str = "shard::write";

/// Translates `RUST_LOG`: after each directive with a public path (`corelog::storage`), adds the same directive for the crate (`corelog_storage`).
pub(super) fn with_crate_names(directives: &str) -> String {
    let mut all = Vec::new();
    for directive in directives.split(',') {
        all.push(directive.to_owned());
        if let Some(path) = directive.trim_start().strip_prefix("corelog::") {
            all.push(format!("corelog_{path}"));
            all.extend(in_writer(path).map(|path| format!("corelog_{path}")));
        }
    }
    all.join(",")
}

fn in_writer(directive: &str) -> Option<String> {
    match directive.strip_prefix("shard") {
        // A directive for all of `shard` also covers the writer crate. Directives match by prefix and the longest wins, so use `write` here: an
        // explicit directive for `shard::write`, which becomes `writer`, then takes precedence.
        Some(level) if !level.starts_with("::") => Some(format!("write{level}")),
        _ => Some(format!("writer{}", directive.strip_prefix(WRITER_PATH)?)),
    }
}

/// Replaces the crate name in the `target` field of a JSON log line with the public path. The search cannot match inside a value, because
/// `target` is the last field and quotes inside values are escaped.
pub(super) fn with_public_target(line: &str) -> String {
    let Some((before, path)) = line.rsplit_once(r#""target":"corelog_"#) else {
        return line.to_owned();
    };
    match path.strip_prefix("writer") {
        Some(rest) => format!(r#"{before}"target":"corelog::{WRITER_PATH}{rest}"#),
        None => format!(r#"{before}"target":"corelog::{path}"#),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_writer_keeps_the_targets_of_the_shard() {
        for (public, own) in [
            ("corelog::shard::write::sealer", "corelog_writer::sealer"),
            ("corelog::shard::log_dir", "corelog_shard::log_dir"),
        ] {
            assert!(with_crate_names(&format!("{public}=off")).ends_with(&format!(",{own}=off")));
            let line = |target| format!(r#"{{"target":"{target}"}}"#);
            assert_eq!(with_public_target(&line(own)), line(public));
        }
        assert!(with_crate_names("corelog::shard=off").ends_with(",corelog_write=off"));
        assert!(!with_crate_names("corelog::shard::read").contains("corelog_write"));
    }

    #[test]
    fn a_public_path_also_selects_its_crate() {
        assert_eq!(
            with_crate_names("corelog::storage::log=debug,info,corelog=warn"),
            "corelog::storage::log=debug,corelog_storage::log=debug,info,corelog=warn"
        );
        assert_eq!(with_crate_names(""), "");
    }

    #[test]
    fn only_the_target_of_a_line_is_rewritten() {
        let line = |target| {
            format!(
                r#"{{"message":"\"target\":\"corelog_x","topic":"corelog_y","target":"{target}"}}"#
            )
        };
        let public = line("corelog::shard::sync");
        assert_eq!(with_public_target(&line("corelog_shard::sync")), public);
        assert_eq!(with_public_target(&public), public);
    }
}
