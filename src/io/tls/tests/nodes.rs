//! Which certificates the peer listener accepts, from other nodes and as its own.

use rcgen::ExtendedKeyUsagePurpose::{self, ClientAuth as ForClients, ServerAuth as ForServers};
use rcgen::KeyUsagePurpose;

use super::trust::{Party, as_ca, handshake, issue, settings, with_critical_policy};
use super::*;

fn node_for(purpose: ExtendedKeyUsagePurpose, name: &str, ca: &Party) -> Party {
    issue(name, Some(ca), |params| {
        params.extended_key_usages = vec![purpose]
    })
}

#[test]
fn a_server_certificate_connects_to_the_peer_listener_but_not_to_a_client_listener() {
    let ca = issue("ca", None, as_ca);
    let own = settings(&node_for(ForServers, "node", &ca), &[&ca]);
    let peer = ServerTls::load_for_nodes("peer", own.clone()).unwrap();
    peer.check_node_certificate().unwrap();
    let client = peer.client_config().unwrap();
    block_on(async { connected(&peer, client, "localhost").await.map(drop) }).unwrap();
    let failure = handshake(&own, own.clone()).unwrap_err();
    assert!(failure.message.contains("needs clientAuth"), "{failure}");
}

#[test]
fn a_certificate_that_other_nodes_refuse_fails_the_check_at_start_with_its_cause() {
    let (ca, other_ca) = (issue("ca", None, as_ca), issue("other", None, as_ca));
    let check = |node: &Party| {
        let peer = ServerTls::load_for_nodes("peer", settings(node, &[&ca])).unwrap();
        peer.check_node_certificate()
            .map_err(|error| error.to_string())
    };
    let cannot_sign = issue("node", Some(&ca), |params| {
        params.key_usages = vec![KeyUsagePurpose::KeyAgreement]
    });
    for (node, cause) in [
        (node_for(ForClients, "node", &ca), "needs serverAuth"),
        (cannot_sign, "digitalSignature"),
        (issue("node", Some(&ca), with_critical_policy), "2.5.29.32"),
        (issue("node", Some(&ca), as_ca), "is a CA certificate"),
    ] {
        let refused = check(&node).unwrap_err();
        assert!(refused.contains(cause), "{cause}: {refused}");
    }
    // The check passes a certificate of an unknown CA and a self-signed one, because the trust stores of the other nodes may accept them.
    assert_eq!(check(&issue("node", Some(&other_ca), |_| {})), Ok(()));
    assert_eq!(check(&issue("node", None, as_ca)), Ok(()));
}

#[test]
fn a_reload_keeps_the_old_certificate_if_other_nodes_would_refuse_the_new_one() {
    let (ca, new_ca) = (issue("ca", None, as_ca), issue("new", None, as_ca));
    let first = issue("first", Some(&ca), |_| {});
    let peer = ServerTls::load_for_nodes("peer", settings(&first, &[&ca])).unwrap();
    let after = |node: &Party, trusted: &[&Party]| {
        peer.follow(settings(node, trusted));
        (peer.certificate().subject, peer.is_stale())
    };
    let second = node_for(ForServers, "second", &new_ca);
    assert_eq!(
        after(&node_for(ForClients, "client", &ca), &[&ca]),
        ("CN=first".into(), true)
    );
    assert_eq!(after(&second, &[&ca]), ("CN=first".into(), true));
    assert_eq!(after(&second, &[&ca, &new_ca]), ("CN=second".into(), false));
    assert_eq!(after(&second, &[&ca]), ("CN=second".into(), false));
}
