//! Sets up the `object_store` client for a cloud service from the environment variables. It makes no request.
//!
//! The client panics at its first request if a value is not valid in a URL or a header, so the values are checked here.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::{env, fs};

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::multipart::MultipartStore;
use object_store::{Certificate, ClientConfigKey, ClientOptions, ObjectStore, RetryConfig};

use corelog_base::checked_json;
use corelog_base::config::CloudService;

use super::container_token;
use super::redaction::describe;
use super::signer::Signer;
use super::transport::Connector;
use crate::error::OpenError;

/// A request may take any time while it makes progress, so the client's default of 30 s must not apply.
const CLIENT_TIMEOUT: &str = "30days";

const CA_BUNDLE: &str = "AWS_CA_BUNDLE";

/// Variables of Azure's own tools, and the client's names for them.
const ALIASES: [(&str, &str); 3] = [
    ("AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_ACCOUNT_NAME"),
    ("AZURE_STORAGE_KEY", "AZURE_STORAGE_ACCOUNT_KEY"),
    ("IDENTITY_ENDPOINT", "AZURE_IDENTITY_ENDPOINT"),
];

pub(super) trait Client: ObjectStore + MultipartStore {}

impl<T: ObjectStore + MultipartStore> Client for T {}

/// Google's client reads these itself if it has no key, and does not ignore an empty value.
const GOOGLE_METADATA_VARIABLES: [&str; 3] =
    ["GCE_METADATA_HOST", "GCE_METADATA_ROOT", "GCE_METADATA_IP"];

/// An empty variable counts as unset, because container files often pass on variables that have no value.
/// The exceptions are [`GOOGLE_METADATA_VARIABLES`].
pub(super) struct Environment(BTreeMap<String, String>);

/// What the value of a variable must look like.
enum Form {
    Url,
    /// The URL of a service that issues credentials. It may have a query.
    ProviderUrl,
    ProviderHost,
    ProviderPath,
    PartOfHostName,
    Line,
    Lines,
}

impl Environment {
    pub fn of_process() -> Self {
        Self::of(env::vars_os().filter_map(|(name, value)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        }))
    }

    fn of(variables: impl Iterator<Item = (String, String)>) -> Self {
        let mut set: BTreeMap<_, _> = variables
            .filter(|(name, value)| {
                !value.is_empty() || GOOGLE_METADATA_VARIABLES.contains(&name.as_str())
            })
            .collect();
        for (alias, name) in ALIASES {
            if let Some(value) = set.remove(alias) {
                set.entry(name.to_owned()).or_insert(value);
            }
        }
        Self(set)
    }

    pub fn client(
        &self,
        service: CloudService,
        bucket: &str,
        endpoint: Option<&str>,
    ) -> Result<Box<dyn Client>, OpenError> {
        // Disable the client's own retries, because `retry.rs` repeats requests.
        let retry = RetryConfig {
            max_retries: 0,
            ..RetryConfig::default()
        };
        let (client, variables) = match service {
            CloudService::S3 => {
                let builder = self
                    .s3(endpoint)?
                    .with_bucket_name(bucket)
                    .with_retry(retry);
                let token_file = self.container_token_file();
                token_file.map(container_token::check).transpose()?;
                // Build the client twice: the signer needs the credential provider, and only a built client reveals which one it has chosen.
                let client = builder.clone().build().and_then(|first| {
                    let mut provider = first.credentials().clone();
                    if let Some(path) = token_file {
                        provider = container_token::guard(provider, path);
                    }
                    let connector = Connector(Signer::S3(provider.clone()));
                    builder
                        .with_credentials(provider)
                        .with_http_connector(connector)
                        .build()
                });
                (
                    client.map(boxed),
                    "AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and the other AWS_* variables",
                )
            }
            CloudService::Google => {
                let builder = self
                    .google()?
                    .with_bucket_name(bucket)
                    .with_http_connector(Connector(Signer::Google));
                (
                    builder.with_retry(retry).build().map(boxed),
                    "the file that GOOGLE_APPLICATION_CREDENTIALS names, and the other GOOGLE_* variables",
                )
            }
            CloudService::Azure => {
                let builder = self.azure()?.with_container_name(bucket).with_retry(retry);
                let client = builder.clone().build().and_then(|first| {
                    let connector = Connector(Signer::Azure(first.credentials().clone()));
                    builder.with_http_connector(connector).build()
                });
                (
                    client.map(boxed),
                    "AZURE_STORAGE_ACCOUNT_NAME, AZURE_STORAGE_ACCOUNT_KEY and the other AZURE_* variables",
                )
            }
        };
        client
            .map_err(|error| OpenError::Client(format!("{}; check {variables}", describe(&error))))
    }

    fn s3(&self, endpoint: Option<&str>) -> Result<AmazonS3Builder, OpenError> {
        use AmazonS3ConfigKey as Name;
        if endpoint.is_some_and(|endpoint| !is_server_url(endpoint)) {
            return Err(OpenError::Endpoint);
        }
        let uses_provider = !self.0.contains_key("AWS_ACCESS_KEY_ID");
        let configs = self.configs("AWS_", |name: &Name| match name {
            Name::Endpoint | Name::S3Endpoint if endpoint.is_none() => Form::Url,
            Name::MetadataEndpoint | Name::StsEndpoint | Name::ContainerCredentialsFullUri
                if uses_provider =>
            {
                Form::ProviderUrl
            }
            Name::ContainerCredentialsRelativeUri if uses_provider => Form::ProviderPath,
            Name::Region | Name::DefaultRegion => Form::PartOfHostName,
            Name::Client(ClientConfigKey::ProxyCaCertificate) => Form::Lines,
            _ => Form::Line,
        })?;
        let server = endpoint
            .or(value_of(&configs, Name::S3Endpoint))
            .or(value_of(&configs, Name::Endpoint));
        let is_plain = server.is_some_and(is_plain);
        let mut options = ClientOptions::new().with_allow_http(is_plain);
        if is_plain && value_of(&configs, Name::AccessKeyId).is_some() {
            // With plain HTTP and a static key, the client makes no TLS connection. So it must also work on a machine without CA certificates.
            options = options.with_config(ClientConfigKey::NoSystemCertificates, "true");
        } else {
            for certificate in self.ca_bundle()? {
                options = options.with_root_certificate(certificate);
            }
        }
        let mut builder = AmazonS3Builder::new().with_client_options(options);
        for (name, value) in configs {
            builder = builder.with_config(name, value);
        }
        if let Some(endpoint) = endpoint {
            builder = builder
                .with_config(Name::S3Endpoint, endpoint)
                .with_virtual_hosted_style_request(false)
                .with_allow_http(is_plain);
        }
        // Leave the payload unsigned, because some servers do not verify its hash in the signature.
        // The signature covers the upload's checksum instead.
        Ok(builder
            .with_unsigned_payload(true)
            .with_disable_bulk_delete(true)
            .with_config(Name::Client(ClientConfigKey::Timeout), CLIENT_TIMEOUT))
    }

    fn container_token_file(&self) -> Option<&str> {
        let path = self.0.get(container_token::VARIABLE)?;
        (!self.0.contains_key("AWS_ACCESS_KEY_ID")).then_some(path)
    }

    fn google(&self) -> Result<GoogleCloudStorageBuilder, OpenError> {
        use GoogleConfigKey as Name;
        let configs = self.configs("GOOGLE_", |name: &Name| match name {
            Name::BaseUrl => Form::Url,
            Name::ServiceAccountKey | Name::Client(ClientConfigKey::ProxyCaCertificate) => {
                Form::Lines
            }
            _ => Form::Line,
        })?;
        let has_credentials = configs.iter().any(|(name, _)| {
            matches!(
                name,
                Name::ServiceAccount
                    | Name::ServiceAccountKey
                    | Name::ApplicationCredentials
                    | Name::BearerToken
            )
        });
        if !has_credentials {
            for variable in GOOGLE_METADATA_VARIABLES {
                self.check(variable, Form::ProviderHost)?;
            }
        }
        let key_file =
            value_of(&configs, Name::ServiceAccount).and_then(|path| fs::read_to_string(path).ok());
        let key = value_of(&configs, Name::ServiceAccountKey).or(key_file.as_deref());
        if let Some(key) = key.and_then(|key| checked_json::object(key.as_bytes()).ok())
            && let Some(url) = key.get("gcs_base_url").and_then(|url| url.as_str())
        {
            let unusable = |reason| {
                OpenError::Client(format!(
                    "gcs_base_url in the key of the service account {reason}"
                ))
            };
            Form::Url.check(url).map_err(unusable)?;
        }
        let mut builder = GoogleCloudStorageBuilder::new();
        for (name, value) in configs {
            builder = builder.with_config(name, value);
        }
        // Not every compatible store has the batch endpoint, which the client would use even for one object.
        Ok(builder
            .with_disable_bulk_delete(true)
            .with_config(Name::Client(ClientConfigKey::Timeout), CLIENT_TIMEOUT))
    }

    fn azure(&self) -> Result<MicrosoftAzureBuilder, OpenError> {
        use AzureConfigKey as Name;
        let uses_provider = !self.0.contains_key("AZURE_STORAGE_ACCOUNT_KEY");
        let configs = self.configs("AZURE_", |name: &Name| match name {
            Name::Endpoint => Form::Url,
            Name::MsiEndpoint | Name::AuthorityHost | Name::FabricTokenServiceUrl
                if uses_provider =>
            {
                Form::ProviderUrl
            }
            Name::AccountName | Name::AuthorityId => Form::PartOfHostName,
            Name::Client(ClientConfigKey::ProxyCaCertificate) => Form::Lines,
            _ => Form::Line,
        })?;
        self.check("IDENTITY_HEADER", Form::Line)?;
        self.check("AZURITE_BLOB_STORAGE_URL", Form::Url)?;
        let is_plain = value_of(&configs, Name::Endpoint).is_some_and(is_plain);
        let mut builder = MicrosoftAzureBuilder::new().with_allow_http(is_plain);
        for (name, value) in configs {
            builder = builder.with_config(name, value);
        }
        Ok(builder.with_config(Name::Client(ClientConfigKey::Timeout), CLIENT_TIMEOUT))
    }

    /// The variables with `prefix` that the client knows, and their checked values.
    fn configs<Name: FromStr>(
        &self,
        prefix: &str,
        form_of: impl Fn(&Name) -> Form,
    ) -> Result<Vec<(Name, &str)>, OpenError> {
        let mut configs = Vec::new();
        for (variable, value) in self.0.iter().filter(|(name, _)| name.starts_with(prefix)) {
            if let Ok(name) = variable.to_ascii_lowercase().parse::<Name>() {
                let value = form_of(&name).check(value);
                configs.push((name, value.map_err(|reason| invalid(variable, reason))?));
            }
        }
        Ok(configs)
    }

    /// Validates a variable that `object_store` reads directly from the environment.
    fn check(&self, variable: &str, form: Form) -> Result<(), OpenError> {
        let checked = self.0.get(variable).map(|value| form.check(value));
        checked
            .transpose()
            .map(drop)
            .map_err(|reason| invalid(variable, reason))
    }

    /// The CA certificates in the file that `AWS_CA_BUNDLE` names. The client trusts them as well as those of the system.
    fn ca_bundle(&self) -> Result<Vec<Certificate>, OpenError> {
        let Some(path) = self.0.get(CA_BUNDLE) else {
            return Ok(Vec::new());
        };
        let unusable = |reason: String| invalid(CA_BUNDLE, &format!("names {path}: {reason}"));
        let pem = fs::read(path).map_err(|error| unusable(error.to_string()))?;
        Certificate::from_pem_bundle(&pem)
            .ok()
            .filter(|certificates| !certificates.is_empty())
            .ok_or_else(|| unusable("the file has no valid PEM certificate".into()))
    }
}

impl Form {
    /// The value to use, or what is wrong with it.
    fn check(self, value: &str) -> Result<&str, &'static str> {
        let is_of_host_name = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        match self {
            Self::Lines => Ok(value),
            _ if value.contains(char::is_control) => {
                Err("contains a line break or another control character")
            }
            Self::Url if is_server_url(value) => Ok(value.trim_end_matches('/')),
            Self::Url => Err("must be http://host:port or https://host:port"),
            Self::ProviderUrl if is_provider_url(value) => Ok(value),
            Self::ProviderUrl => Err("must be a URL that starts with http:// or https://"),
            Self::ProviderHost if is_server_url(&format!("http://{value}")) => Ok(value),
            Self::ProviderHost => Err("must be a host name or an address, with or without a port"),
            Self::ProviderPath
                if value.starts_with('/') && is_provider_url(&format!("http://host{value}")) =>
            {
                Ok(value)
            }
            Self::ProviderPath => Err("must be the path of a URL, with its first '/'"),
            Self::PartOfHostName if !value.chars().all(is_of_host_name) => {
                Err("may contain only ASCII letters, digits, '.', '_' and '-'")
            }
            Self::PartOfHostName | Self::Line => Ok(value),
        }
    }
}

fn is_server_url(url: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "/._-:[]".contains(c);
    let rest = url.strip_prefix("http://").or(url.strip_prefix("https://"));
    rest.is_some_and(|rest| !rest.starts_with('/') && rest.chars().all(is_allowed))
        && url::Url::parse(url).is_ok()
}

fn is_provider_url(url: &str) -> bool {
    let path_start = url.match_indices('/').nth(2).map(|(at, _)| at);
    let (server, path) = url.split_at(path_start.unwrap_or(url.len()));
    is_server_url(server)
        && path
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "/._-:~%?&=+,@".contains(c))
}

fn is_plain(url: &str) -> bool {
    url.starts_with("http://")
}

fn value_of<'a, Name: PartialEq>(configs: &[(Name, &'a str)], wanted: Name) -> Option<&'a str> {
    let found = configs.iter().find(|(name, _)| *name == wanted);
    found.map(|(_, value)| *value)
}

fn invalid(variable: &str, reason: &str) -> OpenError {
    OpenError::Variable {
        name: variable.to_owned(),
        reason: reason.to_owned(),
    }
}

fn boxed(client: impl Client) -> Box<dyn Client> {
    Box::new(client)
}

#[cfg(test)]
mod tests {
    use super::*;
    use CloudService::{Azure, Google, S3};

    fn environment(variables: &[(&str, &str)]) -> Environment {
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        Environment::of(variables.iter().map(owned))
    }

    fn refusal(service: CloudService, variables: &[(&str, &str)]) -> String {
        let client = environment(variables).client(service, "bucket", None);
        client.unwrap_err().to_string()
    }

    #[test]
    fn a_value_that_would_fail_the_first_request_is_refused_and_not_shown() {
        for (service, name, value) in [
            (S3, "AWS_REGION", "us-east-1 "),
            (S3, "AWS_DEFAULT_REGION", "\"us-east-1\""),
            (S3, "AWS_ENDPOINT_URL", "localhost:9000"),
            (S3, "AWS_ENDPOINT_URL_S3", "http://key:hunter2@localhost"),
            (S3, "AWS_ENDPOINT", "http://localhost:99999"),
            (S3, "AWS_TOKEN", "hunter2\n"),
            (S3, "AWS_METADATA_ENDPOINT", "no url"),
            (S3, "AWS_ENDPOINT_URL_STS", "localhost:1"),
            (
                S3,
                "AWS_CONTAINER_CREDENTIALS_FULL_URI",
                "http://localhost/a b",
            ),
            (S3, "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "/a b"),
            (Azure, "AZURE_IDENTITY_ENDPOINT", "no url"),
            (Azure, "AZURE_AUTHORITY_HOST", "no url"),
            (Azure, "AZURE_TENANT_ID", "my tenant"),
            (Azure, "IDENTITY_HEADER", "hunter2\n"),
            (Azure, "AZURITE_BLOB_STORAGE_URL", "localhost:10000"),
            (Google, "GCE_METADATA_HOST", "no host"),
            (Azure, "AZURE_STORAGE_ENDPOINT", "localhost:10000"),
            (Azure, "AZURE_STORAGE_ACCOUNT_NAME", "my account"),
            (Google, "GOOGLE_BASE_URL", "localhost:4443"),
            (Google, "GOOGLE_BEARER_TOKEN", "hunter2\n"),
        ] {
            let error = refusal(service, &[(name, value)]);
            assert!(error.contains(&format!("variable {name} ")), "{error}");
            assert!(!error.contains(value.trim()), "{error}");
        }
        let overridden = environment(&[
            ("AWS_ENDPOINT_URL", "no url"),
            ("AWS_ACCESS_KEY_ID", "a"),
            ("AWS_METADATA_ENDPOINT", "no url"),
        ]);
        assert!(overridden.s3(Some("http://127.0.0.1:1")).is_ok());
        let bad_port = environment(&[]).s3(Some("http://127.0.0.1:99999"));
        assert!(matches!(bad_port, Err(OpenError::Endpoint)));
    }

    #[test]
    fn a_file_that_would_fail_the_first_request_is_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (service, name, content, expected) in [
            (S3, container_token::VARIABLE, "hunter2\n", "line break"),
            (
                Google,
                "GOOGLE_SERVICE_ACCOUNT",
                r#"{"gcs_base_url": "no url"}"#,
                "gcs_base_url",
            ),
        ] {
            fs::write(&file, content).unwrap();
            let error = refusal(service, &[(name, file.path().to_str().unwrap())]);
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn a_line_break_that_reaches_the_token_file_later_only_fails_the_requests() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", server.local_addr().unwrap());
        let variables = [
            (container_token::VARIABLE, file.path().to_str().unwrap()),
            ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &url),
        ];
        let client = environment(&variables).client(S3, "bucket", Some(&url));
        let client = client.unwrap();
        fs::write(&file, "hunter2\n").unwrap();
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().build().unwrap();
        let listed = runtime.block_on(client.list_with_delimiter(None));
        let error = describe(&listed.unwrap_err());
        assert!(
            error.contains("line break") && !error.contains("hunter2"),
            "{error}"
        );
    }

    #[test]
    fn the_url_of_a_credential_provider_may_have_a_path_and_a_query() {
        for url in [
            "http://[::1]/v1/credentials?id=a%2Fb",
            "https://localhost/",
            "http://localhost:1",
        ] {
            assert_eq!(Form::ProviderUrl.check(url), Ok(url));
        }
    }

    #[test]
    fn empty_variables_and_those_of_another_service_are_ignored() {
        let variables = [
            ("AWS_SESSION_TOKEN", ""),
            ("AWS_ENDPOINT_URL", ""),
            ("AZURE_STORAGE_TOKEN", "\n"),
        ];
        let builder = environment(&variables).s3(None).unwrap();
        for name in [AmazonS3ConfigKey::Token, AmazonS3ConfigKey::Endpoint] {
            assert_eq!(builder.get_config_value(&name), None);
        }
    }

    #[test]
    fn an_empty_metadata_host_is_refused_if_the_client_would_use_it() {
        for name in GOOGLE_METADATA_VARIABLES {
            assert!(refusal(Google, &[(name, "")]).contains(name));
            let with_token = environment(&[(name, ""), ("GOOGLE_BEARER_TOKEN", "a")]);
            assert!(with_token.google().is_ok());
        }
    }

    #[test]
    fn only_a_plain_endpoint_allows_plain_http() {
        for (url, allowed) in [
            ("http://localhost/", "true"),
            ("https://localhost", "false"),
        ] {
            let variables = [("AWS_ENDPOINT_URL", url), ("AZURE_STORAGE_ENDPOINT", url)];
            let (environment, name) = (environment(&variables), ClientConfigKey::AllowHttp);
            let (s3, azure) = (environment.s3(None).unwrap(), environment.azure().unwrap());
            let of_s3 = s3.get_config_value(&AmazonS3ConfigKey::Client(name));
            let of_azure = azure.get_config_value(&AzureConfigKey::Client(name));
            assert_eq!([of_s3.as_deref(), of_azure.as_deref()], [Some(allowed); 2]);
        }
    }

    #[test]
    fn the_variables_of_azures_own_tools_are_accepted() {
        let variables = [
            ("AZURE_STORAGE_ACCOUNT", "a"),
            ("AZURE_STORAGE_KEY", "a2V5"),
        ];
        let builder = environment(&variables).azure().unwrap();
        let values = [AzureConfigKey::AccountName, AzureConfigKey::AccessKey]
            .map(|name| builder.get_config_value(&name).unwrap());
        assert_eq!(values, ["a", "a2V5"]);
    }

    #[test]
    fn a_google_credential_file_for_an_external_account_is_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, r#"{"type": "external_account"}"#).unwrap();
        let variables = [
            (
                "GOOGLE_APPLICATION_CREDENTIALS",
                file.path().to_str().unwrap(),
            ),
            ("GOOGLE_BASE_URL", "http://127.0.0.1:1"),
        ];
        let error = refusal(Google, &variables);
        assert!(error.contains("external_account"), "{error}");
    }

    #[test]
    fn unusable_credentials_or_certificates_name_their_variable_and_no_secret() {
        assert!(refusal(Azure, &[]).contains("AZURE_STORAGE_ACCOUNT_NAME"));
        let file = tempfile::NamedTempFile::new().unwrap();
        // A key file that was encoded twice.
        fs::write(&file, r#""{\"private_key\": \"hunter2\"}""#).unwrap();
        for path in [file.path().to_str().unwrap(), "/missing"] {
            for (service, name) in [(Google, "GOOGLE_APPLICATION_CREDENTIALS"), (S3, CA_BUNDLE)] {
                let error = refusal(service, &[(name, path)]);
                assert!(
                    error.contains(name) && !error.contains("hunter2"),
                    "{error}"
                );
            }
        }
    }
}
