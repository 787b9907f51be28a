//! What `reqsign` needs from this process: its variables, its files and its hashes.

use std::collections::HashMap;
use std::{env, fs};

use aws_lc_rs::{digest, hmac};
use futures_lite::future::block_on;
use reqsign_aws_v4::Credential;
use reqsign_core::crypto::CryptoProvider;
use reqsign_core::{Context, FileRead, ProvideCredential, StaticEnv};

/// The most characters of an error that are shown, because it may quote a response.
const MESSAGE_CHARS_MAX: usize = 400;

pub(super) struct Environment {
    variables: HashMap<String, String>,
    /// Sends no request, and runs no command.
    pub context: Context,
}

impl Environment {
    pub fn of_process() -> Self {
        let variables = env::vars_os()
            .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
            .filter(|(name, _)| name.starts_with("AWS_"));
        let home = env::home_dir().map(|path| ("HOME".to_owned(), path.display().to_string()));
        Self::new(variables.chain(home))
    }

    /// An empty value counts as unset.
    pub fn new(variables: impl Iterator<Item = (String, String)>) -> Self {
        let variables: HashMap<_, _> = variables
            .map(|(name, value)| (name, value.trim().to_owned()))
            .filter(|(_, value)| !value.is_empty())
            .collect();
        let context = Context::new().with_file_read(Process).with_crypto(Process);
        let context = context.with_env(StaticEnv {
            home_dir: variables.get("HOME").map(Into::into),
            envs: variables.clone(),
        });
        Self { variables, context }
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.variables.get(name).map(String::as_str)
    }

    pub fn is_true(&self, name: &str) -> bool {
        self.get(name)
            .is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }
}

/// Asks one of the library's providers. All our adapters block, so this needs no runtime.
pub(super) fn provide(
    provider: impl ProvideCredential<Credential = Credential>,
    context: &Context,
) -> Result<Credential, String> {
    let found = block_on(provider.provide_credential(context)).map_err(describe)?;
    found.ok_or_else(|| "it is turned off".to_owned())
}

pub(super) fn describe(error: reqsign_core::Error) -> String {
    let text = match std::error::Error::source(&error) {
        Some(cause) if cause.to_string() != error.to_string() => format!("{error}: {cause}"),
        _ => error.to_string(),
    };
    // STS's message about a wrong signature quotes the request, with its session token.
    let code = text
        .split(':')
        .next()
        .filter(|code| code.contains("Signature"));
    let printable = code
        .unwrap_or(&text)
        .chars()
        .filter(|character| !character.is_control());
    printable.take(MESSAGE_CHARS_MAX).collect()
}

#[derive(Debug)]
struct Process;

impl FileRead for Process {
    async fn file_read(&self, path: &str) -> reqsign_core::Result<Vec<u8>> {
        fs::read(path).map_err(|error| reqsign_core::Error::unexpected(format!("{path}: {error}")))
    }
}

impl CryptoProvider for Process {
    fn sha1(&self, input: &[u8]) -> reqsign_core::Result<[u8; 20]> {
        array(digest::digest(&digest::SHA1_FOR_LEGACY_USE_ONLY, input))
    }

    fn sha256(&self, input: &[u8]) -> reqsign_core::Result<[u8; 32]> {
        array(digest::digest(&digest::SHA256, input))
    }

    fn hmac_sha1(&self, key: &[u8], input: &[u8]) -> reqsign_core::Result<[u8; 20]> {
        array(hmac::sign(
            &hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, key),
            input,
        ))
    }

    fn hmac_sha256(&self, key: &[u8], input: &[u8]) -> reqsign_core::Result<[u8; 32]> {
        array(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), input))
    }
}

fn array<const N: usize>(hash: impl AsRef<[u8]>) -> reqsign_core::Result<[u8; N]> {
    Ok(hash
        .as_ref()
        .try_into()
        .expect("the algorithm has this length"))
}
