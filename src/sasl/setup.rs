//! Builds a listener's [`Authenticator`] from the broker's configs, or names what is wrong with them.

use rustls::pki_types::CertificateDer;

use super::authenticator::Authenticator;
use super::jaas::{self, LoginModule};
use super::jwt::ClaimRules;
use super::key_source::KeySource;
use super::mechanism::Mechanism;
use super::plain::PlainUsers;
use corelog_base::config::{
    BrokerConfig, JAAS_FILE, Latin1, MechanismSettings, OauthSettings, SaslSettings, decode_text,
};
use corelog_base::model::{Secret, TlsSettings};
use corelog_io::download::Download;
use corelog_io::{fs, tls};

const SUPPORTED: &str = "PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 and OAUTHBEARER";

/// A configured Java class is accepted only if it is one of Kafka's `BUILT_IN_CLASSES` in this package, whose behavior Corelog implements. Another
/// class could have other rules for who may log in.
const KAFKA_PACKAGE: &str = "org.apache.kafka.common.security.";
const BUILT_IN_CLASSES: [&str; 6] = [
    "plain.internals.PlainServerCallbackHandler",
    "scram.internals.ScramServerCallbackHandler",
    "oauthbearer.OAuthBearerValidatorCallbackHandler",
    "oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
    "oauthbearer.BrokerJwtValidator",
    "oauthbearer.DefaultJwtValidator",
];

/// An invalid SASL configuration of a listener. `reason` names the config and contains no secret.
#[derive(Debug, thiserror::Error)]
#[error("SASL on listener {listener}: {reason}")]
pub struct SetupError {
    listener: String,
    reason: String,
}

impl Authenticator {
    /// Builds the listener's authenticator. Does blocking I/O to read the JAAS file and load the token issuer's keys.
    pub fn for_listener(config: &BrokerConfig, listener: &str) -> Result<Self, SetupError> {
        let settings = config.sasl_settings(listener);
        let settings = settings.map_err(|error| error.to_string());
        let built = settings.and_then(|settings| build(&settings, &listener.to_ascii_lowercase()));
        built.map_err(|reason| SetupError {
            listener: listener.to_owned(),
            reason,
        })
    }

    /// The checks of `for_listener` that need no file, no secret and no token issuer.
    pub fn check_configs(config: &BrokerConfig, listener: &str) -> Result<(), SetupError> {
        let settings = config.sasl_settings(listener);
        let settings = settings.map_err(|error| error.to_string());
        let checked = settings.and_then(|settings| checked_mechanisms(&settings).map(drop));
        checked.map_err(|reason| SetupError {
            listener: listener.to_owned(),
            reason,
        })
    }
}

/// Validates the enabled mechanisms, and returns each of them once, with its configs.
fn checked_mechanisms(
    settings: &SaslSettings,
) -> Result<Vec<(Mechanism, &MechanismSettings)>, String> {
    let mut mechanisms = Vec::new();
    for own in &settings.mechanisms {
        let name = &own.name;
        let mechanism = Mechanism::parse(name).ok_or_else(|| {
            let feature = if name.eq_ignore_ascii_case("GSSAPI") {
                " (Kerberos)"
            } else {
                ""
            };
            format!(
                "sasl.enabled.mechanisms has {name}{feature}, but only {SUPPORTED} are supported"
            )
        })?;
        if mechanisms.iter().any(|(earlier, _)| *earlier == mechanism) {
            continue;
        }
        check_class(
            "sasl.server.callback.handler.class",
            &own.callback_handler,
            mechanism,
        )?;
        if mechanism == Mechanism::OauthBearer {
            check_oauth(&settings.oauth)?;
        }
        mechanisms.push((mechanism, own));
    }
    if mechanisms.is_empty() {
        return Err(format!("set sasl.enabled.mechanisms to any of {SUPPORTED}"));
    }
    Ok(mechanisms)
}

fn build(settings: &SaslSettings, listener: &str) -> Result<Authenticator, String> {
    let mut built = Authenticator {
        mechanisms: Vec::new(),
        plain_users: PlainUsers::default(),
        tokens: None,
    };
    for (mechanism, own) in checked_mechanisms(settings)? {
        let modules = login_modules(settings, own, mechanism, listener)?;
        match mechanism {
            Mechanism::Plain => built.plain_users = PlainUsers::from_modules(&modules),
            Mechanism::OauthBearer => built.tokens = Some(tokens(&settings.oauth, &modules)?),
            Mechanism::ScramSha256 | Mechanism::ScramSha512 => {}
        }
        built.mechanisms.push(mechanism);
    }
    if built.mechanisms.contains(&Mechanism::Plain)
        && built.plain_users.is_empty()
        && built.scram_mechanisms().next().is_none()
    {
        return Err(format!(
            "PLAIN has no users: add options user_NAME=\"PASSWORD\" to \
             listener.name.{listener}.plain.sasl.jaas.config, or to the section KafkaServer of the \
             file in {JAAS_FILE}"
        ));
    }
    Ok(built)
}

/// Returns the mechanism's JAAS login modules from the first of these sources that has any: the `sasl.jaas.config` with the listener's and the
/// mechanism's prefix, the JAAS file, the plain `sasl.jaas.config`. Kafka has the same order, but ignores the last source.
fn login_modules(
    settings: &SaslSettings,
    own: &MechanismSettings,
    mechanism: Mechanism,
    listener: &str,
) -> Result<Vec<LoginModule>, String> {
    let class = match mechanism {
        Mechanism::Plain => "PlainLoginModule",
        Mechanism::ScramSha256 | Mechanism::ScramSha512 => "ScramLoginModule",
        Mechanism::OauthBearer => "OAuthBearerLoginModule",
    };
    let parse = |name: &str, text: &Secret| {
        jaas::parse_config(text.expose()).map_err(|error| format!("{name}: {error}"))
    };
    let mut modules = Vec::new();
    if let Some(text) = &own.own_jaas {
        let prefix = own.name.to_ascii_lowercase();
        let name = format!("listener.name.{listener}.{prefix}.sasl.jaas.config");
        let module = parse(&name, text)?;
        // Do not check the module's class for SCRAM, which reads no options. Kafka accepts any module for it too.
        if module.simple_name() != class && mechanism.scram().is_none() {
            return Err(format!("{name}: {mechanism} needs Kafka's {class}"));
        }
        modules.push(module);
    } else if let Some(path) = &settings.jaas_file {
        let in_file = |reason: String| format!("{JAAS_FILE}={}: {reason}", path.display());
        let text = fs::read(path)
            .and_then(|bytes| decode_text(&bytes, Latin1::Lines))
            .map_err(|error| in_file(error.to_string()))?;
        for section in [&format!("{listener}.KafkaServer"), "KafkaServer"] {
            if modules.is_empty() {
                let parsed = jaas::parse_section(&text, section);
                modules = parsed.map_err(|error| in_file(error.to_string()))?;
            }
        }
    }
    if let Some(text) = own.shared_jaas.as_ref().filter(|_| modules.is_empty()) {
        modules.push(parse("sasl.jaas.config", text)?);
    }
    modules.retain(|module| module.simple_name() == class);
    Ok(modules)
}

fn check_oauth(settings: &OauthSettings) -> Result<(), String> {
    for (name, is_missing) in [
        ("jwks.endpoint.url", settings.key_set_url.is_empty()),
        ("expected.issuer", settings.issuer.is_empty()),
        ("expected.audience", settings.audiences.is_empty()),
    ] {
        if is_missing {
            return Err(format!(
                "OAUTHBEARER needs sasl.oauthbearer.{name}: the signature, the issuer and the \
                 audience of a token are always checked"
            ));
        }
    }
    check_class(
        "sasl.oauthbearer.jwt.validator.class",
        &settings.validator,
        Mechanism::OauthBearer,
    )
}

fn tokens(
    settings: &OauthSettings,
    modules: &[LoginModule],
) -> Result<(KeySource, ClaimRules), String> {
    let source = Download::new(&settings.key_set_url, issuer_roots(modules)?)
        .and_then(|download| KeySource::start(download, settings))
        .map_err(|error| format!("sasl.oauthbearer.jwks.endpoint.url: {error}"))?;
    let rules = ClaimRules {
        issuer: settings.issuer.clone(),
        audiences: settings.audiences.clone(),
        subject_claim: settings.subject_claim.clone(),
        clock_skew_ms: settings.clock_skew.as_millis() as i64,
    };
    Ok((source, rules))
}

/// As in Kafka, `ssl.truststore.*` options of the login module name the CAs of the issuer's HTTPS server.
fn issuer_roots(modules: &[LoginModule]) -> Result<Option<Vec<CertificateDer<'static>>>, String> {
    let option = |name: &str| Some(modules.first()?.option(name)?.to_owned());
    let in_module = |reason: String| format!("the options of OAuthBearerLoginModule: {reason}");
    let settings = TlsSettings::from_properties(option).map_err(in_module)?;
    let roots = settings.trust_store.as_ref().map(tls::trusted_certificates);
    roots
        .transpose()
        .map_err(|error| in_module(error.to_string()))
}

fn check_class(config: &str, class: &str, mechanism: Mechanism) -> Result<(), String> {
    let name = class.strip_prefix(KAFKA_PACKAGE);
    if class.is_empty() || name.is_some_and(|name| BUILT_IN_CLASSES.contains(&name)) {
        return Ok(());
    }
    let alternative = match mechanism {
        Mechanism::Plain => "list the users in sasl.jaas.config as user_NAME=\"PASSWORD\"",
        Mechanism::ScramSha256 | Mechanism::ScramSha512 => "create the users with `corelog user`",
        Mechanism::OauthBearer => {
            "set sasl.oauthbearer.jwks.endpoint.url, sasl.oauthbearer.expected.issuer and sasl.oauthbearer.expected.audience"
        }
    };
    Err(format!(
        "{config}={class} is not supported, because Java classes cannot be loaded: remove it, and {alternative}"
    ))
}
