//! The definitions of the broker configs for SASL, and their values for one listener.

use std::path::PathBuf;
use std::time::Duration;

use super::broker::BrokerConfig;
use super::check::parse_list;
use super::error::ConfigError;
use super::setting::Setting;
use super::values::Values;
use crate::model::Secret;

/// The Java system property that names the JAAS file. Corelog also accepts it as a broker config.
pub const JAAS_FILE: &str = "java.security.auth.login.config";
pub const INITIAL_USERS_FILE: &str = "sasl.scram.initial.users.file";

#[rustfmt::skip]
pub(super) const SASL_SETTINGS: &[Setting] = &[
    Setting::int("connection.failed.authentication.delay.ms", "100").at_least(0).ms().low().per_listener()
        .doc("How long the broker waits before it answers a failed login and closes the connection."),
    Setting::long("connections.max.reauth.ms", "0").ms().per_mechanism()
        .doc("How long a SASL session lasts before the client must log in again. With 0, only the expiry of a token ends a session."),
    Setting::string(JAAS_FILE, "")
        .doc("A JAAS file whose section `LISTENER.KafkaServer` or `KafkaServer` lists the PLAIN users. The broker also takes the path \
              from `-Djava.security.auth.login.config` in `KAFKA_OPTS`."),
    Setting::list("sasl.enabled.mechanisms", "").high().per_listener()
        .doc("The mechanisms of a SASL listener: any of PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 and OAUTHBEARER."),
    Setting::password("sasl.jaas.config").per_mechanism()
        .doc("A JAAS login module. For PLAIN, each option `user_NAME=\"PASSWORD\"` is a user."),
    Setting::int("sasl.oauthbearer.clock.skew.seconds", "30").at_least(0).low().per_mechanism()
        .doc("How far the clocks of the token issuer and the broker may differ."),
    Setting::list("sasl.oauthbearer.expected.audience", "").per_mechanism()
        .doc("A token's `aud` claim must contain one of these values. OAUTHBEARER requires this config."),
    Setting::string("sasl.oauthbearer.expected.issuer", "").per_mechanism()
        .doc("A token's `iss` claim must equal this value. OAUTHBEARER requires this config."),
    Setting::long("sasl.oauthbearer.jwks.endpoint.refresh.ms", "3600000").at_least(1).ms().low().per_mechanism()
        .doc("How often the broker reloads the token issuer's keys."),
    Setting::long("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", "10000").at_least(1).ms().low().per_mechanism()
        .doc("The longest pause between attempts to load the token issuer's keys."),
    Setting::long("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", "100").at_least(1).ms().low().per_mechanism()
        .doc("The first pause after a failure to load the token issuer's keys. Each further failure doubles it."),
    Setting::string("sasl.oauthbearer.jwks.endpoint.url", "").per_mechanism()
        .doc("The `https:`, `http:` or `file:` URL of the token issuer's JSON Web Key Set. OAUTHBEARER requires this config."),
    Setting::string("sasl.oauthbearer.jwt.validator.class", "").low().per_mechanism()
        .doc("Only Kafka's own validators may be named, because Java classes cannot be loaded."),
    Setting::string("sasl.oauthbearer.sub.claim.name", "sub").low().per_mechanism()
        .doc("The claim of a token that holds the user's name."),
    Setting::string(INITIAL_USERS_FILE, "")
        .doc("A properties file of `USER=PASSWORD` lines. A cluster that has never had a SCRAM user creates these users. Afterwards \
              the file is not read."),
    Setting::string("sasl.server.callback.handler.class", "").low().per_mechanism()
        .doc("Only Kafka's own handlers may be named, because Java classes cannot be loaded."),
    Setting::int("sasl.server.login.timeout.ms", "30000").at_least(1).ms().low().per_listener()
        .doc("The broker closes a connection to a SASL listener that has not logged in within this time."),
    Setting::int("sasl.server.max.receive.size", "524288").at_least(1).bytes().low().per_listener()
        .doc("The largest request that a client may send before it has logged in. Values above 81920 act as 81920, because \
              no supported mechanism needs more."),
];

/// The SASL configs of one listener. Their consistency is checked only if the listener uses SASL.
#[derive(Clone, Debug)]
pub struct SaslSettings {
    pub mechanisms: Vec<MechanismSettings>,
    pub jaas_file: Option<PathBuf>,
    pub failure_delay: Duration,
    pub login_timeout: Duration,
    pub frame_bytes_max: usize,
    pub oauth: OauthSettings,
}

#[derive(Clone, Debug)]
pub struct MechanismSettings {
    /// The mechanism's name, as written in `sasl.enabled.mechanisms`.
    pub name: String,
    /// `listener.name.LISTENER.MECHANISM.sasl.jaas.config`
    pub own_jaas: Option<Secret>,
    /// `sasl.jaas.config` without a mechanism prefix: set for the whole listener or for the whole broker.
    pub shared_jaas: Option<Secret>,
    pub callback_handler: String,
    pub session_max: Option<Duration>,
}

/// The configs for validating OAUTHBEARER tokens. An empty string or list means that the config is unset.
#[derive(Clone, Debug)]
pub struct OauthSettings {
    pub key_set_url: String,
    pub issuer: String,
    pub audiences: Vec<String>,
    pub subject_claim: String,
    pub validator: String,
    pub clock_skew: Duration,
    pub refresh: Duration,
    pub retry_backoff: Duration,
    pub retry_backoff_max: Duration,
}

impl BrokerConfig {
    /// The `sasl.*` configs with the overrides for this listener.
    pub fn sasl_settings(&self, listener: &str) -> Result<SaslSettings, ConfigError> {
        let values = Values::new(self.layers()).for_listener(listener);
        let enabled = values.text("sasl.enabled.mechanisms").unwrap_or_default();
        let mechanisms = parse_list(&enabled).map(|name| {
            let own = values.for_mechanism(name);
            let session_max_ms = own.number::<i64>("connections.max.reauth.ms")?;
            Ok(MechanismSettings {
                name: name.to_owned(),
                own_jaas: own.own_text("sasl.jaas.config").map(Secret::new),
                shared_jaas: values.secret("sasl.jaas.config"),
                callback_handler: text(&own, "sasl.server.callback.handler.class"),
                session_max: (session_max_ms > 0)
                    .then(|| Duration::from_millis(session_max_ms as u64)),
            })
        });
        let oauth = values.for_mechanism("OAUTHBEARER");
        let audiences = text(&oauth, "sasl.oauthbearer.expected.audience");
        let endpoint = |name| duration(&oauth, &format!("sasl.oauthbearer.jwks.endpoint.{name}"));
        Ok(SaslSettings {
            mechanisms: mechanisms.collect::<Result<_, ConfigError>>()?,
            jaas_file: path(&values, JAAS_FILE),
            failure_delay: duration(&values, "connection.failed.authentication.delay.ms")?,
            login_timeout: duration(&values, "sasl.server.login.timeout.ms")?,
            frame_bytes_max: values.number("sasl.server.max.receive.size")?,
            oauth: OauthSettings {
                key_set_url: text(&oauth, "sasl.oauthbearer.jwks.endpoint.url"),
                issuer: text(&oauth, "sasl.oauthbearer.expected.issuer"),
                audiences: parse_list(&audiences).map(str::to_owned).collect(),
                subject_claim: text(&oauth, "sasl.oauthbearer.sub.claim.name"),
                validator: text(&oauth, "sasl.oauthbearer.jwt.validator.class"),
                clock_skew: Duration::from_secs(
                    oauth.number("sasl.oauthbearer.clock.skew.seconds")?,
                ),
                refresh: endpoint("refresh.ms")?,
                retry_backoff: endpoint("retry.backoff.ms")?,
                retry_backoff_max: endpoint("retry.backoff.max.ms")?,
            },
        })
    }

    pub fn initial_users_file(&self) -> Option<PathBuf> {
        path(&Values::new(self.layers()), INITIAL_USERS_FILE)
    }
}

fn text(values: &Values<'_>, name: &str) -> String {
    values.text(name).unwrap_or_default()
}

fn path(values: &Values<'_>, name: &str) -> Option<PathBuf> {
    let path = text(values, name);
    (!path.is_empty()).then(|| path.into())
}

fn duration(values: &Values<'_>, name: &str) -> Result<Duration, ConfigError> {
    values.number(name).map(Duration::from_millis)
}
