//! Log targets are public paths, such as `corelog::storage::log`, in `RUST_LOG` and in JSON logs. `tracing` names the crate instead:
//! `corelog_storage::log`. This module translates between the two.

/// Adds a directive with the crate's name after each `RUST_LOG` directive that has a public path.
pub(super) fn with_crate_names(directives: &str) -> String {
    let both = |directive: &str| match directive.trim_start().strip_prefix("corelog::") {
        Some(rest) => format!("{directive},corelog_{rest}"),
        None => directive.to_owned(),
    };
    let directives: Vec<_> = directives.split(',').map(both).collect();
    directives.join(",")
}

/// Rewrites the target of a JSON log line. The target is the last field, and quotes inside values are escaped, so no value can match.
pub(super) fn with_public_target(line: &str) -> String {
    match line.rsplit_once(r#""target":"corelog_"#) {
        Some((before, after)) => format!(r#"{before}"target":"corelog::{after}"#),
        None => line.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
