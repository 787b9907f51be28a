//! Chooses the source of the credentials, in the order of AWS's library for Kafka's Java client.
//!
//! The first source that is configured decides. If it fails, no later one is tried, because that
//! would log in as another principal. `reqsign` has each source, but its own chain continues after
//! a failure, and ignores `AWS_ENDPOINT_URL_STS` for a profile's role.

use std::collections::BTreeMap;

use reqsign_aws_v4::{Credential, Profile, SSOCredentialProvider};

use corelog_sasl::jaas::LoginModule;

use super::credentials::keys_named;
use super::environment::Environment;
use super::http::Http;
use super::sts::{Role, Sts};
use super::{machine_roles, process, profiles, region};

const OPTIONS: [&str; 13] = [
    "awsAddDefaultProviders",
    "awsDebugCreds",
    "awsMaxBackOffTimeMs",
    "awsMaxRetries",
    "awsProfileName",
    "awsRoleAccessKeyId",
    "awsRoleArn",
    "awsRoleExternalId",
    "awsRoleSecretAccessKey",
    "awsRoleSessionName",
    "awsRoleSessionToken",
    "awsShouldUseFips",
    "awsStsRegion",
];
const KEY_OPTIONS: [&str; 3] = [
    "awsRoleAccessKeyId",
    "awsRoleSecretAccessKey",
    "awsRoleSessionToken",
];
const KEY_VARIABLES: [&str; 3] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SESSION_TOKEN",
];
const KEYS_OF_PROFILE: [&str; 3] = [
    "aws_access_key_id",
    "aws_secret_access_key",
    "aws_session_token",
];
/// As in AWS's library, so that one file gives one principal with both clients.
const OPTION_SESSION_NAME_DEFAULT: &str = "aws-msk-iam-auth";
/// The longest chain of `source_profile`. A longer one is an error, and is usually a cycle.
const SOURCE_PROFILES_MAX: usize = 8;

pub(super) struct Sources {
    pub environment: Environment,
    /// The options of `sasl.jaas.config` that are not empty.
    options: BTreeMap<String, String>,
    /// Keeps the tokens that it has refreshed.
    single_sign_on: SSOCredentialProvider,
}

impl Sources {
    pub fn new(module: Option<&LoginModule>, environment: Environment) -> Result<Self, String> {
        let mut options = BTreeMap::new();
        for (name, value) in module.iter().flat_map(|module| module.options()) {
            if name.to_ascii_lowercase().starts_with("aws") && !OPTIONS.contains(&name) {
                let known = OPTIONS.join(", ");
                return Err(format!("the option {name} is not one of {known}"));
            }
            if !value.is_empty() {
                options.insert(name.to_owned(), value.to_owned());
            }
        }
        let sources = Self {
            environment,
            options,
            single_sign_on: SSOCredentialProvider::new(),
        };
        sources
            .option("awsStsRegion")
            .map_or(Ok(()), region::check)?;
        keys_named(KEY_OPTIONS, |name| sources.option(name))?;
        Ok(sources)
    }

    pub fn profile_name(&self) -> Option<&str> {
        self.option("awsProfileName")
            .or(self.environment.get("AWS_PROFILE"))
    }

    /// `region` is the broker's.
    pub fn load(&self, region: &str) -> Result<Credential, String> {
        let sts = Sts::new(
            &self.environment,
            self.option("awsStsRegion").unwrap_or(region),
            self.option("awsShouldUseFips") == Some("true"),
        );
        if let Some(name) = self.option("awsProfileName") {
            return self.of_named_profile(name, &sts);
        }
        let Some(arn) = self.option("awsRoleArn") else {
            return self.of_machine(&sts);
        };
        let session_name = self.option("awsRoleSessionName");
        let role = Role {
            arn,
            session_name: session_name.or(Some(OPTION_SESSION_NAME_DEFAULT)),
            external_id: self.option("awsRoleExternalId"),
            duration_seconds: None,
        };
        let keys = keys_named(KEY_OPTIONS, |name| self.option(name))?;
        sts.assume(&role, &keys.map_or_else(|| self.of_machine(&sts), Ok)?)
    }

    fn option(&self, name: &str) -> Option<&str> {
        self.options.get(name).map(String::as_str)
    }

    fn of_variables(&self) -> Result<Option<Credential>, String> {
        keys_named(KEY_VARIABLES, |name| self.environment.get(name))
    }

    fn of_machine(&self, sts: &Sts<'_>) -> Result<Credential, String> {
        let environment = &self.environment;
        if let Some(credentials) = self.of_variables()? {
            return Ok(credentials);
        }
        if let Some(path) = environment.get("AWS_WEB_IDENTITY_TOKEN_FILE") {
            let arn = environment.get("AWS_ROLE_ARN");
            let role = Role {
                arn: arn.ok_or("AWS_WEB_IDENTITY_TOKEN_FILE needs AWS_ROLE_ARN")?,
                session_name: environment.get("AWS_ROLE_SESSION_NAME"),
                ..Role::default()
            };
            return sts.assume_with_web_identity(&role, path);
        }
        let name = self.profile_name();
        if (name.is_some() || profiles::read(environment, "default")?.is_some())
            && let Some(found) = self.of_profile(name.unwrap_or("default"), sts, 0)?
        {
            return Ok(found);
        }
        if let Some(credentials) = machine_roles::of_container(environment)? {
            return Ok(credentials);
        }
        machine_roles::of_instance(environment).map_err(|reason| {
            format!(
                "found no AWS_ACCESS_KEY_ID, web identity, profile, container role or instance role \
                 ({reason}); set one up, or name a profile with awsProfileName in sasl.jaas.config"
            )
        })
    }

    fn of_named_profile(&self, name: &str, sts: &Sts<'_>) -> Result<Credential, String> {
        self.of_profile(name, sts, 0)?
            .ok_or_else(|| format!("the profile '{name}' has no credentials"))
    }

    /// `None` if the profile has only other settings, such as a region.
    fn of_profile(
        &self,
        name: &str,
        sts: &Sts<'_>,
        depth: usize,
    ) -> Result<Option<Credential>, String> {
        let profile = profiles::read(&self.environment, name)?.ok_or_else(|| {
            format!("there is no profile '{name}' in AWS's config or credentials file")
        })?;
        let get = |key: &str| setting(&profile, key);
        let failed = |reason: &str| format!("the profile '{name}': {reason}");
        let keys = keys_named(KEYS_OF_PROFILE, get).map_err(|reason| failed(&reason))?;
        // The keys of a source profile come before its role, so a profile can be its own source.
        let Some(arn) = get("role_arn").filter(|_| depth == 0 || keys.is_none()) else {
            return match keys {
                Some(keys) => Ok(Some(keys)),
                None => self
                    .without_keys(&profile)
                    .map_err(|reason| failed(&reason)),
            };
        };
        let role = Role {
            arn,
            session_name: get("role_session_name"),
            external_id: get("external_id"),
            duration_seconds: (get("duration_seconds").map(str::parse).transpose())
                .map_err(|_| failed("duration_seconds is no number"))?,
        };
        if let Some(path) = get("web_identity_token_file") {
            return sts.assume_with_web_identity(&role, path).map(Some);
        }
        if get("mfa_serial").is_some() {
            return Err(failed(&needs_aws_cli("mfa_serial")));
        }
        let caller = match (get("source_profile"), get("credential_source")) {
            (Some(_), None) if depth == SOURCE_PROFILES_MAX => {
                return Err(failed("its source profiles form a cycle"));
            }
            (Some(source), None) => self.of_profile(source, sts, depth + 1)?,
            (None, Some("Environment")) => self.of_variables()?,
            (None, Some("EcsContainer")) => machine_roles::of_container(&self.environment)?,
            (None, Some("Ec2InstanceMetadata")) => machine_roles::of_instance(&self.environment)
                .map(Some)
                .map_err(|reason| failed(&format!("no instance role ({reason})")))?,
            _ => {
                return Err(failed(
                    "role_arn needs either source_profile or credential_source, which is \
                     Environment, EcsContainer or Ec2InstanceMetadata",
                ));
            }
        };
        let caller = caller.ok_or_else(|| failed("its source has no credentials"))?;
        sts.assume(&role, &caller).map(Some)
    }

    fn without_keys(&self, profile: &Profile) -> Result<Option<Credential>, String> {
        let get = |key| setting(profile, key);
        if let Some(command) = get("credential_process") {
            let output = process::run(command, &self.environment).map(Some);
            return output.map_err(|reason| format!("credential_process: {reason}"));
        }
        if get("sso_session").or(get("sso_start_url")).is_some() {
            let provider = self.single_sign_on.clone().with_profile(profile.name());
            return Http::of_services(&self.environment)?
                .ask(provider, &self.environment)
                .map(Some);
        }
        get("login_session").map_or(Ok(None), |_| Err(needs_aws_cli("login_session")))
    }
}

/// An empty value counts as unset.
fn setting<'a>(profile: &'a Profile, key: &str) -> Option<&'a str> {
    profile.get(key).filter(|value| !value.is_empty())
}

fn needs_aws_cli(key: &str) -> String {
    format!(
        "{key} is not supported; use another profile with \
         credential_process = aws configure export-credentials --profile THIS_PROFILE"
    )
}
