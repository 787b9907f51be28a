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
        let lines = text.trim_start_matches('\u{feff}').lines();
        let mut sections = lines.filter_map(|line| line.trim().strip_prefix('[')?.split_once(']'));
        exists |= sections.any(|(section, _)| {
            let section = section.trim();
            section.strip_prefix(prefix).map(str::trim) == Some(name)
                || (section == "default" && name == section)
        });
    }
    let profile = block_on(
        SharedConfig::new()
            .with_profile(name)
            .load(&environment.context),
    );
    exists.then_some(profile).transpose().map_err(describe)
}
