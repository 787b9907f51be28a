//! The SASL credentials in a client's properties.

use corelog_base::model::{Secret, TlsSettings};
use corelog_io::tls::client_config;
use corelog_sasl::jaas::{self, LoginModule};
use corelog_sasl::{ClientLogin, Mechanism};

use super::error::{SecurityConfigError, SecurityFailure};
use super::properties::{Properties, alternative_to, pem_trust_store};
use super::token::{TokenEndpoint, TokenSource};

pub(super) const TOKEN_URL: &str = "sasl.oauthbearer.token.endpoint.url";

/// The properties that name a Java class, each with the name suffixes of the Kafka classes that this client emulates. Other classes are rejected.
const BUILT_IN_CLASSES: [(&str, &[&str]); 2] = [
    (
        "sasl.login.callback.handler.class",
        &[".OAuthBearerLoginCallbackHandler"],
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
        let module = properties.get("sasl.jaas.config").map(jaas::parse_config);
        let module = module
            .transpose()
            .map_err(|error| SecurityConfigError::property("sasl.jaas.config", error))?;
        check_classes(properties)?;
        let sources = Sources { properties, module };
        let mechanism = mechanism_of(properties)?;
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

    pub(crate) fn mechanism(&self) -> Mechanism {
        match self {
            Self::Password { mechanism, .. } => *mechanism,
            Self::Token(_) => Mechanism::OauthBearer,
        }
    }

    /// Starts a SASL exchange. Returns its state and the first message to send.
    pub(crate) fn start(&self) -> Result<(ClientLogin, Vec<u8>), SecurityFailure> {
        match self {
            Self::Password {
                mechanism,
                user,
                password,
            } => ClientLogin::with_password(*mechanism, user, password.expose()),
            Self::Token(source) => ClientLogin::with_token(source.token()?.expose()),
        }
        .map_err(|error| SecurityFailure::Login(error.to_string()))
    }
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
    let name = properties
        .get("sasl.mechanism")
        .or(properties.get("sasl.mechanisms"));
    name.and_then(|name| Mechanism::parse(&name.to_uppercase()))
        .ok_or_else(|| {
            let found = name.map_or("not set".to_owned(), |name| {
                format!("'{name}' is not supported")
            });
            let reason = format!("{found}; use PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER");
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
