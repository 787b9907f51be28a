//! Delivers the controller's metadata updates to the shards, through one queue per shard, and collects each shard's report that it has
//! applied an update.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use corelog_base::metrics::MetricsRegistry;
use corelog_base::model::ShardId;
use corelog_controller::{Followed, MetadataFeed, Reply};
use corelog_io::answer::Answer;
use corelog_io::clock::Clock;
use corelog_io::executor;
use corelog_io::mesh::ForeignSendError;
use corelog_metadata::MetadataImage;
use corelog_shard::call::ReplyTo;
use corelog_shard::command::{Command, Message, MetadataApplied};

use super::shard_queues::ShardQueues;

/// How often the metadata lag of the shards is checked.
const LAG_WATCH_MS: u64 = 500;

/// A shard with this much metadata lag counts as slow. The publisher logs once when a shard becomes slow, and once when it has caught up.
const SLOW_SHARD_MS: u64 = 5_000;

pub struct MetadataPublisher {
    feed: RefCell<MetadataFeed>,
    shards: ShardQueues,
    clock: Clock,
}

impl MetadataPublisher {
    /// Starts a publisher for shards that already have `image`.
    pub fn start(
        image: Arc<MetadataImage>,
        shards: ShardQueues,
        metrics: MetricsRegistry,
    ) -> Rc<Self> {
        let shard_count = u16::try_from(shards.count()).expect("cores are bounded");
        let publisher = Rc::new(Self {
            feed: RefCell::new(MetadataFeed::new(image, shard_count)),
            shards,
            clock: Clock::system(),
        });
        executor::spawn_local(publisher.clone().watch_lag(metrics)).detach();
        publisher
    }

    /// Records `image` as the controller's newest image. `send_next` sends it to the shards.
    pub fn offer(&self, image: &Arc<MetadataImage>) {
        self.feed.borrow_mut().offer(image);
    }

    /// Calls `reply` once every shard has applied all images that were offered so far, or when the wait for a slow shard times out.
    pub fn reply_when_followed(&self, reply: Reply<Followed>) {
        self.feed
            .borrow_mut()
            .reply_when_followed(reply, self.clock.monotonic());
    }

    pub fn send_next(self: &Rc<Self>) {
        let Some(update) = self.feed.borrow_mut().next_update(self.clock.monotonic()) else {
            return self.send_preview();
        };
        // Queue this update for every shard before awaiting any reply, because one shard's reply can trigger the next update.
        let mut reports = Vec::with_capacity(self.shards.count());
        for queue in self.shards.iter() {
            let (reply, report) = ReplyTo::outside();
            let sent = queue.try_send(Message::Command(Command::ApplyMetadata(
                update.clone(),
                reply,
            )));
            let is_full = matches!(sent, Err(ForeignSendError::Full(_)));
            assert!(!is_full, "the queue has room for all updates in flight");
            reports.push(report);
        }
        for (shard, report) in (0..).map(ShardId).zip(reports) {
            executor::spawn_local(self.clone().take_report(shard, report)).detach();
        }
    }

    fn send_preview(self: &Rc<Self>) {
        let Some(image) = self.feed.borrow_mut().next_preview() else {
            return;
        };
        let mut acks = Vec::with_capacity(self.shards.count());
        for queue in self.shards.iter() {
            let (reply, ack) = ReplyTo::outside();
            let command = Command::PreviewMetadata(image.clone(), reply);
            let sent = queue.try_send(Message::Command(command));
            let is_full = matches!(sent, Err(ForeignSendError::Full(_)));
            assert!(!is_full, "the queue has room for one preview");
            acks.push(ack);
        }
        let this = self.clone();
        executor::spawn_local(async move {
            for ack in acks {
                let _ended = ack.await;
                this.feed.borrow_mut().on_previewed();
            }
            this.send_next();
        })
        .detach();
    }

    async fn take_report(self: Rc<Self>, shard: ShardId, report: Answer<MetadataApplied>) {
        // If the shard has exited, no reply comes. Nothing needs to be done then, because the whole process is exiting.
        let Ok(MetadataApplied { version, unopened }) = report.await else {
            return;
        };
        let unopened = unopened.into_iter().map(|it| (it.partition.topic, it.why));
        self.feed.borrow_mut().on_applied(shard, version, unopened);
        self.send_next();
    }

    async fn watch_lag(self: Rc<Self>, metrics: MetricsRegistry) {
        let mut were_slow = vec![false; self.shards.count()];
        loop {
            executor::sleep(Duration::from_millis(LAG_WATCH_MS)).await;
            let now = self.clock.monotonic();
            self.feed.borrow_mut().expire(now);
            for (shard_metrics, was_slow) in metrics.shards().iter().zip(&mut were_slow) {
                let shard = shard_metrics.shard();
                let lag_ms = self.feed.borrow().lag(shard, now).as_millis() as u64;
                shard_metrics.set_metadata_lag_ms(lag_ms);
                let is_slow = lag_ms >= SLOW_SHARD_MS;
                if is_slow && !*was_slow {
                    tracing::warn!(%shard, lag_ms, "a shard is slow to apply metadata updates; admin responses are waiting \
                         for it");
                } else if *was_slow && !is_slow {
                    tracing::info!(%shard, "a shard has caught up with the metadata");
                }
                *was_slow = is_slow;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::metrics::Gauge;
    use corelog_io::answer::answer;
    use corelog_io::mesh::foreign_queue;
    use corelog_io::simulation::run_alone;
    use corelog_metadata::ClusterId;

    #[test]
    fn a_stalled_shard_shows_in_the_lag_metric_and_does_not_block_replies_forever() {
        run_alone(async |_| {
            let image = || Arc::new(MetadataImage::new(ClusterId::from_bits(1)));
            let (queue, _never_read) = foreign_queue(4);
            let metrics = MetricsRegistry::new(1);
            let publisher =
                MetadataPublisher::start(image(), ShardQueues::new(vec![queue]), metrics.clone());

            let (sender, of_admin) = answer();
            publisher.offer(&image());
            publisher.reply_when_followed(Box::new(|it| sender.send(it)));
            publisher.send_next();

            executor::sleep(Duration::from_secs(10)).await;
            assert!(!of_admin.is_ready());
            assert!(metrics.shards()[0].gauge(Gauge::MetadataLagMs) > SLOW_SHARD_MS);
            assert!(of_admin.await.is_ok(), "it is answered in the end");
        });
    }
}
