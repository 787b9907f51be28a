use crate::io::simulation::DiskFaults;
use crate::metrics::Counter;
use crate::model::Offset;
use crate::model::limits::PAGE_BYTES;
use crate::shard::command::PartitionError;
use crate::shard::test_shard::TestShard;

#[test]
fn the_batches_of_one_turn_share_a_write() {
    TestShard::run(async |shard| {
        let partition = shard.create("t", &[]).await;
        shard.produce(&partition, 10).await.unwrap();
        let before = shard.figures.counter(Counter::DiskWriteBytes);
        for ack in [10; 5].map(|bytes| shard.produce(&partition, bytes)) {
            ack.await.unwrap();
        }
        assert_eq!(
            shard.figures.counter(Counter::DiskWriteBytes) - before,
            PAGE_BYTES as u64
        );
    });
}

#[test]
fn a_failed_write_is_not_confirmed_and_takes_the_log_directory_offline() {
    TestShard::run(async |shard| {
        let partition = shard.create("t", &[]).await;
        shard.produce(&partition, 10).await.unwrap();
        shard.disk.set_faults(DiskFaults {
            fails: 1.0,
            ..DiskFaults::default()
        });
        assert!(shard.produce(&partition, 10).await.is_err());
        assert!(shard.parts.context.log_dir().failure().is_some());
        assert_eq!(partition.replica.borrow().high_watermark(), Offset(1));
    });
}

#[test]
fn a_write_outlasts_a_shortage_of_descriptors() {
    TestShard::run(async |shard| {
        let partition = shard.create("t", &[]).await;
        shard.produce(&partition, 10).await.unwrap();
        shard.parts.context.files().close_log(partition.log_id());
        shard.disk.set_faults(DiskFaults {
            no_descriptor: 1.0,
            ..DiskFaults::default()
        });
        let waiting = shard.produce(&partition, 40_000);
        shard.pass(30).await;
        assert!(matches!(
            shard.produce(&partition, 10).await,
            Err(PartitionError::Shortage(_))
        ));
        shard.disk.set_faults(DiskFaults::default());
        assert_eq!(waiting.await.unwrap(), Offset(1));
    });
}
