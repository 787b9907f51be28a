//! Logins between the client and the server side, and with damaged messages.

use std::path::Path;

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

use super::key_set::KeySet;
use super::*;
use corelog_base::checked_json::RESERVED_KEY;
use corelog_base::config::BrokerConfig;
use corelog_base::model::{ScramCredential, ScramMechanism, TimestampMs};
use corelog_io::random::test_seed;

const NOW: TimestampMs = TimestampMs(1_000_000);
const USER: &str = "a=b,c";
const JAAS: &str = r#"PlainLoginModule required password="other" user_plain="secret";"#;

struct Server {
    authenticator: Authenticator,
    credentials: [ScramCredential; 2],
}

fn setup(configs: &[(&str, &str)]) -> Result<Authenticator, SetupError> {
    let config = BrokerConfig::from_file_settings(configs.iter().copied().collect()).unwrap();
    Authenticator::for_listener(&config, "OUT")
}

fn key(seed: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap()
}

fn key_set(seed: u8) -> String {
    let x = BASE64.encode(key(seed).public_key());
    let own = json!({"kty": "OKP", "crv": "Ed25519", "kid": seed.to_string(), "x": x});
    json!({"keys": [{"kty": "oct", "kid": "1", "k": "c2VjcmV0"}, own]}).to_string()
}

/// A valid token of `alice`, with the given changes to its header and claims.
fn token(seed: u8, header: &Value, claims: &Value) -> String {
    let part = |mut part: Value, changes: &Value| {
        let changes = changes.as_object().unwrap().clone();
        part.as_object_mut().unwrap().extend(changes);
        BASE64.encode(part.to_string())
    };
    let header = part(json!({"alg": "EdDSA", "kid": "1"}), header);
    let valid = json!({"iss": "issuer", "aud": ["x", "kafka"], "sub": "alice", "exp": 2000});
    let signed = format!("{header}.{}", part(valid, claims));
    let signature = BASE64.encode(key(seed).sign(signed.as_bytes()));
    format!("{signed}.{signature}")
}

impl Server {
    fn new(folder: &Path, mechanisms: &str) -> Self {
        std::fs::write(folder.join("keys"), key_set(1)).unwrap();
        let url = format!("file://{}/keys", folder.display());
        let authenticator = setup(&[
            ("sasl.enabled.mechanisms", mechanisms),
            ("listener.name.out.plain.sasl.jaas.config", JAAS),
            ("sasl.oauthbearer.jwks.endpoint.url", &url),
            ("sasl.oauthbearer.expected.issuer", "issuer"),
            ("sasl.oauthbearer.expected.audience", "kafka"),
        ]);
        let credentials = ScramMechanism::ALL.map(|mechanism| {
            let salted = scram::salted_password(mechanism, "secret", b"salt", 4096);
            scram::credential(mechanism, &salted, b"salt", 4096)
        });
        Self {
            authenticator: authenticator.unwrap(),
            credentials,
        }
    }

    fn step(&self, login: ServerLogin, message: &[u8]) -> Step {
        let lookup = |user: &str, mechanism: ScramMechanism| {
            (user == USER).then(|| self.credentials[mechanism as usize].clone())
        };
        login.step(message, &self.authenticator, &lookup, b"seed", NOW)
    }

    fn log_in(
        &self,
        mechanism: Mechanism,
        user: &str,
        password: &str,
    ) -> Result<String, LoginFailure> {
        let (mut client, mut message) =
            ClientLogin::with_password(mechanism, user, password).unwrap();
        let mut login = ServerLogin::new(mechanism);
        loop {
            match self.step(login, &message) {
                Step::Challenge(next, challenge) => {
                    (login, message) = (next, client.step(&challenge).unwrap().unwrap());
                }
                Step::LoggedIn(identity, last) => {
                    assert_eq!(client.step(&last), Ok(None));
                    return Ok(identity.principal.name().to_owned());
                }
                Step::TokenRefused(failure, _) | Step::Failed(failure) => return Err(failure),
            }
        }
    }
}

const ALL: &str = "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER";

#[test]
fn only_the_right_password_of_a_known_user_logs_in() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::new(folder.path(), ALL);
    for mechanism in [
        Mechanism::Plain,
        Mechanism::ScramSha256,
        Mechanism::ScramSha512,
    ] {
        assert_eq!(server.log_in(mechanism, USER, "secret").unwrap(), USER);
        let wrong = LoginFailure::WrongPassword(USER.into());
        assert_eq!(server.log_in(mechanism, USER, "secre"), Err(wrong));
        let unknown = server.log_in(mechanism, "nobody", "secret");
        assert_eq!(unknown, Err(LoginFailure::UnknownUser));
    }
    assert!(server.log_in(Mechanism::Plain, "plain", "secret").is_ok());
    assert!(server.log_in(Mechanism::Plain, "plain", "other").is_err());
}

#[test]
fn a_listener_without_scram_does_not_admit_scram_users_through_plain() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::new(folder.path(), "PLAIN");
    let refused = server.log_in(Mechanism::Plain, USER, "secret");
    assert_eq!(refused, Err(LoginFailure::UnknownUser));
    assert!(!server.authenticator.is_slow(Mechanism::Plain));
}

#[test]
fn every_rule_of_a_token_is_checked() {
    use TokenError::*;
    let folder = tempfile::tempdir().unwrap();
    let server = Server::new(folder.path(), ALL);
    let check = |token: String| server.authenticator.check_token(&token, NOW);
    let none = json!({});
    for (exp, end_ms) in [(2000, 2_000_000), (990, 1_020_000)] {
        let identity = check(token(1, &none, &json!({"exp": exp, "aud": "kafka"}))).unwrap();
        assert_eq!(identity.principal.name(), "alice");
        assert_eq!(identity.expires_at, Some(TimestampMs(end_ms)));
    }
    assert_eq!(check(token(2, &none, &none)), Err(WrongSignature.into()));
    for (header, expected) in [
        (json!({"alg": "none"}), Unsigned),
        (json!({"alg": "HS256"}), UnsupportedAlgorithm),
        (json!({"alg": "RS256"}), UnknownKey),
        (json!({"kid": "7"}), UnknownKey),
        (json!({"crit": ["b64"]}), CriticalExtension),
    ] {
        assert_eq!(check(token(1, &header, &none)), Err(expected.into()));
    }
    for (claims, expected) in [
        (json!({"exp": 970}), Expired),
        (json!({"exp": null}), NoExpiry),
        (json!({"nbf": 1031}), NotYetValid),
        (json!({"iss": "other"}), WrongIssuer),
        (json!({"iss": null}), WrongIssuer),
        (json!({"aud": "other"}), WrongAudience),
        (json!({"aud": null}), WrongAudience),
        (json!({"sub": " "}), NoSubject),
        (json!({"a": {RESERVED_KEY: "1"}}), Malformed),
    ] {
        assert_eq!(check(token(1, &none, &claims)), Err(expected.into()));
    }
}

#[test]
fn a_key_set_inside_a_string_is_not_parsed() {
    let wrapped = json!({RESERVED_KEY: key_set(1)}).to_string();
    assert!(KeySet::parse(key_set(1).as_bytes()).is_ok());
    assert!(KeySet::parse(wrapped.as_bytes()).is_err());
}

#[test]
fn an_unknown_key_reloads_the_key_set_once_per_interval() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::new(folder.path(), ALL);
    let rotate = |seed: u8| {
        std::fs::write(folder.path().join("keys"), key_set(seed)).unwrap();
        let token = token(seed, &json!({"kid": seed.to_string()}), &json!({}));
        server.authenticator.check_token(&token, NOW).map(drop)
    };
    assert_eq!(rotate(2), Ok(()));
    assert_eq!(rotate(3), Err(TokenError::UnknownKey.into()));
}

#[test]
fn a_misconfiguration_is_refused_with_its_cause() {
    let claims = "sasl.oauthbearer.expected.issuer=i sasl.oauthbearer.expected.audience=a";
    let url = "sasl.oauthbearer.jwks.endpoint.url";
    for (configs, expected) in [
        (String::new(), "set sasl.enabled.mechanisms"),
        ("GSSAPI".into(), "has GSSAPI"),
        ("PLAIN".into(), "PLAIN has no users"),
        (
            "PLAIN sasl.jaas.config=hunter2".into(),
            "invalid JAAS syntax",
        ),
        (
            "PLAIN java.security.auth.login.config=/nowhere".into(),
            "/nowhere",
        ),
        (
            "SCRAM-SHA-256 sasl.server.callback.handler.class=a.B".into(),
            "Java classes",
        ),
        ("OAUTHBEARER".into(), url),
        (format!("OAUTHBEARER {url}=file:/k"), "expected.issuer"),
        (
            format!("OAUTHBEARER {claims} {url}=ftp://k"),
            "expected a file:",
        ),
        (
            format!("OAUTHBEARER {claims} {url}=file:/dev/null"),
            "\"keys\" array",
        ),
    ] {
        let configs = format!("sasl.enabled.mechanisms={configs}");
        let configs: Vec<_> = configs
            .split(' ')
            .filter_map(|entry| entry.split_once('='))
            .collect();
        let error = setup(&configs).err().unwrap().to_string();
        assert!(
            error.contains(expected) && !error.contains("hunter2"),
            "{error}"
        );
    }
}

fn damaged(good: &[u8], rng: &mut StdRng) -> Vec<u8> {
    const MARKS: &[u8] = b",=\0\x01\"';{}\\/*.7 \xc3\xa4";
    let mut bytes = good.to_vec();
    let at = rng.random_range(0..bytes.len());
    match rng.random_range(0..5) {
        0 => bytes.truncate(at),
        1 => drop(bytes.remove(at)),
        2 => bytes.insert(at, MARKS[rng.random_range(0..MARKS.len())]),
        3 => drop(bytes.splice(at..at, "ä".bytes())),
        _ => bytes[at] ^= 1 << rng.random_range(0..8),
    }
    bytes
}

#[test]
fn a_damaged_proof_password_or_token_never_logs_in_and_no_parser_panics() {
    let (folder, mut rng) = (
        tempfile::tempdir().unwrap(),
        StdRng::seed_from_u64(test_seed()),
    );
    let server = Server::new(folder.path(), "PLAIN,OAUTHBEARER");
    let is_logged_in =
        |login, message: &[u8]| matches!(server.step(login, message), Step::LoggedIn(..));
    let (token, scram) = (token(1, &json!({}), &json!({})), Mechanism::ScramSha256);
    for round in 0..2000 {
        let plain = [b"\0", &damaged(b"plain\0secret", &mut rng)[..]].concat();
        assert!(!is_logged_in(ServerLogin::new(Mechanism::Plain), &plain));
        let bad_token = String::from_utf8_lossy(&damaged(token.as_bytes(), &mut rng)).into_owned();
        assert!(server.authenticator.check_token(&bad_token, NOW).is_err());
        let bearer = damaged(b"n,a=alice,\x01auth=Bearer a.b.c\x01x=y\x01\x01", &mut rng);
        assert!(!is_logged_in(
            ServerLogin::new(Mechanism::OauthBearer),
            &bearer
        ));
        let (mut client, first) = ClientLogin::with_password(scram, USER, "secret").unwrap();
        assert!(!is_logged_in(
            ServerLogin::new(scram),
            &damaged(&first, &mut rng)
        ));
        // Test the final SCRAM message only in every 20th round, because it needs the slow password hash.
        if let (0, Step::Challenge(login, challenge)) =
            (round % 20, server.step(ServerLogin::new(scram), &first))
        {
            let last = client.step(&challenge).unwrap().unwrap();
            assert!(!is_logged_in(login, &damaged(&last, &mut rng)));
        } else {
            assert!(
                client
                    .step(&damaged(b"r=abc,s=c2FsdA==,i=4096", &mut rng))
                    .is_err()
            );
        }
        let file = damaged(format!("S {{ /* c */ {JAAS} }}; // d").as_bytes(), &mut rng);
        if let Err(error) = jaas::parse_section(&String::from_utf8_lossy(&file), "S") {
            assert!(!error.to_string().contains("secret"));
        }
        drop(key_set::KeySet::parse(&damaged(
            key_set(1).as_bytes(),
            &mut rng,
        )));
    }
}
