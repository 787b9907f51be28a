//! The definitions of the broker configs for TLS.
//!
//! The `ssl.*` values are validated only if a listener uses them, so leftover `ssl.*` configs cannot keep a plaintext broker from starting.

use super::check::Check;
use super::error::ConfigError;
use super::peer_security::{check_principals, check_protocol};
use super::setting::Setting;
use super::values::Values;
use crate::model::TlsSettings;

pub(super) const TLS_SETTINGS: &[Setting] = &[
    Setting::string("peer.principals", "").check(Check::Form(check_principals)).doc(
        "The certificates that are nodes of this cluster, as User:SUBJECT or a mapped principal, separated by semicolons. * matches any \
         text without a comma. This node's own subject is always admitted. If empty, the super.users that have a server certificate \
         are admitted too. A server certificate with an empty subject must name the same hosts as this node's, or a host that is listed as \
         User:DNS:NAME or User:IP:ADDRESS. Kafka has no such config.",
    ),
    Setting::string("peer.security.protocol", "auto").check(Check::OneOf(&["auto", "PLAINTEXT", "SSL"])).doc(
        "Protocol between nodes. SSL is mutual TLS. auto means SSL if the controller listener or the inter-broker listener uses SSL, \
         and refuses to start if either uses SASL. If clients log in and auto means no TLS, a single node opens no peer listener, and \
         any other node refuses to start. Kafka has no such config.",
    ),
    Setting::string("peer.tls.migration", "none").check(Check::OneOf(&["none", "accept", "connect"])).doc(
        "Turns TLS between nodes on in three rolling restarts: accept (accepts both, connects in plaintext), connect (accepts both, \
         connects with TLS), then none (only TLS). Kafka has no such config.",
    ),
    Setting::string("security.inter.broker.protocol", "PLAINTEXT").check(Check::Form(check_protocol)).doc(
        "Selects the inter-broker listener by its protocol, if inter.broker.listener.name is unset. SSL turns on mutual TLS between \
         nodes. Nodes do not use SASL: see peer.security.protocol.",
    ),
    Setting::list("ssl.cipher.suites", "").per_listener().doc(
        "The allowed cipher suites, by IANA name. If empty, all supported suites: AES-GCM and ChaCha20-Poly1305, with ECDHE.",
    ),
    Setting::string("ssl.client.auth", "none").per_listener().doc(
        "Whether clients present a certificate: none, requested or required. As in Kafka, a SASL_SSL listener uses only the form with \
         its listener.name prefix.",
    ),
    Setting::list("ssl.enabled.protocols", "TLSv1.2,TLSv1.3")
        .per_listener()
        .doc("The allowed TLS versions. Versions before TLSv1.2 are never used."),
    Setting::string("ssl.endpoint.identification.algorithm", "https").per_listener().doc(
        "With https, a node requires another node's certificate to name the host that it connects to. An empty value turns that off.",
    ),
    Setting::string("ssl.engine.factory.class", "")
        .low()
        .per_listener()
        .doc("Must be empty for a listener that uses TLS, because Java classes cannot be loaded."),
    Setting::long("ssl.handshake.timeout.ms", "10000")
        .at_least(1)
        .ms()
        .doc("Time after which the broker closes a client connection that has not completed its TLS handshake. Kafka has no such config."),
    Setting::password("ssl.key.password").per_listener().doc("Password of an encrypted PEM private key."),
    Setting::password("ssl.keystore.certificate.chain")
        .per_listener()
        .doc("The certificate chain as PEM text, instead of ssl.keystore.location."),
    Setting::password("ssl.keystore.key")
        .per_listener()
        .doc("The private key as PEM text, instead of ssl.keystore.location."),
    Setting::string("ssl.keystore.location", "").unset().online_per_listener().doc(
        "A JKS, PKCS12 or PEM file with the private key and its certificate chain. It is reloaded when it changes. With a listener.name \
         prefix, the config can be changed at run time for one broker.",
    ),
    Setting::password("ssl.keystore.password").per_listener().doc("Password of a JKS or PKCS12 key store."),
    Setting::string("ssl.keystore.type", "JKS").online_per_listener().doc(
        "JKS, PKCS12 or PEM. The file's content decides how it is read.",
    ),
    Setting::string("ssl.principal.mapping.rules", "DEFAULT").per_listener().doc(
        "Rules that turn a certificate's subject into a user name: RULE:pattern/replacement/ with an optional L or U, or DEFAULT, \
         separated by commas. The first rule that matches the whole subject applies.",
    ),
    Setting::password("ssl.truststore.certificates")
        .per_listener()
        .doc("The trusted CA certificates as PEM text, instead of ssl.truststore.location."),
    Setting::string("ssl.truststore.location", "").unset().online_per_listener().doc(
        "A JKS, PKCS12 or PEM file with the CA certificates that sign clients and nodes. It is reloaded when it changes. With a \
         listener.name prefix, the config can be changed at run time for one broker.",
    ),
    Setting::password("ssl.truststore.password").per_listener().doc("Password of a JKS or PKCS12 trust store."),
    Setting::string("ssl.truststore.type", "JKS").online_per_listener().doc(
        "JKS, PKCS12 or PEM. The file's content decides how it is read.",
    ),
];

/// The TLS configs of a server. `values` has the overrides of its listener.
pub(super) fn read(values: &Values<'_>) -> Result<TlsSettings, ConfigError> {
    read_with(values, |name| values.text(name))
}

/// Like `read`, for a SASL_SSL listener. Only the listener's own `ssl.client.auth` applies there, not the broker-wide one (KIP-684).
pub(super) fn read_for_sasl(values: &Values<'_>) -> Result<TlsSettings, ConfigError> {
    read_with(values, |name| match name {
        "ssl.client.auth" => values.own_text(name),
        _ => values.text(name),
    })
}

fn read_with(
    values: &Values<'_>,
    get: impl Fn(&str) -> Option<String>,
) -> Result<TlsSettings, ConfigError> {
    let refused = |reason| ConfigError::Listener {
        listener: values.listener_name().to_owned(),
        reason,
    };
    if get("ssl.engine.factory.class").is_some_and(|class| !class.is_empty()) {
        return Err(refused(
            "ssl.engine.factory.class is not supported, because Java classes cannot be loaded: remove it, and set ssl.keystore.location"
                .into(),
        ));
    }
    let settings = TlsSettings::from_properties(get).map_err(refused)?;
    if settings.key_store.is_none() {
        return Err(refused(
            "TLS needs a certificate: set ssl.keystore.location, or ssl.keystore.key and ssl.keystore.certificate.chain".into(),
        ));
    }
    Ok(settings)
}
