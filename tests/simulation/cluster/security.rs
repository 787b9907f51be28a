//! ACLs, SCRAM credentials and quotas through restarts, snapshots and failovers. These steps follow all other steps of a seed.
//!
//! The cluster allows what no ACL covers, and each round adds an ACL that denies one topic. So a broker that serves before it has loaded
//! its ACLs, or with the ACLs of its previous run, answers a request that it must deny.
//! The last broker lacks the authorizer's configs, and must enforce the cluster's ACLs anyway.

use std::net::SocketAddr;
use std::time::Duration;

use corelog_base::model::ScramMechanism;
use corelog_base::protocol::versions::served;
use corelog_io::executor::sleep;
use corelog_metadata::{AclFilter, MetadataImage, QuotaEntity, QuotaName};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterUserScramCredentialsRequest, CreateAclsRequest,
    DeleteAclsRequest, MetadataRequest,
};
use kafka_protocol::protocol::Request;
use rand::RngExt;

use super::stage::{RECOVERS_WITHIN_MS, Stage};
use crate::admin::topic_name;
use crate::wire::Client;

const ROUND_COUNT: usize = 4;

/// Each round's topic has an ACL for each of these principals, so that the metadata log soon needs a snapshot. The last ACL is deleted.
const PRINCIPALS: [&str; 4] = [
    "User:ANONYMOUS",
    "User:second",
    "User:third",
    "User:deleted",
];

const QUOTA_KEY: &str = "producer_byte_rate";
const QUOTA: f64 = 1e6;

pub fn check(stage: &mut Stage) -> Option<()> {
    let last = stage.machines.len() - 1;
    let unconfigured = (last > stage.first_broker).then_some(last);
    for at in (0..=last).filter(|at| Some(*at) != unconfigured) {
        let machine = &mut stage.machines[at];
        machine.set(
            "authorizer.class.name",
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        );
        machine.set("allow.everyone.if.no.acl.found", "true");
        stage.kill(at);
    }
    for round in 0..ROUND_COUNT {
        await_healthy(stage)?;
        change_around_restart(stage, format!("secret-{round}"))?;
    }
    await_healthy(stage)?;
    expect_denial(stage, last, "secret-0".into(), "ignores the cluster's ACLs")?;
    (0..stage.machines.len()).for_each(|at| stage.lose_power(at));
    await_healthy(stage)?;
    stage.expect(
        "every node has the acknowledged ACLs, credentials and quotas",
        RECOVERS_WITHIN_MS,
        |stage| {
            stage.views().all(|view| {
                (0..ROUND_COUNT).all(|round| has_changes(&view.image, &format!("secret-{round}")))
            })
        },
    )
}

/// The restarted broker is often the active controller. It misses the changes if the other voters are a majority.
fn change_around_restart(stage: &mut Stage, name: String) -> Option<()> {
    let view = stage.views().next()?;
    let any = stage
        .rng
        .random_range(stage.first_broker..stage.machines.len());
    let controller = view.leader.map(|node| node.0 as usize);
    let at = controller
        .filter(|at| *at >= stage.first_broker && stage.rng.random())
        .unwrap_or(any);
    if view.image.nodes().voters().count() >= 3 {
        stage.kill(at);
    }
    let mut others = (stage.first_broker..stage.machines.len()).filter(|other| *other != at);
    let other = stage.machines[others.next()?].broker.address();
    let changed = name.clone();
    let changes = stage
        .world
        .spawn_on(stage.client_host, "admin", move || change(other, changed));
    stage.expect(
        "security changes are acknowledged",
        RECOVERS_WITHIN_MS,
        |_| changes.is_finished(),
    )?;
    if stage.rng.random() {
        stage.lose_power(at);
    } else {
        stage.kill(at);
    }
    expect_denial(stage, at, name, "serves before it has loaded its ACLs")
}

/// Starts the nodes that are down. Fails with `violation` unless node `at` denies the topic.
fn expect_denial(stage: &mut Stage, at: usize, topic: String, violation: &str) -> Option<()> {
    let broker = stage.machines[at].broker.address();
    let probe = (stage.world).spawn_on(stage.client_host, "probe", move || {
        first_answer(broker, topic)
    });
    stage.expect("a restarted broker answers", RECOVERS_WITHIN_MS, |stage| {
        stage.start_all();
        probe.is_finished()
    })?;
    let code = probe.join();
    if code != ResponseError::TopicAuthorizationFailed.code() {
        (stage.world).fail(format!("node {at} {violation}: error code {code}"));
    }
    Some(())
}

fn await_healthy(stage: &mut Stage) -> Option<()> {
    stage.expect("the cluster is whole again", RECOVERS_WITHIN_MS, |stage| {
        stage.start_all();
        stage.is_healthy()
    })
}

/// `name` is the name of a topic, of a SCRAM user and of a user with a quota.
async fn change(broker: SocketAddr, name: String) {
    let (topic, literal, all, deny) = (2, 3, 2, 2);
    let creations = PRINCIPALS.map(|principal| {
        AclCreation::default()
            .with_resource_type(topic)
            .with_resource_name(name.clone().into())
            .with_resource_pattern_type(literal)
            .with_principal(principal.into())
            .with_host("*".into())
            .with_operation(all)
            .with_permission_type(deny)
    });
    let request = CreateAclsRequest::default().with_creations(creations.into());
    insist(broker, &request, |response| {
        response.results.iter().all(|result| result.error_code == 0)
    })
    .await;

    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(topic)
        .with_resource_name_filter(Some(name.clone().into()))
        .with_principal_filter(Some(PRINCIPALS[3].into()))
        .with_host_filter(None)
        .with_operation(all)
        .with_permission_type(deny);
    let request = DeleteAclsRequest::default().with_filters(vec![filter]);
    insist(broker, &request, |response| {
        response.filter_results[0].error_code == 0
    })
    .await;

    let credential = ScramCredentialUpsertion::default()
        .with_name(name.clone().into())
        .with_mechanism(ScramMechanism::Sha256.code())
        .with_iterations(4096)
        .with_salt(name.clone().into())
        .with_salted_password(vec![7; 32].into());
    let request = AlterUserScramCredentialsRequest::default().with_upsertions(vec![credential]);
    insist(broker, &request, |response| {
        response.results[0].error_code == 0
    })
    .await;

    let user = EntityData::default()
        .with_entity_type("user".into())
        .with_entity_name(Some(name.into()));
    let quota = OpData::default()
        .with_key(QUOTA_KEY.into())
        .with_value(QUOTA);
    let entry = EntryData::default()
        .with_entity(vec![user])
        .with_ops(vec![quota]);
    let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
    insist(broker, &request, |response| {
        response.entries[0].error_code == 0
    })
    .await;
}

fn has_changes(image: &MetadataImage, name: &str) -> bool {
    let acls = image.acls().matching(&AclFilter {
        name: Some(name.into()),
        ..AclFilter::default()
    });
    let credential = image.scram_credentials().get(name, ScramMechanism::Sha256);
    let entity = QuotaEntity::Client {
        user: Some(QuotaName::Named(name.into())),
        client_id: None,
    };
    acls.iter()
        .map(|acl| acl.principal.as_str())
        .eq(PRINCIPALS[..3].iter().copied())
        && credential.is_some_and(|credential| credential.salt == name.as_bytes())
        && image.client_quotas().get(&entity, QUOTA_KEY) == Some(QUOTA)
}

/// The error code for the topic in the first Metadata response that the broker sends.
async fn first_answer(broker: SocketAddr, topic: String) -> i16 {
    let topic = MetadataRequestTopic::default().with_name(Some(topic_name(&topic)));
    let request = MetadataRequest::default().with_topics(Some(vec![topic]));
    insist(broker, &request, |_| true).await.topics[0].error_code
}

pub(super) async fn insist<R: Request<Response: std::fmt::Debug> + std::fmt::Debug>(
    broker: SocketAddr,
    request: &R,
    is_done: impl Fn(&R::Response) -> bool,
) -> R::Response {
    let version = served(R::KEY).expect("the API is supported").max;
    let mut client = Client::new(broker, "security");
    loop {
        match client.ask(version, request).await {
            Ok(response) if is_done(&response) => return response,
            Ok(_) | Err(_) => sleep(Duration::from_millis(5)).await,
        }
    }
}
