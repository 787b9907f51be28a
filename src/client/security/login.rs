//! The SASL credentials in a client's properties.

use std::env;

use corelog_base::model::{Secret, TlsSettings};
use corelog_io::tls::client_config;
use corelog_sasl::jaas::{self, LoginModule};
use corelog_sasl::{ClientLogin, Mechanism};

use super::aws::{self, IamLogin};
use super::error::{NO_KERBEROS, SecurityConfigError, SecurityFailure};
use super::http::HttpUrl;
use super::properties::{Properties, alternative_to, pem_trust_store};
use super::token::{TokenEndpoint, TokenSource};

pub(super) const TOKEN_URL: &str = "sasl.oauthbearer.token.endpoint.url";

/// A variable and no property, because librdkafka rejects a file with a property that it lacks.
const ALLOW_HTTP_VARIABLE: &str = "CORELOG_ALLOW_HTTP_TOKEN_ENDPOINT";

const CLIENT_HANDLER: &str = "sasl.client.callback.handler.class";
const LOGIN_HANDLER: &str = "sasl.login.callback.handler.class";
const IAM_TOKEN_HANDLER: &str = ".IAMOAuthBearerLoginCallbackHandler";

/// The properties that name a Java class, each with the name suffixes of the Kafka classes that this client emulates. Other classes are rejected.
const BUILT_IN_CLASSES: [(&str, &[&str]); 3] = [
    (
        CLIENT_HANDLER,
        &[".IAMClientCallbackHandler", IAM_TOKEN_HANDLER],
    ),
    (
        LOGIN_HANDLER,
        &[".OAuthBearerLoginCallbackHandler", IAM_TOKEN_HANDLER],
    ),
    (
        "sasl.oauthbearer.jwt.retriever.class",
        &[
            ".ClientCredentialsJwtRetriever",
            ".DefaultJwtRetriever",
            ".FileJwtRetriever",
        ],
    ),
];

pub(crate) enum Login {
    Password {
        mechanism: Mechanism,
        user: String,
        password: Secret,
    },
    Token(TokenSource),
    /// Amazon MSK's own mechanism.
    Iam(IamLogin),
    /// The same login as an OAUTHBEARER token.
    IamToken(IamLogin),
}

/// A login that waits for the broker's next message.
pub(crate) enum Exchange {
    Standard(ClientLogin),
    Iam,
}

impl Exchange {
    /// Returns the next message to send, or `None` if the client is logged in.
    pub(crate) fn step(&mut self, response: &[u8]) -> Result<Option<Vec<u8>>, String> {
        match self {
            Self::Standard(login) => login.step(response).map_err(|error| error.to_string()),
            Self::Iam => aws::check_response(response).map(|()| None),
        }
    }
}

/// A setting is either a property or an option in `sasl.jaas.config`. The property takes precedence.
struct Sources<'a> {
    properties: &'a Properties<'a>,
    module: Option<LoginModule>,
}

impl Sources<'_> {
    fn get(&self, properties: &[&str], option: &str) -> Option<&str> {
        let property = properties.iter().find_map(|name| self.properties.get(name));
        property.or_else(|| self.module.as_ref()?.option(option))
    }
}

impl Login {
    pub(super) fn of(properties: &Properties<'_>) -> Result<Self, SecurityConfigError> {
        if properties.uses_kerberos() {
            return Err(SecurityConfigError::property("sasl.mechanism", NO_KERBEROS));
        }
        let module = properties.get("sasl.jaas.config").map(jaas::parse_config);
        let module = module
            .transpose()
            .map_err(|error| SecurityConfigError::property("sasl.jaas.config", error))?;
        check_classes(properties)?;
        let is_iam = |name: &str| name.eq_ignore_ascii_case(aws::MECHANISM);
        if properties.mechanism().is_some_and(is_iam) {
            return IamLogin::new(module.as_ref()).map(Self::Iam);
        }
        let mechanism = mechanism_of(properties)?;
        if mechanism == Mechanism::OauthBearer && has_iam_token(properties) {
            return IamLogin::new(module.as_ref()).map(Self::IamToken);
        }
        let sources = Sources { properties, module };
        if mechanism == Mechanism::OauthBearer {
            return token_source(&sources).map(Self::Token);
        }
        let user = sources.get(&["sasl.username"], "username").ok_or(SecurityConfigError::Incomplete(
            "the SASL login needs a user name: pass --sasl-username, or set sasl.username or sasl.jaas.config",
        ))?;
        let password = sources.get(&["sasl.password"], "password").ok_or(SecurityConfigError::Incomplete(
            "the SASL login needs a password: pass --sasl-password-file, or set CORELOG_SASL_PASSWORD, sasl.password or sasl.jaas.config",
        ))?;
        Ok(Self::Password {
            mechanism,
            user: user.to_owned(),
            password: Secret::new(password),
        })
    }

    pub(crate) fn mechanism(&self) -> &'static str {
        match self {
            Self::Password { mechanism, .. } => mechanism.name(),
            Self::Token(_) | Self::IamToken(_) => Mechanism::OauthBearer.name(),
            Self::Iam(_) => aws::MECHANISM,
        }
    }

    /// Starts a SASL exchange with the broker at `host`. Returns its state and the first message to send.
    pub(crate) fn start(&self, host: &str) -> Result<(Exchange, Vec<u8>), SecurityFailure> {
        match self {
            Self::Password {
                mechanism,
                user,
                password,
            } => ClientLogin::with_password(*mechanism, user, password.expose()),
            Self::Token(source) => ClientLogin::with_token(source.token()?.expose()),
            Self::IamToken(login) => ClientLogin::with_token(login.token(host)?.expose()),
            Self::Iam(login) => return Ok((Exchange::Iam, login.message(host)?)),
        }
        .map(|(login, first)| (Exchange::Standard(login), first))
        .map_err(|error| SecurityFailure::Login(error.to_string()))
    }
}

/// `--sasl-token-file` overrides the handler.
fn has_iam_token(properties: &Properties<'_>) -> bool {
    let handlers = [LOGIN_HANDLER, CLIENT_HANDLER].map(|name| properties.get(name));
    properties.get(TOKEN_URL).is_none()
        && handlers
            .iter()
            .flatten()
            .any(|class| class.ends_with(IAM_TOKEN_HANDLER))
}

fn check_classes(properties: &Properties<'_>) -> Result<(), SecurityConfigError> {
    for (name, built_in) in BUILT_IN_CLASSES {
        if let Some(class) = properties.get(name)
            && !built_in.iter().any(|suffix| class.ends_with(suffix))
        {
            let reason = format!("{class} is not supported; {}", alternative_to(name));
            return Err(SecurityConfigError::property(name, reason));
        }
    }
    Ok(())
}

fn mechanism_of(properties: &Properties<'_>) -> Result<Mechanism, SecurityConfigError> {
    let name = properties.mechanism();
    name.and_then(|name| Mechanism::parse(&name.to_uppercase()))
        .ok_or_else(|| {
            let found = name.map_or("not set".to_owned(), |name| {
                format!("'{name}' is not supported")
            });
            let reason = format!(
                "{found}; use PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER or AWS_MSK_IAM"
            );
            SecurityConfigError::property("sasl.mechanism", reason)
        })
}

fn token_source(sources: &Sources<'_>) -> Result<TokenSource, SecurityConfigError> {
    let properties = sources.properties;
    let url = properties.get(TOKEN_URL).ok_or(SecurityConfigError::Incomplete(
        "OAUTHBEARER needs a token: pass --sasl-token-file, or set sasl.oauthbearer.token.endpoint.url",
    ))?;
    if let Some(path) = url.strip_prefix("file://").or(url.strip_prefix("file:")) {
        return Ok(TokenSource::File(path.into()));
    }
    let is_http = url.starts_with("https://") || url.starts_with("http://");
    if !is_http || url.split('/').nth(2).is_some_and(|host| host.contains('@')) {
        let reason = "expected an https, http or file URL without a user name";
        return Err(SecurityConfigError::property(TOKEN_URL, reason));
    }
    let is_confidential =
        url.starts_with("https://") || url.parse().is_ok_and(|url: HttpUrl| url.is_confidential());
    if !is_confidential && !env::var(ALLOW_HTTP_VARIABLE).is_ok_and(|value| value == "true") {
        let reason = format!(
            "the client secret would cross the network unencrypted; use https, or accept that \
             with the environment variable {ALLOW_HTTP_VARIABLE}=true"
        );
        return Err(SecurityConfigError::property(TOKEN_URL, reason));
    }
    let id = [
        "sasl.oauthbearer.client.credentials.client.id",
        "sasl.oauthbearer.client.id",
    ];
    let secret = [
        "sasl.oauthbearer.client.credentials.client.secret",
        "sasl.oauthbearer.client.secret",
    ];
    let (Some(id), Some(secret)) = (
        sources.get(&id, "clientId"),
        sources.get(&secret, "clientSecret"),
    ) else {
        return Err(SecurityConfigError::Incomplete(
            "the token endpoint needs sasl.oauthbearer.client.id and sasl.oauthbearer.client.secret, or clientId and clientSecret in sasl.jaas.config",
        ));
    };
    // As in the Java client, the trust and key stores for the token endpoint come from the JAAS options, not from the `ssl.*` properties.
    let option = |name: &str| sources.get(&[], name).map(str::to_owned);
    let mut tls = TlsSettings::from_properties(option).map_err(SecurityConfigError::Tls)?;
    if let Some(path) = properties
        .get("https.ca.location")
        .filter(|path| *path != "probe")
    {
        tls.trust_store = Some(pem_trust_store(path));
    }
    let tls = url.starts_with("https://").then(|| client_config(&tls));
    let tls = tls
        .transpose()
        .map_err(|error| SecurityConfigError::Tls(error.to_string()))?;
    let is_encoded = properties
        .get("sasl.oauthbearer.header.urlencode")
        .is_some_and(|value| value.eq_ignore_ascii_case("true"));
    let scope = sources.get(&["sasl.oauthbearer.scope"], "scope");
    Ok(TokenSource::Endpoint(Box::new(TokenEndpoint::new(
        url,
        (id, secret),
        is_encoded,
        scope,
        tls,
    ))))
}
