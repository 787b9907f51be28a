//! Tests of the record format of `__transaction_state`.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::stage::*;
use crate::transaction::TransactionState;
use crate::transaction::producer_transaction::ProducerTransaction;
use crate::transaction::record::{decode_key, decode_value, encode_key, encode_value};
use corelog_base::model::TransactionOutcome::Commit;
use corelog_base::model::{ProducerId, TimestampMs, TransactionFlow};

fn prepared() -> ProducerTransaction {
    ProducerTransaction {
        started_in: None,
        refused_commit: None,
        producer: producer(7, i16::MAX),
        previous: Some(producer(7, i16::MAX - 1)),
        next_id: Some(ProducerId(8)),
        timeout_ms: 1_000,
        state: TransactionState::Prepare(Commit),
        flow: TransactionFlow::V2,
        partitions: [partition(0), partition(5)].into(),
        started: TimestampMs(1),
        updated: TimestampMs(2),
    }
}

#[test]
fn every_field_survives_and_a_deleted_topic_is_left_out() {
    assert_eq!(&encode_key(&id())[..], b"\0\0\0\x02tx");
    assert_eq!(decode_key(&encode_key(&id())), Ok(id()));
    let value = encode_value(&prepared(), topic_name);
    assert_eq!(decode_value(&value, |_| None), Ok(prepared()));
    let value = encode_value(&prepared(), |_| None);
    assert!(
        decode_value(&value, |_| None)
            .unwrap()
            .partitions
            .is_empty()
    );
}

#[test]
fn a_value_of_version_0_names_its_topics() {
    let fields: [&[u8]; 8] = [
        &0i16.to_be_bytes(),
        &7i64.to_be_bytes(),
        &3i16.to_be_bytes(),
        &1_000i32.to_be_bytes(),
        &[1],
        b"\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\x05",
        &2i64.to_be_bytes(),
        &1i64.to_be_bytes(),
    ];
    let topic_id = |name: &str| (name == "t").then_some(partition(0).topic);
    let expected = ProducerTransaction {
        producer: producer(7, 3),
        previous: None,
        next_id: None,
        state: TransactionState::Ongoing,
        flow: TransactionFlow::Classic,
        partitions: [partition(5)].into(),
        ..prepared()
    };
    assert_eq!(decode_value(&fields.concat(), topic_id), Ok(expected));
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(corelog_io::random::test_seed()), ..ProptestConfig::default() })]

    #[test]
    fn a_damaged_value_is_refused_or_valid(
        damage in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
        end in any::<prop::sample::Index>(),
    ) {
        let mut value = encode_value(&prepared(), topic_name).to_vec();
        prop_assert!(decode_value(&value[..end.index(value.len())], |_| None).is_err());
        for (position, byte) in damage {
            *position.get_mut(&mut value) = byte;
        }
        prop_assert!(decode_key(&value).is_err());
        if let Ok(decoded) = decode_value(&value, |_| None) {
            prop_assert!(decoded.is_valid());
        }
    }
}
