//! The broker configs that select the object store of tiered storage.

use std::fmt;
use std::path::PathBuf;

use super::broker::BrokerConfig;
use super::check::{Check, parse_boolean};
use super::error::ConfigError;
use super::setting::Setting;
use super::values::Values;

const ENABLE: &str = "remote.log.storage.system.enable";
const URL: &str = "remote.storage.url";
const ENDPOINT: &str = "remote.storage.endpoint";
const READ_ONLY: &str = "remote.storage.read.only";
const TAKEOVER: &str = "remote.storage.takeover";

const URL_FORMS: &str =
    "s3://bucket/prefix, gs://bucket/prefix, az://container/prefix or file:///directory";

pub(super) const REMOTE_STORE_SETTINGS: &[Setting] = &[
    Setting::boolean(ENABLE, "false").doc(
        "Whether this broker uses the object store at remote.storage.url for topics with remote.storage.enable=true. Set it on all brokers.",
    ),
    Setting::string(ENDPOINT, "").unset().check(Check::Form(|raw| parse_endpoint(raw).map(drop))).doc(
        "The server of an s3:// store that is not Amazon's, such as https://s3.example.com:9000. Requests use path-style addresses, and \
         plain HTTP if the URL says so. Kafka has no such config.",
    ),
    Setting::boolean(READ_ONLY, "false").doc(
        "Whether this broker only reads the remote store, and uploads, evicts and deletes nothing. Set it on every node of a copy of a \
         cluster. Kafka has no such config.",
    ),
    Setting::string(TAKEOVER, "").unset().online().low().doc(
        "A token from corelog cluster health, with which this broker makes its store the cluster's although the identity check fails. \
         That deletes what only another copy of the cluster has uploaded. A token works once. Kafka has no such config.",
    ),
    Setting::string(URL, "").unset().check(Check::Form(|raw| parse_url(raw).map(drop))).doc(
        "The object store of tiered storage: s3://bucket/prefix, gs://bucket/prefix, az://container/prefix or file:///directory. It must be \
         the same store on all brokers. Credentials come from the AWS_*, GOOGLE_* or AZURE_* environment variables. Kafka has no such config.",
    ),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CloudService {
    S3,
    Google,
    Azure,
}

/// Where an object store is. It contains no credentials, so it may be logged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreAddress {
    Directory(PathBuf),
    Bucket {
        service: CloudService,
        bucket: String,
        /// The prefix of all object keys in the bucket: empty, or path segments that each end with a slash, as in `a/b/`.
        prefix: String,
        /// `remote.storage.endpoint`. It can be set only for [`CloudService::S3`].
        endpoint: Option<String>,
    },
}

impl StoreAddress {
    /// Parses the values of `remote.storage.url` and `remote.storage.endpoint`. An empty `endpoint` means that it is unset.
    pub fn parse(url: &str, endpoint: &str) -> Result<Self, ConfigError> {
        let parsed = parse_url(url).and_then(|url| url.ok_or(format!("must be {URL_FORMS}")));
        let mut address = parsed.map_err(|reason| ConfigError::invalid(URL, url, reason))?;
        let invalid = |reason| ConfigError::invalid(ENDPOINT, endpoint, reason);
        match (&mut address, parse_endpoint(endpoint).map_err(invalid)?) {
            (_, None) => {}
            (
                Self::Bucket {
                    service: CloudService::S3,
                    endpoint,
                    ..
                },
                server,
            ) => *endpoint = server,
            _ => return Err(invalid(format!("needs a {URL} that begins with s3://"))),
        }
        Ok(address)
    }
}

/// Formats the address as a URL with a trailing slash.
impl fmt::Display for StoreAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(path) => write!(f, "file://{}/", path.display()),
            Self::Bucket {
                service,
                bucket,
                prefix,
                ..
            } => {
                let scheme = match service {
                    CloudService::S3 => "s3",
                    CloudService::Google => "gs",
                    CloudService::Azure => "az",
                };
                write!(f, "{scheme}://{bucket}/{prefix}")
            }
        }
    }
}

impl BrokerConfig {
    /// The address of the remote store, or `None` unless `remote.log.storage.system.enable` is set. This parses the configs on each call.
    pub fn remote_store(&self) -> Option<StoreAddress> {
        read(&Values::new(self.layers())).ok().flatten()
    }

    pub fn is_store_read_only(&self) -> bool {
        matches!(
            Values::new(self.layers()).parsed(READ_ONLY, parse_boolean),
            Ok(true)
        )
    }

    pub fn store_takeover_token(&self) -> Option<String> {
        Values::new(self.layers()).text(TAKEOVER)
    }
}

pub(super) fn read(values: &Values<'_>) -> Result<Option<StoreAddress>, ConfigError> {
    if !values.parsed(ENABLE, parse_boolean)? {
        return Ok(None);
    }
    let [url, endpoint] = [URL, ENDPOINT].map(|name| values.text(name).unwrap_or_default());
    if url.is_empty() {
        let reason = format!(
            "needs {URL} ({URL_FORMS}); Kafka's plug-in classes and their rsm.config.* are not used"
        );
        return Err(ConfigError::invalid(ENABLE, "true", reason));
    }
    StoreAddress::parse(&url, &endpoint).map(Some)
}

/// Whether `value` is a store's URL with user information or a query, which messages must not show.
pub(super) fn may_hold_credentials(name: &str, value: &str) -> bool {
    [URL, ENDPOINT].contains(&name) && has_credential_syntax(value)
}

fn has_credential_syntax(url: &str) -> bool {
    url.contains(['@', '?', '#', ';'])
}

/// Splits a URL into its scheme, in lower case, and the part after `://`. Rejects a URL that could contain credentials.
fn split_url(raw: &str) -> Result<(String, &str), String> {
    if has_credential_syntax(raw) {
        return Err(
            "must not contain '@', '?', '#' or ';': credentials come from the environment".into(),
        );
    }
    let (scheme, rest) = raw.split_once("://").unwrap_or_default();
    Ok((scheme.to_ascii_lowercase(), rest))
}

/// Parses `remote.storage.url`. Returns `None` for an empty value.
fn parse_url(raw: &str) -> Result<Option<StoreAddress>, String> {
    if raw.is_empty() {
        return Ok(None);
    }
    let (scheme, rest) = split_url(raw)?;
    let mut names = rest.split('/').filter(|name| !name.is_empty());
    if names.clone().any(|name| name == "." || name == "..") {
        return Err("must not have '.' or '..' in its path".into());
    }
    let service = match scheme.as_str() {
        "s3" => CloudService::S3,
        "gs" => CloudService::Google,
        "az" => CloudService::Azure,
        "file" if rest.starts_with('/') && names.clone().next().is_some() => {
            let path = ["/"].into_iter().chain(names).collect();
            return Ok(Some(StoreAddress::Directory(path)));
        }
        "file" => {
            return Err(
                "must name a directory by its absolute path, such as file:///mnt/tiered".into(),
            );
        }
        _ => return Err(format!("must be {URL_FORMS}")),
    };
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "/._-=".contains(c);
    if !rest.chars().all(is_allowed) {
        return Err(
            "a bucket and its prefix may contain only ASCII letters, digits, '.', '_', '-' and '='"
                .into(),
        );
    }
    let bucket = names.next().filter(|_| !rest.starts_with('/'));
    Ok(Some(StoreAddress::Bucket {
        service,
        bucket: bucket.ok_or("must name a bucket")?.to_owned(),
        prefix: names.flat_map(|name| [name, "/"]).collect(),
        endpoint: None,
    }))
}

fn parse_endpoint(raw: &str) -> Result<Option<String>, String> {
    if raw.is_empty() {
        return Ok(None);
    }
    let (scheme, rest) = split_url(raw)?;
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "/._-:[]".contains(c);
    let has_host = rest.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '[');
    if !matches!(scheme.as_str(), "http" | "https") || !has_host || !rest.chars().all(is_allowed) {
        return Err("must be http://host:port or https://host:port".into());
    }
    Ok(Some(format!("{scheme}://{}", rest.trim_end_matches('/'))))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn enabled(url: &str, endpoint: &str) -> Result<String, String> {
        let settings = [(ENABLE, "true"), (URL, url), (ENDPOINT, endpoint)];
        let config = BrokerConfig::from_file_settings(settings.into_iter().collect());
        let config = config.map_err(|error| error.to_string())?;
        Ok(config.remote_store().unwrap().to_string())
    }

    #[test]
    fn a_url_is_normalized() {
        assert_eq!(
            enabled("S3://b//x/y/", "http://h:1/").unwrap(),
            "s3://b/x/y/"
        );
        assert_eq!(enabled("gs://b", "").unwrap(), "gs://b/");
        assert_eq!(enabled("az://c/p", "").unwrap(), "az://c/p/");
        assert_eq!(enabled("file:///a b/c/", "").unwrap(), "file:///a b/c/");
        assert_eq!(BrokerConfig::default().remote_store(), None);
    }

    #[test]
    fn a_wrong_url_or_endpoint_is_refused_with_the_reason() {
        for (url, endpoint, reason) in [
            ("", "", "needs remote.storage.url"),
            ("bucket", "", "must be s3://"),
            ("s3:///prefix", "", "must name a bucket"),
            ("s3://b/../x", "", "'..'"),
            ("s3://b/a b", "", "only ASCII"),
            ("file://relative", "", "absolute path"),
            ("file:///", "", "absolute path"),
            ("s3://b", "host:9000", "http://host:port"),
            ("gs://b", "http://h", "begins with s3://"),
        ] {
            let error = enabled(url, endpoint).unwrap_err();
            assert!(error.contains(reason), "{url} {endpoint}: {error}");
        }
    }

    #[test]
    fn credentials_in_a_url_are_refused_and_not_shown() {
        for (url, endpoint) in [
            ("s3://key:hunter2@b/p", ""),
            ("az://c/p?sig=hunter2", ""),
            ("s3://b", "https://key:hunter2@host"),
        ] {
            let error = enabled(url, endpoint).unwrap_err();
            assert!(
                error.contains("environment") && !error.contains("hunter2"),
                "{error}"
            );
        }
    }
}
