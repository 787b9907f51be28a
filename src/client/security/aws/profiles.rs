//! The profiles in `~/.aws/config` and `~/.aws/credentials`.

use std::{fs, io};

use futures_lite::future::block_on;
use reqsign_aws_v4::{Profile, SharedConfig};

use super::environment::{Environment, describe};

/// `None` if neither file has the profile. The library takes both a missing profile and an
/// unreadable file for an empty profile, after which the login would use another principal.
pub(super) fn read(environment: &Environment, name: &str) -> Result<Option<Profile>, String> {
    let mut exists = false;
    for (variable, default, prefix) in [
        ("AWS_CONFIG_FILE", "~/.aws/config", "profile"),
        ("AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials", ""),
    ] {
        let path = environment.get(variable).unwrap_or(default);
        let path = environment
            .context
            .expand_home_dir(path)
            .unwrap_or_default();
        let text = match fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(error) => return Err(format!("cannot read {path}: {error}")),
        };
        exists |= has_section(&text, prefix, name).map_err(|cause| format!("{path}: {cause}"))?;
    }
    let profile = block_on(
        SharedConfig::new()
            .with_profile(name)
            .load(&environment.context),
    );
    exists.then_some(profile).transpose().map_err(describe)
}

/// Whether a file has the profile's section, which is `[PREFIX NAME]`.
fn has_section(text: &str, prefix: &str, name: &str) -> Result<bool, String> {
    let mut is_found = false;
    for (line, number) in text.trim_start_matches('\u{feff}').lines().zip(1..) {
        let header = line.trim_start().strip_prefix('[');
        let Some((section, _)) = header.and_then(|rest| rest.split_once(']')) else {
            continue;
        };
        if !line.starts_with('[') {
            // The library would add this section's keys to the previous profile.
            return Err(format!(
                "remove the indentation of line {number}, which starts a profile"
            ));
        }
        let wanted = prefix.split_whitespace().chain(name.split_whitespace());
        is_found |=
            section.split_whitespace().eq(wanted) || (name == "default" && section.trim() == name);
    }
    Ok(is_found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_that_the_library_would_not_read_as_a_profile_never_counts_as_one() {
        assert_eq!(has_section("[ profile  b ]", "profile", "b"), Ok(true));
        assert_eq!(has_section("[profileb]", "profile", "b"), Ok(false));
        let cause = has_section("[default]\nkey = a\n [b]\nkey = b", "", "default").unwrap_err();
        assert!(cause.contains("line 3"), "{cause}");
    }
}
