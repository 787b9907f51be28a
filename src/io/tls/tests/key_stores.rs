//! Which key and chain a key store gives. tests/cluster/scenarios/test_tls_parity.py compares more stores with Kafka.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rcgen::{ExtendedKeyUsagePurpose, Issuer, date_time_ymd};

use super::trust::{Party, as_ca, handshake, issue, settings};
use super::*;
use crate::tls::stores;

/// From `keytool -genkeypair -keyalg EC -dname CN=a -validity 36500 -storetype JKS -storepass of-store -keypass of-the-key`.
const JKS: &str = "\
    /u3+7QAAAAIAAAABAAAAAQABYQAAAaLC8AGzAAAAfzB9MA4GCisGAQQBKgIRAQEFAARrSjlGP/WpCKB4X0SB4UXLWw86zVxaMYHCMT3+PEkrkjnJbV7abQuG\
    fRJ5brdNUA8EIZpZS+SuKfMOdGZJEY7lrGllRQkoGI1m39eKTdJe8gFkiqOT3ItjZ/4tuOpW2jGetwOr47OlBbIxWw8AAAABAAVYLjUwOQAAATQwggEwMIHX\
    oAMCAQICCBMWD7dzoA/qMAoGCCqGSM49BAMCMAwxCjAIBgNVBAMTAWEwIBcNMjYxMjI5MTc1MzU4WhgPMjEyNjEyMDUxNzUzNThaMAwxCjAIBgNVBAMTAWEw\
    WTATBgcqhkjOPQIBBggqhkjOPQMBBwNCAATMl6gXAApfXFNORaEX+AVGh7apVh8Ay7+v4426tVK+oqYfgyMadiBs0qrpr6mu0jxQRsvLACC0eXJI7NTLNt6g\
    oyEwHzAdBgNVHQ4EFgQUTGR7EGPcXWyf9vZXVfbWdeIzk/cwCgYIKoZIzj0EAwIDSAAwRQIhANC1fUbn9Ky2+lwcMaIDrm/M+eiJxuDt3pHAE74OalaQAiBd\
    4pCzIffPgITaeKXhtwac7dXEGHTJ7aumByIVnHnQQ5Ymr3ul9hYBoTeeLGsb1ARHlDm1";

/// Builds a PKCS12 key store. Each entry is the owner of a private key, and the certificates to store with that key, in the order given.
fn pkcs12(entries: &[(&Party, &[&rcgen::Certificate])]) -> Vec<u8> {
    let mut store = p12_keystore::KeyStore::new();
    for (index, (owner, certificates)) in entries.iter().enumerate() {
        let key = PrivateKey::from_der(&owner.identity.key.serialize_der()).unwrap();
        let chain = certificates
            .iter()
            .map(|link| Certificate::from_der(link.der()).unwrap());
        let alias = index.to_string();
        let entry = PrivateKeyChain::new(alias.as_str(), key, chain);
        store.add_entry(&alias, KeyStoreEntry::PrivateKeyChain(entry));
    }
    store
        .writer("right")
        .encryption_iterations(1)
        .mac_iterations(1)
        .write()
        .unwrap()
}

fn certificate(party: &Party) -> &rcgen::Certificate {
    &party.identity.certificate
}

#[track_caller]
fn assert_chain(store: &[u8], expected: &[&rcgen::Certificate]) {
    let folder = tempfile::tempdir().unwrap();
    let store = of_file(&folder.path().join("store"), store)
        .key_store
        .unwrap();
    let keys = stores::keys(&store, &rustls::crypto::aws_lc_rs::default_provider()).unwrap();
    let key = keys.best(crate::tls::usage::Role::Server, |_| ());
    assert!(key.cert.iter().eq(expected.iter().map(|link| link.der())));
}

#[test]
fn a_pkcs12_chain_follows_key_identifiers_in_any_order_and_skips_an_expired_issuer() {
    let (root, unrelated) = (issue("root", None, as_ca), issue("unrelated", None, as_ca));
    let (old, new) = (
        issue("ca", Some(&root), as_ca),
        issue("ca", Some(&root), as_ca),
    );
    let mut expired = new.params.clone();
    expired.not_after = date_time_ymd(2001, 1, 1);
    let expired = expired
        .signed_by(
            &new.identity.key,
            &Issuer::from_params(&root.params, &root.identity.key),
        )
        .unwrap();
    let node = issue("node", Some(&new), |_| {});
    let mut stored = [&node, &old, &unrelated, &root, &new]
        .map(certificate)
        .to_vec();
    stored.insert(2, &expired);
    for _ in 0..stored.len() {
        assert_chain(
            &pkcs12(&[(&node, &stored)]),
            &[&node, &new, &root].map(certificate),
        );
        stored.rotate_left(1);
    }
}

#[test]
fn of_several_keys_each_role_uses_one_that_the_other_side_accepts() {
    let (ca, other_ca) = (issue("ca", None, as_ca), issue("other", None, as_ca));
    let only_for = |purpose, by: &Party| {
        issue("own", Some(by), |params| {
            params.extended_key_usages = vec![purpose]
        })
    };
    let owners = [
        issue("expired", Some(&ca), |params| {
            params.not_after = date_time_ymd(2001, 1, 1)
        }),
        only_for(ExtendedKeyUsagePurpose::ClientAuth, &other_ca),
        only_for(ExtendedKeyUsagePurpose::ClientAuth, &ca),
        only_for(ExtendedKeyUsagePurpose::ServerAuth, &ca),
    ];
    let chains = owners.each_ref().map(|owner| [certificate(owner)]);
    let entries: Vec<_> = owners
        .iter()
        .zip(&chains)
        .map(|(owner, chain)| (owner, &chain[..]))
        .collect();
    let folder = tempfile::tempdir().unwrap();
    let both = TlsSettings {
        key_store: of_file(&folder.path().join("store"), &pkcs12(&entries)).key_store,
        ..settings(&ca, &[&ca])
    };
    assert_eq!(handshake(&both, both.clone()), Ok(()));
}

#[test]
fn pem_loads_in_the_forms_that_kafka_reads() {
    let ca = issue("ca", None, as_ca);
    let node = issue("node", Some(&ca), |_| {});
    let usual = node.identity.pem() + &node.chain;
    for text in [
        usual.replace('\n', "\r\n"),
        usual.replace("-----", "----"),
        usual.replace('=', ""),
        usual.replace("CERTIFICATE", "X509 CERTIFICATE"),
        usual.replace("PRIVATE KEY", "RSA PRIVATE KEY"),
        usual.replace(
            "BEGIN PRIVATE KEY-----\n",
            "BEGIN PRIVATE KEY-----\nComment: key-1\n",
        ),
        format!("\u{feff}Bag Attributes\n    friendlyName: node\n{usual}"),
        node.chain.clone() + &node.identity.pem(),
    ] {
        assert_chain(text.as_bytes(), &[&node, &ca].map(certificate));
    }
}

#[test]
fn a_jks_store_loads_with_both_of_its_passwords_and_never_if_it_is_damaged() {
    let folder = tempfile::tempdir().unwrap();
    let (path, sound) = (folder.path().join("store"), STANDARD.decode(JKS).unwrap());
    let subject = |file: &[u8], password: &str, key_password: &str| {
        std::fs::write(&path, file).unwrap();
        let key_store = Some(KeyStore::File {
            path: path.clone(),
            password: Some(Secret::new(password)),
            key_password: Some(Secret::new(key_password)),
        });
        let loaded = ServerTls::load(
            "SSL",
            TlsSettings {
                key_store,
                ..TlsSettings::default()
            },
        );
        loaded
            .map(|tls| tls.certificate().subject)
            .map_err(|error| error.to_string())
    };
    assert_eq!(subject(&sound, "of-store", "of-the-key").unwrap(), "CN=a");
    assert!(
        subject(&sound, "wrong", "of-the-key")
            .unwrap_err()
            .contains("ssl.keystore.password")
    );
    assert!(
        subject(&sound, "of-store", "wrong")
            .unwrap_err()
            .contains("ssl.key.password")
    );
    for at in 0..sound.len() {
        let mut changed = sound.clone();
        changed[at] ^= 0x80;
        for damaged in [&changed[..], &sound[..at]] {
            assert!(subject(damaged, "of-store", "of-the-key").is_err(), "{at}");
        }
    }
}
