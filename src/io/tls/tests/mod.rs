//! Stores, handshakes and encrypted connections.

mod key_stores;
mod nodes;
mod trust;

use std::io::IoSlice;
use std::sync::Arc;
use std::time::Duration;

use futures_lite::future::zip;
use p12_keystore::{Certificate, EncryptionAlgorithm, KeyStoreEntry, PrivateKey, PrivateKeyChain};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair};

use super::*;
use crate::executor::{block_on, timeout, yield_now};
use crate::net::{Connection, Reader, bind};
use crate::random::test_seed;
use corelog_base::model::{ClientAuth, KeyStore, Secret, TlsSettings, TrustStore};

/// A dummy encrypted private key. Only its header, which names the encryption algorithm, is real.
const KEY_WITH_MD5_AND_DES: &str = "-----BEGIN ENCRYPTED PRIVATE KEY-----
    MCcwGwYJKoZIhvcNAQUDMA4ECAAAAAAAAAAAAgIIAAQIAAAAAAAAAAA=
    -----END ENCRYPTED PRIVATE KEY-----";

/// A self-signed certificate for localhost.
struct Identity {
    certificate: rcgen::Certificate,
    key: KeyPair,
}

impl Identity {
    fn new(subject: &[(DnType, &str)]) -> Self {
        let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
        params.distinguished_name = DistinguishedName::new();
        for (kind, value) in subject {
            params.distinguished_name.push(kind.clone(), *value);
        }
        let key = KeyPair::generate().unwrap();
        let certificate = params.self_signed(&key).unwrap();
        Self { certificate, key }
    }

    fn named(name: &str) -> Self {
        Self::new(&[(DnType::CommonName, name)])
    }

    fn pem(&self) -> String {
        self.key.serialize_pem() + &self.certificate.pem()
    }

    fn pkcs12(&self, password: &str) -> Vec<u8> {
        let key = PrivateKey::from_der(&self.key.serialize_der()).unwrap();
        let chain = [Certificate::from_der(self.certificate.der()).unwrap()];
        let mut store = p12_keystore::KeyStore::new();
        store.add_entry(
            "own",
            KeyStoreEntry::PrivateKeyChain(PrivateKeyChain::new("id", key, chain)),
        );
        let writer = store
            .writer(password)
            .encryption_algorithm(EncryptionAlgorithm::PbeWithHmacSha256AndAes256);
        writer
            .encryption_iterations(1)
            .mac_iterations(1)
            .write()
            .unwrap()
    }

    /// Returns settings with inline PEM text that has no line breaks, as in a properties file.
    fn settings(&self) -> TlsSettings {
        let chain = self.certificate.pem().replace('\n', " ");
        TlsSettings {
            key_store: Some(KeyStore::Inline {
                chain: chain.clone(),
                key: Secret::new(self.key.serialize_pem().replace('\n', "")),
                key_password: None,
            }),
            trust_store: Some(TrustStore::Inline(chain)),
            client_auth: ClientAuth::Required,
            ..TlsSettings::default()
        }
    }
}

fn of_file(path: &std::path::Path, content: &[u8]) -> TlsSettings {
    std::fs::write(path, content).unwrap();
    TlsSettings {
        key_store: Some(KeyStore::File {
            path: path.into(),
            password: Some(Secret::new("right")),
            key_password: None,
        }),
        ..TlsSettings::default()
    }
}

#[test]
fn a_subject_is_written_as_java_writes_it() {
    let identity = Identity::new(&[
        (DnType::CountryName, "DE"),
        (
            DnType::CustomDnType(vec![1, 2, 840, 113549, 1, 9, 1]),
            "a@b",
        ),
        (DnType::OrganizationName, " Foo, Inc."),
        (DnType::CommonName, "é+x "),
    ]);
    assert_eq!(
        CertificateFacts::of(identity.certificate.der())
            .unwrap()
            .subject,
        r"CN=é\+x\ ,O=\ Foo\, Inc.,1.2.840.113549.1.9.1=#0c03614062,C=DE"
    );
}

#[test]
fn a_store_that_does_not_load_is_refused_with_its_cause() {
    let (folder, identity) = (tempfile::tempdir().unwrap(), Identity::named("a"));
    let mismatched = Identity::named("b").key.serialize_pem() + &identity.certificate.pem();
    for (content, cause) in [
        (
            b"\xce\xce\xce\xce\0\0\0\x02".to_vec(),
            "keytool -importkeystore",
        ),
        (
            b"\xfe\xed\xfe\xed\0\0\0\x02".to_vec(),
            "JKS file is cut short",
        ),
        (b"text".to_vec(), "neither PEM nor PKCS12"),
        (identity.pkcs12("other"), "ssl.keystore.password is wrong"),
        (identity.certificate.pem().into(), "no private key"),
        (identity.key.serialize_pem().into(), "no certificate"),
        (
            identity.pem()[..identity.pem().len() - 60].into(),
            "cut short",
        ),
        (identity.certificate.der().to_vec(), "-inform DER"),
        (
            (identity.certificate.pem() + KEY_WITH_MD5_AND_DES).into(),
            "obsolete cipher",
        ),
        (mismatched.into(), "does not belong"),
    ] {
        let refused = ServerTls::check(&of_file(&folder.path().join("store"), &content));
        let refused = refused.unwrap_err().to_string();
        assert!(refused.contains(cause), "{cause}: {refused}");
    }
}

#[test]
fn a_reload_takes_a_good_store_and_keeps_the_old_one_for_a_bad_store() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("store.jks");
    let server = ServerTls::load(
        "SSL",
        of_file(&path, Identity::named("first").pem().as_bytes()),
    )
    .unwrap();
    let after_writing = |content: &[u8]| {
        std::fs::write(&path, content).unwrap();
        server.reload_if_changed();
        (server.certificate().subject, server.is_stale())
    };
    assert_eq!(after_writing(b""), ("CN=first".into(), true));
    assert_eq!(
        after_writing(&Identity::named("second").pkcs12("right")),
        ("CN=second".into(), false)
    );
}

#[test]
fn a_damaged_store_or_certificate_never_panics_and_a_damaged_pkcs12_gives_no_other_certificate() {
    let mut random = StdRng::seed_from_u64(test_seed());
    let (folder, identity) = (tempfile::tempdir().unwrap(), Identity::named("a"));
    let mut damaged = |sound: &[u8]| {
        let mut bytes = sound.to_vec();
        let at = random.random_range(0..bytes.len());
        match random.random_range(0..4) {
            0 => bytes.truncate(at),
            _ => bytes[at] ^= 1 << random.random_range(0..8),
        }
        bytes
    };
    let (path, pkcs12) = (folder.path().join("store"), identity.pkcs12("right"));
    for _ in 0..300 {
        drop(CertificateFacts::of(&damaged(identity.certificate.der())));
        drop(ServerTls::check(&of_file(
            &path,
            &damaged(identity.pem().as_bytes()),
        )));
        if let Ok(server) = ServerTls::load("SSL", of_file(&path, &damaged(&pkcs12))) {
            assert_eq!(server.certificate().subject, "CN=a");
        }
    }
}

/// Opens a TLS connection over loopback, and returns the client's end and the server's end.
async fn connected(
    server: &ServerTls,
    client: Arc<rustls::ClientConfig>,
    host: &str,
) -> Result<(Connection, Connection), TlsFailure> {
    let listener = bind(([127, 0, 0, 1], 0).into(), 1)
        .unwrap()
        .remove(0)
        .open();
    let near = Connection::connect(listener.local_addr()).await.unwrap();
    let far = listener.accept().await.unwrap().into_connection();
    let (connected, accepted) = zip(
        near.connect_tls(client, host),
        far.accept_tls(server, HandshakePriority::Low),
    )
    .await;
    connected.and(accepted).map(|_| (near, far))
}

#[test]
fn the_host_name_check_can_be_turned_off_but_the_check_of_the_ca_cannot() {
    let settings = Identity::named("a").settings();
    let server = ServerTls::load("SSL", settings.clone()).unwrap();
    block_on(async {
        for (settings, verifies_host_name, cause) in [
            (settings.clone(), true, Some(FailureCause::WrongHost)),
            (settings, false, None),
            (
                Identity::named("b").settings(),
                false,
                Some(FailureCause::UnknownCa),
            ),
        ] {
            let client = client_config(&TlsSettings {
                verifies_host_name,
                ..settings
            })
            .unwrap();
            let failure = connected(&server, client, "other.example").await.err();
            assert_eq!(failure.map(|failure| failure.cause), cause);
        }
    });
}

async fn read_exactly(
    reader: &mut Reader,
    mut out: &mut [u8],
    mut before_read: impl FnMut(usize) -> usize,
) {
    while !out.is_empty() {
        let room = before_read(out.len()).min(out.len());
        let bytes = reader.read(&mut out[..room]).await.unwrap();
        assert!(bytes > 0, "the stream ended early");
        out = &mut out[bytes..];
    }
}

#[test]
fn bytes_survive_any_sizes_of_reads_and_writes_a_low_water_mark_and_a_move_of_the_socket() {
    const MOVE_AT: usize = 12;
    let mut random = StdRng::seed_from_u64(test_seed());
    let mut sent = vec![0; 6 << 20];
    random.fill(&mut sent[..]);
    for protocol in ["TLSv1.2", "TLSv1.3"] {
        let settings = TlsSettings {
            protocols: vec![protocol.into()],
            ..Identity::named("a").settings()
        };
        let server = ServerTls::load("SSL", settings).unwrap();
        let mut size = || -> usize {
            let bits: u32 = random.random_range(0..20);
            random.random_range(1..=1usize << bits)
        };
        let (mut parts, mut rest) = (Vec::new(), &sent[..]);
        while !rest.is_empty() {
            parts.push(IoSlice::new(
                rest.split_off(..size().min(rest.len())).unwrap(),
            ));
        }
        let mut received = vec![0; sent.len()];
        block_on(async {
            let (near, far) = connected(&server, server.client_config().unwrap(), "localhost")
                .await
                .unwrap();
            let (mut near_reader, mut near_writer) = near.split();
            let send = async {
                near_writer.write_all(&mut parts, || {}).await.unwrap();
                assert_eq!(near_reader.read(&mut [0]).await.unwrap(), 0);
            };
            let receive = async {
                let (mut reader, writer) = far.split();
                read_exactly(&mut reader, &mut received[..MOVE_AT], |left| left).await;
                yield_now().await;
                let moved = reader.release(writer).unwrap().into_connection();
                let mark = moved.low_water_mark();
                let (mut reader, mut writer) = moved.split();
                read_exactly(&mut reader, &mut received[MOVE_AT..], |left| {
                    mark.set(left.min(256 * 1024));
                    size()
                })
                .await;
                writer.finish();
            };
            timeout(Duration::from_secs(60), zip(send, receive))
                .await
                .expect("no wait lasts for ever");
        });
        assert!(received == sent, "{protocol}");
    }
}
