//! What must hold for any bytes that a client sends before its login. `fuzz/` and `tests/fuzz_seeded.rs` share these checks.

use std::sync::LazyLock;

use corelog_base::config::BrokerConfig;
use corelog_base::model::{ScramMechanism, TimestampMs};
use corelog_io::tls::CertificateFacts;
use corelog_sasl::{Authenticator, Mechanism, ServerLogin, Step, jaas};

/// An authenticator with one public key and one user, whose password is too long for a PLAIN message.
static AUTHENTICATOR: LazyLock<Authenticator> = LazyLock::new(|| {
    let keys = tempfile::NamedTempFile::new().unwrap();
    let key = r#"{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}"#;
    std::fs::write(&keys, format!(r#"{{"keys":[{key}]}}"#)).unwrap();
    let url = format!("file:{}", keys.path().display());
    let users = format!("PlainLoginModule required user_a={};", "p".repeat(20_000));
    let configs = [
        ("sasl.enabled.mechanisms", "PLAIN,OAUTHBEARER"),
        ("sasl.jaas.config", &users),
        ("sasl.oauthbearer.jwks.endpoint.url", &url),
        ("sasl.oauthbearer.expected.issuer", "i"),
        ("sasl.oauthbearer.expected.audience", "a"),
    ];
    let config = BrokerConfig::from_file_settings(configs.into_iter().collect()).unwrap();
    Authenticator::for_listener(&config, "fuzz").unwrap()
});

/// Each line of the input is one SASL message. No input may authenticate.
pub fn sasl_message(bytes: &[u8]) {
    let lookup = |_: &str, _: ScramMechanism| None;
    for mechanism in Mechanism::ALL {
        let mut login = ServerLogin::new(mechanism);
        for message in bytes.split(|byte| *byte == b'\n') {
            match login.step(message, &AUTHENTICATOR, &lookup, b"seed", TimestampMs(0)) {
                Step::Challenge(next, _) => login = next,
                Step::LoggedIn(identity, _) => panic!("{identity:?} logged in"),
                Step::TokenRefused(..) | Step::Failed(_) => break,
            }
        }
    }
    let text = String::from_utf8_lossy(bytes);
    drop((jaas::parse_config(&text), jaas::parse_section(&text, "S")));
}

/// A NUL in a subject must be escaped, so that it cannot truncate a principal.
pub fn certificate(bytes: &[u8]) {
    if let Ok(facts) = CertificateFacts::of(bytes) {
        assert!(!facts.subject.contains('\0'), "{:?}", facts.subject);
    }
}
