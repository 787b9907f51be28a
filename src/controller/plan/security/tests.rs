use super::*;
use crate::log::CHANGE_BYTES_MAX;
use corelog_base::model::{ScramCredential, ScramMechanism};
use corelog_metadata::{
    ClusterId, Operation, PatternType, Permission, QuotaEntity, QuotaName, ResourceType,
    decode_records, encode_records, layout_version_of,
};

fn empty() -> MetadataImage {
    MetadataImage::new(ClusterId::from_bits(1))
}

fn acl(name: &str) -> Acl {
    Acl {
        resource_type: ResourceType::Topic,
        pattern_type: PatternType::Literal,
        name: name.into(),
        principal: "User:ann".into(),
        host: "*".into(),
        operation: Operation::Read,
        permission: Permission::Allow,
    }
}

fn scram(user: &str, is_set: bool) -> ScramChange {
    let credential = is_set.then(|| ScramCredential {
        salt: vec![201; 16],
        stored_key: vec![202; 32],
        server_key: vec![203; 32],
        iterations: 4096,
    });
    ScramChange {
        is_initial: false,
        user: user.into(),
        credentials: vec![(ScramMechanism::Sha256, credential)],
    }
}

fn quota(user: &str, value: Option<f64>) -> QuotaChange {
    QuotaChange {
        entity: QuotaEntity::Client {
            user: Some(QuotaName::Named(user.into())),
            client_id: Some(QuotaName::Default),
        },
        values: vec![("producer_byte_rate".into(), value)],
    }
}

fn one_of_each(image: &MetadataImage) -> Vec<MetadataRecord> {
    [
        create_acls(image, &[acl("a"), acl("b"), acl("a")]).records,
        alter_scram_credentials(image, &[scram("ann", true)]).records,
        alter_client_quotas(image, &[quota("ann", Some(1.5))]).records,
    ]
    .concat()
}

#[test]
fn a_snapshot_holds_all_three_tables_and_debug_output_no_key() {
    let image = empty().apply(&one_of_each(&empty())).unwrap();
    let records = image.to_records();
    assert_eq!(layout_version_of(&records), 5);
    let records = decode_records(5, &encode_records(&records)).unwrap();
    let restored = MetadataImage::from_records(&records).unwrap();
    assert_eq!(restored, image);
    assert_eq!(restored.acls().count(), 2);
    let entity = quota("ann", None).entity;
    let rate = restored.client_quotas().get(&entity, "producer_byte_rate");
    assert_eq!(rate, Some(1.5));
    let credentials = format!("{:?}", restored.scram_credentials());
    assert!(credentials.contains("4096") && !credentials.contains("20"));
}

#[test]
fn an_initial_user_is_created_only_in_a_cluster_that_never_had_a_user() {
    let initial = ScramChange {
        is_initial: true,
        ..scram("ann", true)
    };
    let mut image = empty();
    for (change, user_count) in [(initial.clone(), 1), (scram("ann", false), 0), (initial, 0)] {
        let plan = alter_scram_credentials(&image, &[change]);
        assert!(plan.results[0].is_ok());
        if !plan.records.is_empty() {
            image = image.apply(&plan.records).unwrap();
        }
        assert_eq!(image.scram_credentials().user_count(), user_count);
    }
}

#[test]
fn a_removal_leaves_the_other_entries_and_tables_alone() {
    let before = empty().apply(&one_of_each(&empty())).unwrap();
    let filter = AclFilter {
        name: Some("a".into()),
        ..AclFilter::default()
    };
    let plan = delete_acls(&before, &[filter.clone(), filter]);
    assert_eq!(plan.records.len(), 1);
    assert!(
        plan.results
            .into_iter()
            .all(|found| found.unwrap().len() == 1)
    );
    let after = before.apply(&plan.records).unwrap();
    assert!(after.acls().iter().map(Arc::as_ref).eq([&acl("b")]));
    assert!(Arc::ptr_eq(before.client_quotas(), after.client_quotas()));

    let plan = alter_scram_credentials(&after, &[scram("ann", false), scram("bob", false)]);
    assert!(matches!(
        plan.results[..],
        [Ok(()), Err(SecurityChangeError::NoCredential)]
    ));
    let removals = alter_client_quotas(&after, &[quota("ann", None), quota("bob", None)]);
    let after = after.apply(&[plan.records, removals.records].concat());
    let after = after.unwrap();
    assert!(after.scram_credentials().is_empty() && after.client_quotas().is_empty());
    let restored = MetadataImage::from_records(&after.to_records()).unwrap();
    assert!(restored.has_had_scram_credential() && !empty().has_had_scram_credential());
}

#[test]
fn items_beyond_a_limit_are_refused_and_the_largest_acl_table_fits_a_snapshot() {
    let refused =
        |plan: &SecurityPlan<()>| plan.results.iter().filter(|result| result.is_err()).count();
    let long = "x".repeat(ACL_BYTES_MAX);
    assert_eq!(refused(&create_acls(&empty(), &[acl(&long), acl("a")])), 1);
    assert_eq!(
        refused(&alter_scram_credentials(&empty(), &[scram(&long, true)])),
        1
    );
    assert_eq!(
        refused(&alter_client_quotas(&empty(), &[quota(&long, Some(1.0))])),
        1
    );

    let users: Vec<_> = (0..=SCRAM_USERS_MAX)
        .map(|n| scram(&n.to_string(), true))
        .collect();
    assert_eq!(refused(&alter_scram_credentials(&empty(), &users)), 1);
    let acls: Vec<_> = (0..=ACLS_MAX).map(|n| acl(&format!("{n:<158}"))).collect();
    let plan = create_acls(&empty(), &acls);
    assert_eq!(refused(&plan), 1);
    assert!(encode_records(&plan.records).len() < CHANGE_BYTES_MAX / 2);
}

#[test]
fn quota_entities_and_acls_of_the_largest_size_are_accepted_up_to_their_limits() {
    let first_refused = |plan: SecurityPlan<()>| plan.results.iter().position(Result::is_err);
    let quotas = (0..=QUOTA_ENTITIES_MAX).map(|index| quota(&index.to_string(), Some(1.0)));
    let plan = alter_client_quotas(&empty(), &Vec::from_iter(quotas));
    assert_eq!(first_refused(plan), Some(QUOTA_ENTITIES_MAX));

    let name_bytes = ACL_BYTES_MAX - acl("").text_bytes();
    let count = ACLS_TEXT_BYTES_MAX / ACL_BYTES_MAX;
    let acls = (0..=count).map(|index| acl(&format!("{index:<name_bytes$}")));
    let plan = create_acls(&empty(), &Vec::from_iter(acls));
    assert_eq!(first_refused(plan), Some(count));
}
