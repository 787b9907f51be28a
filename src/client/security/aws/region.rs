//! The region for which a login is signed.

use std::sync::OnceLock;

use super::machine_roles::instance_region;
use super::profiles;
use super::sources::Sources;

/// The configured region, once a login has needed it.
#[derive(Default)]
pub(super) struct Region(OnceLock<String>);

impl Region {
    pub fn of(&self, host: &str, sources: &Sources) -> Result<String, String> {
        if let Some(region) = in_host_name(host).or_else(|| self.0.get().cloned()) {
            return Ok(region);
        }
        let region = configured(sources).ok_or_else(|| {
            format!("the host name {host} contains no AWS region; set AWS_REGION")
        })?;
        check(&region)?;
        Ok(self.0.get_or_init(|| region).clone())
    }
}

/// A region becomes part of host names.
pub(super) fn check(region: &str) -> Result<(), String> {
    let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    if region.bytes().all(is_plain) {
        Ok(())
    } else {
        Err(format!("'{}' is no AWS region", region.escape_debug()))
    }
}

fn configured(sources: &Sources) -> Option<String> {
    let environment = &sources.environment;
    let of_profile = || {
        let name = sources.profile_name().unwrap_or("default");
        let profile = profiles::read(environment, name).ok()??;
        profile
            .region()
            .filter(|region| !region.is_empty())
            .map(str::to_owned)
    };
    environment
        .get("AWS_REGION")
        .or(environment.get("AWS_DEFAULT_REGION"))
        .map(str::to_owned)
        .or_else(of_profile)
        .or_else(|| instance_region(environment))
}

/// Finds the last name of the form `us-east-1`, `us-gov-west-1` or `eusc-de-east-1`. The form
/// rather than a list decides, so that new regions work.
pub(super) fn in_host_name(host: &str) -> Option<String> {
    let is_direction = |word: &str| {
        let rest = word.strip_prefix("north").or(word.strip_prefix("south"));
        matches!(rest, Some("" | "east" | "west")) || matches!(word, "east" | "west" | "central")
    };
    host.to_ascii_lowercase().rsplit('.').find_map(|label| {
        let words: Vec<&str> = label.split('-').collect();
        (2..words.len()).rev().find_map(|last| {
            let first = match words[..last - 1] {
                [.., "eusc", _] | [.., "us" | "eu", "gov" | "iso" | "isob" | "isoe" | "isof"] => {
                    last - 3
                }
                [.., area] if area.len() == 2 => last - 2,
                _ => return None,
            };
            let is_region = is_direction(words[last - 1]) && words[last].parse::<u8>().is_ok();
            is_region.then(|| words[first..=last].join("-"))
        })
    })
}
