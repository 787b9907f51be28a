//! Resolves `${PROVIDER:PATH:KEY}` and `${PROVIDER:KEY}` with Kafka's three built-in config providers (KIP-421).
//!
//! Only static configs and client properties files pass through here. A value in a request never does, so no client can make a broker
//! read a file or a variable.

use std::collections::BTreeMap;
use std::path::{Component, Path};

use super::check::parse_list;
use super::java_pattern::JavaPattern;
use super::load::read_text;
use super::properties::parse_properties;

const PROVIDERS: &str = "config.providers";
const PACKAGE: &str = "org.apache.kafka.common.config.provider.";

/// The providers that `config.providers` names.
pub struct ConfigProviders(BTreeMap<String, Provider>);

struct Provider {
    class: String,
    allowed_paths: Option<String>,
    allowed_variables: Option<String>,
}

impl ConfigProviders {
    /// Collects the providers that `configs` declares. A provider's class is not checked until a value refers to the provider, because
    /// generated config files declare providers that they never use.
    pub fn declared_in(configs: &BTreeMap<String, String>) -> Self {
        let names = configs.get(PROVIDERS).map_or("", String::as_str);
        let providers = parse_list(names).map(|name| {
            let get = |suffix| {
                configs
                    .get(&format!("{PROVIDERS}.{name}.{suffix}"))
                    .cloned()
            };
            let provider = Provider {
                class: get("class").unwrap_or_default(),
                allowed_paths: get("param.allowed.paths").filter(|paths| !paths.is_empty()),
                allowed_variables: get("param.allowlist.pattern"),
            };
            (name.to_owned(), provider)
        });
        Self(providers.collect())
    }

    pub(super) fn is_declaration(name: &str) -> bool {
        name.strip_prefix(PROVIDERS)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    }

    /// Replaces the `${...}` placeholders in `value`. One that names no declared provider stays as text. A missing key is an error: Kafka would
    /// leave the placeholder in place, but its text could then become a password. An error quotes only the placeholder, never the whole value.
    pub fn resolve(&self, value: &str) -> Result<String, String> {
        let (mut resolved, mut rest) = (String::new(), value);
        while let Some((before, opened)) = rest.split_once("${")
            && let Some((placeholder, after)) = opened.split_once('}')
        {
            resolved.push_str(before);
            if let Some((name, reference)) = placeholder.split_once(':')
                && let Some(provider) = self.0.get(name)
            {
                let found = provider.look_up(name, reference);
                resolved += &found
                    .map_err(|reason| format!("cannot resolve ${{{placeholder}}}: {reason}"))?;
                rest = after;
            } else {
                resolved.push_str("${");
                rest = opened;
            }
        }
        Ok((resolved + rest).trim().to_owned())
    }
}

impl Provider {
    fn look_up(&self, name: &str, reference: &str) -> Result<String, String> {
        let (path, key) = reference.split_once(':').unwrap_or(("", reference));
        match (self.class.strip_prefix(PACKAGE), path) {
            (Some("EnvVarConfigProvider"), "") => self.variable(key),
            (Some("EnvVarConfigProvider"), _) => Err(format!("expected ${{{name}:VARIABLE}}")),
            (Some("FileConfigProvider" | "DirectoryConfigProvider"), "") => {
                Err(format!("expected ${{{name}:PATH:KEY}}"))
            }
            (Some("DirectoryConfigProvider"), _) => self.read(&Path::new(path).join(key)),
            (Some("FileConfigProvider"), _) => {
                let entries = parse_properties(&self.read(Path::new(path))?);
                let entries = entries
                    .map_err(|error| format!("line {} of the file is invalid", error.line))?;
                let value = BTreeMap::from_iter(entries).remove(key);
                value.ok_or_else(|| "the file has no such key".into())
            }
            _ => Err(format!(
                "Java classes cannot be loaded, so {PROVIDERS}.{name}.class must be {PACKAGE}FileConfigProvider, \
                 DirectoryConfigProvider or EnvVarConfigProvider"
            )),
        }
    }

    fn variable(&self, name: &str) -> Result<String, String> {
        if let Some(pattern) = &self.allowed_variables {
            let allowed = JavaPattern::compile(pattern);
            let allowed = allowed.map_err(|error| format!("param.allowlist.pattern: {error}"))?;
            if allowed.matches(name) != Ok(true) {
                return Err("the variable does not match param.allowlist.pattern".into());
            }
        }
        std::env::var(name).map_err(|_| "the variable is not set, or is not UTF-8".into())
    }

    fn read(&self, path: &Path) -> Result<String, String> {
        let is_allowed = |allowed: &str| {
            parse_list(allowed).any(|root| path.starts_with(root))
                && path.components().all(|part| part != Component::ParentDir)
        };
        if !self.allowed_paths.as_deref().is_none_or(is_allowed) {
            return Err("the file is outside param.allowed.paths".into());
        }
        read_text(path).map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Resolves `value` after replacing `@` with a temporary directory that has the files `secrets` and `password`.
    fn resolve(value: &str) -> Result<String, String> {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(
            folder.path().join("secrets"),
            "a=old\na=hunter2\nb=${env:PATH}",
        )
        .unwrap();
        std::fs::write(folder.path().join("password"), "hunter2\n").unwrap();
        let root = folder.path().to_str().unwrap();
        let declared = format!(
            "config.providers=file, dir,env,vault
             config.providers.file.class={PACKAGE}FileConfigProvider
             config.providers.dir.class={PACKAGE}DirectoryConfigProvider
             config.providers.dir.param.allowed.paths={root}
             config.providers.env.class={PACKAGE}EnvVarConfigProvider
             config.providers.env.param.allowlist.pattern=PATH|UNSET_.*
             config.providers.vault.class=com.example.Vault"
        );
        let configs = BTreeMap::from_iter(parse_properties(&declared).unwrap());
        ConfigProviders::declared_in(&configs).resolve(&value.replace('@', root))
    }

    #[test]
    fn only_placeholders_of_declared_providers_are_replaced_and_only_once() {
        for (value, expected) in [
            (
                "x=${file:@/secrets:a} ${ ${dir:@:password}",
                "x=hunter2 ${ hunter2",
            ),
            ("${file:@/secrets:b}", "${env:PATH}"),
            ("${name} ${other:a} ${env:", "${name} ${other:a} ${env:"),
        ] {
            assert_eq!(resolve(value).unwrap(), expected);
        }
        assert_eq!(resolve("${env:PATH}").ok(), std::env::var("PATH").ok());
    }

    #[test]
    fn a_placeholder_without_a_value_is_refused_with_its_cause() {
        for (placeholder, cause) in [
            ("${file:@/secrets:c}", "no such key"),
            ("${file:@/missing:a}", "No such file"),
            ("${file:a}", "PATH:KEY"),
            ("${dir:@:../password}", "allowed.paths"),
            ("${dir:@-other:password}", "allowed.paths"),
            ("${env:UNSET_IN_THIS_TEST}", "not set"),
            ("${env:PATHS}", "allowlist.pattern"),
            ("${vault:a:b}", "config.providers.vault.class must be"),
        ] {
            let error = resolve(&format!("hunter2{placeholder}")).unwrap_err();
            assert!(
                error.contains(cause) && !error.contains("hunter2"),
                "{error}"
            );
        }
    }
}
