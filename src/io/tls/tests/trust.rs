//! Which certificates a trust store admits, as a client's, as a server's, and as that of an OAuth issuer.

use std::io::{Read, Write};
use std::net::TcpListener;

use rcgen::{
    BasicConstraints, CustomExtension, ExtendedKeyUsagePurpose, GeneralSubtree, IsCa, Issuer,
    KeyUsagePurpose, NameConstraints, date_time_ymd,
};

use super::*;
use crate::download::Download;

pub(super) struct Party {
    pub params: CertificateParams,
    pub identity: Identity,
    /// The certificates of its issuers, as PEM.
    pub chain: String,
}

pub(super) fn issue(
    name: &str,
    by: Option<&Party>,
    adjust: impl FnOnce(&mut CertificateParams),
) -> Party {
    let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::ExplicitNoCa;
    params.use_authority_key_identifier_extension = true;
    adjust(&mut params);
    let key = KeyPair::generate().unwrap();
    let certificate = match by {
        Some(by) => params.signed_by(&key, &Issuer::from_params(&by.params, &by.identity.key)),
        None => params.self_signed(&key),
    };
    let certificate = certificate.unwrap();
    Party {
        params,
        identity: Identity { certificate, key },
        chain: by.map_or_else(String::new, |by| by.identity.certificate.pem() + &by.chain),
    }
}

pub(super) fn as_ca(params: &mut CertificateParams) {
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
}

pub(super) fn with_critical_policy(params: &mut CertificateParams) {
    let any_policy = b"\x30\x08\x30\x06\x06\x04\x55\x1d\x20\x00";
    let mut policies = CustomExtension::from_oid_content(&[2, 5, 29, 32], any_policy.to_vec());
    policies.set_criticality(true);
    params.custom_extensions.push(policies);
}

pub(super) fn settings(own: &Party, trusted: &[&Party]) -> TlsSettings {
    let trusted = trusted.iter().map(|party| party.identity.certificate.pem());
    TlsSettings {
        key_store: Some(KeyStore::Inline {
            chain: own.identity.certificate.pem() + &own.chain,
            key: Secret::new(own.identity.key.serialize_pem()),
            key_password: None,
        }),
        trust_store: Some(TrustStore::Inline(trusted.collect())),
        client_auth: ClientAuth::Required,
        ..TlsSettings::default()
    }
}

pub(super) fn handshake(client: &TlsSettings, server: TlsSettings) -> Result<(), TlsFailure> {
    let server = ServerTls::load("SSL", server).unwrap();
    let client = client_config(client).unwrap();
    block_on(async { connected(&server, client, "localhost").await.map(drop) })
}

fn download(from: &Party, trusted: &[&Party]) -> std::io::Result<Vec<u8>> {
    let settings = TlsSettings {
        client_auth: ClientAuth::None,
        ..settings(from, trusted)
    };
    let roots = trusted_certificates(settings.trust_store.as_ref().unwrap()).unwrap();
    let config = ServerTls::load("HTTPS", settings).unwrap().config();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let server = std::thread::spawn(move || {
        let session = rustls::ServerConnection::new(config).unwrap();
        let mut stream = rustls::StreamOwned::new(session, listener.accept().unwrap().0);
        if stream.read(&mut [0; 4096]).is_ok() {
            let response = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}";
            stream.write_all(response).unwrap();
        }
    });
    let download = Download::new(&format!("https://localhost:{port}/"), Some(roots)).unwrap();
    let document = download.read(2, Duration::from_secs(60));
    server.join().unwrap();
    document
}

/// Returns why a trust store of `trusted` refuses the certificate of `party`. Empty if it is accepted in every role. Asserts that all roles agree.
fn refusals(party: &Party, trusted: &[&Party]) -> Vec<String> {
    let ca = issue("ca of the other side", None, as_ca);
    let other = issue("other side", Some(&ca), |_| {});
    let (own, other) = (settings(party, &[&ca]), settings(&other, trusted));
    let mut verdicts = vec![download(party, trusted).err().map(|e| e.to_string())];
    let mut note = |verdict: Result<(), TlsFailure>| {
        verdicts.push(verdict.err().map(|failure| failure.message));
    };
    for client_auth in [ClientAuth::Required, ClientAuth::Requested] {
        let mut server = other.clone();
        server.client_auth = client_auth;
        note(handshake(&own, server));
    }
    for verifies_host_name in [true, false] {
        let mut client = other.clone();
        client.verifies_host_name = verifies_host_name;
        note(handshake(&client, own.clone()));
    }
    let agree = verdicts.iter().all(Option::is_some) || verdicts.iter().all(Option::is_none);
    assert!(agree, "{verdicts:?}");
    verdicts.into_iter().flatten().collect()
}

#[track_caller]
fn assert_admitted(party: &Party, trusted: &[&Party]) {
    assert_eq!(refusals(party, trusted), [""; 0]);
}

#[track_caller]
fn assert_refused(party: &Party, trusted: &[&Party], cause: &str) {
    let refusals = refusals(party, trusted);
    let has_cause = refusals.iter().all(|refusal| refusal.contains(cause));
    assert!(!refusals.is_empty() && has_cause, "{refusals:?}");
}

#[test]
fn an_entry_that_is_no_ca_admits_itself_and_nothing_that_it_signs() {
    let (company, unrelated) = (issue("company", None, as_ca), issue("ca", None, as_ca));
    for alice in [
        issue("alice", None, |_| {}),
        issue("alice", None, |params| params.is_ca = IsCa::NoCa),
        issue("alice", Some(&company), |_| {}),
    ] {
        for trusted in [&[&alice][..], &[&unrelated, &alice]] {
            let admin = issue("admin", Some(&alice), |_| {});
            assert_refused(&admin, trusted, "not a CA");
            let own_ca = issue("own ca", Some(&alice), as_ca);
            assert_refused(&issue("admin", Some(&own_ca), |_| {}), trusted, "");
            assert_refused(&issue("alice", Some(&alice), |_| {}), trusted, "");
            assert_refused(&issue("bob", Some(&company), |_| {}), trusted, "not signed");
            assert_admitted(&alice, trusted);
        }
    }
}

#[test]
fn a_ca_admits_what_it_signs_unless_its_key_usage_forbids_signing() {
    let with_usage = |usages: &[KeyUsagePurpose]| {
        issue("ca", None, |params| {
            as_ca(params);
            params.key_usages = usages.to_vec();
        })
    };
    let pinned = issue("alice", None, |_| {});
    for ca in [with_usage(&[]), with_usage(&[KeyUsagePurpose::KeyCertSign])] {
        let intermediate = issue("intermediate", Some(&ca), as_ca);
        assert_admitted(&issue("bob", Some(&intermediate), |_| {}), &[&pinned, &ca]);
    }
    let ca = with_usage(&[KeyUsagePurpose::DigitalSignature]);
    assert_refused(&issue("bob", Some(&ca), |_| {}), &[&ca], "not a CA");
}

#[test]
fn a_trusted_certificate_still_needs_valid_dates_the_right_usage_and_the_host_name() {
    let expired = issue("a", None, |params| {
        params.not_after = date_time_ymd(2001, 1, 1)
    });
    assert_refused(&expired, &[&expired], "expired");
    let early = issue("a", None, |params| {
        params.not_before = date_time_ymd(3001, 1, 1)
    });
    assert_refused(&early, &[&early], "not valid yet");
    let for_code = issue("a", None, |params| {
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::CodeSigning];
    });
    assert_refused(&for_code, &[&for_code], "extended key usage");
    let elsewhere = issue("a", None, |params| {
        params.subject_alt_names = vec![rcgen::SanType::DnsName("other".try_into().unwrap())];
    });
    let both = settings(&elsewhere, &[&elsewhere]);
    let failure = handshake(&both, both.clone()).unwrap_err();
    assert_eq!(failure.cause, FailureCause::WrongHost);
}

#[test]
fn an_intermediate_ca_needs_key_cert_sign_and_a_leaf_needs_digital_signature() {
    let root = issue("root", None, as_ca);
    let below_ca_with = |usage| {
        let intermediate = issue("intermediate", Some(&root), |params| {
            as_ca(params);
            params.key_usages = vec![usage];
        });
        issue("bob", Some(&intermediate), |_| {})
    };
    assert_admitted(&below_ca_with(KeyUsagePurpose::KeyCertSign), &[&root]);
    assert_refused(
        &below_ca_with(KeyUsagePurpose::CrlSign),
        &[&root],
        "keyCertSign",
    );
    let leaf_with = |usage| issue("bob", Some(&root), |params| params.key_usages = vec![usage]);
    assert_admitted(&leaf_with(KeyUsagePurpose::DigitalSignature), &[&root]);
    assert_refused(
        &leaf_with(KeyUsagePurpose::KeyAgreement),
        &[&root],
        "digitalSignature",
    );
}

#[test]
fn any_extended_key_usage_allows_both_roles_and_that_of_a_ca_is_ignored() {
    let root = issue("root", None, as_ca);
    let intermediate = issue("intermediate", Some(&root), |params| {
        as_ca(params);
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::EmailProtection];
    });
    let leaf_for = |purpose| {
        issue("bob", Some(&intermediate), |params| {
            params.extended_key_usages = vec![purpose]
        })
    };
    assert_admitted(&leaf_for(ExtendedKeyUsagePurpose::Any), &[&root]);
    assert_refused(
        &leaf_for(ExtendedKeyUsagePurpose::EmailProtection),
        &[&root],
        "extended key usage",
    );
}

#[test]
fn constraints_on_host_names_are_enforced() {
    let root = issue("root", None, as_ca);
    let below_ca_for = |subtree| {
        let intermediate = issue("intermediate", Some(&root), |params| {
            as_ca(params);
            params.name_constraints = Some(NameConstraints {
                permitted_subtrees: vec![subtree],
                excluded_subtrees: Vec::new(),
            });
        });
        issue("bob", Some(&intermediate), |_| {})
    };
    assert_admitted(
        &below_ca_for(GeneralSubtree::DnsName("localhost".into())),
        &[&root],
    );
    let outside = below_ca_for(GeneralSubtree::DnsName("example.com".into()));
    assert_refused(&outside, &[&root], "name constraints of its CA");
}

#[test]
fn a_critical_policy_is_named_and_is_no_obstacle_in_the_trust_store() {
    let root = issue("root", None, as_ca);
    let intermediate = issue("intermediate", Some(&root), |params| {
        as_ca(params);
        with_critical_policy(params);
    });
    let bob = issue("bob", Some(&intermediate), |_| {});
    assert_refused(&bob, &[&root], "(2.5.29.32): add that CA");
    assert_admitted(&bob, &[&intermediate]);

    let (alice, server) = (
        issue("alice", Some(&root), with_critical_policy),
        issue("server", Some(&root), |_| {}),
    );
    assert_refused(&alice, &[&root], "(2.5.29.32): issue it again");
    for protocol in ["TLSv1.2", "TLSv1.3"] {
        let client = TlsSettings {
            protocols: vec![protocol.into()],
            ..settings(&alice, &[&root])
        };
        assert_eq!(handshake(&client, settings(&server, &[&alice])), Ok(()));
    }
}

#[test]
fn a_ca_certificate_is_a_party_only_if_it_is_itself_in_the_trust_store() {
    let root = issue("root", None, as_ca);
    assert_admitted(&root, &[&root]);
    assert_refused(&issue("other", None, as_ca), &[&root], "not signed");
    assert_refused(
        &issue("intermediate", Some(&root), as_ca),
        &[&root],
        "is a CA certificate",
    );
}

#[test]
fn a_trusted_certificate_is_refused_without_its_private_key() {
    use rustls::sign::{CertifiedKey, SingleCertAndKey};
    let server = issue("server", None, |_| {});
    let provider = rustls::crypto::aws_lc_rs::default_provider();
    for alice in [
        issue("alice", None, |_| {}),
        issue("alice", None, with_critical_policy),
    ] {
        for protocol in ["TLSv1.2", "TLSv1.3"] {
            let own = TlsSettings {
                protocols: vec![protocol.into()],
                ..settings(&alice, &[&server])
            };
            let other_key = KeyPair::generate()
                .unwrap()
                .serialize_der()
                .try_into()
                .unwrap();
            let other_key = provider.key_provider.load_private_key(other_key).unwrap();
            let mismatched =
                CertifiedKey::new(vec![alice.identity.certificate.der().clone()], other_key);
            let mut client = rustls::ClientConfig::clone(&client_config(&own).unwrap());
            client.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(mismatched));
            let listener = ServerTls::load("SSL", settings(&server, &[&alice])).unwrap();
            let outcome = block_on(async {
                connected(&listener, Arc::new(client), "localhost")
                    .await
                    .map(drop)
            });
            assert!(outcome.is_err(), "{protocol}");
        }
    }
}
