use std::time::Duration;

use super::ClockWatch;
use corelog_base::model::TimestampMs;
use corelog_io::clock::Clock;
use corelog_metadata::health::WrongClock;
use corelog_peer::ClockReport;

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;
const START_MS: i64 = 20_000 * DAY_MS;
const HOLD: Duration = Duration::from_hours(24);

struct Node {
    clock: Clock,
    watch: ClockWatch,
    boot_id: u128,
    /// How far the clock of each other member is ahead of the true time.
    others_ms: Vec<i64>,
}

impl Node {
    fn new(ahead_ms: i64, others_ms: &[i64]) -> Self {
        let node = Self {
            clock: Clock::manual(TimestampMs(START_MS + ahead_ms)),
            watch: ClockWatch::default(),
            boot_id: 1,
            others_ms: others_ms.to_vec(),
        };
        node.pass(0);
        node
    }

    fn true_ms(&self) -> i64 {
        START_MS + self.clock.monotonic().as_ms() as i64
    }

    fn pass(&self, ms: i64) {
        self.clock.advance(Duration::from_millis(ms as u64));
        let others = self.others_ms.iter().map(|ahead_ms| {
            let ms = self.true_ms() + ahead_ms;
            ClockReport {
                wall_ms: ms,
                steady_ms: ms,
                certain_ms: ms,
            }
        });
        self.watch.compare(&self.clock, HOLD, others);
    }

    fn step(&self, ms: i64) {
        self.clock.set_wall(TimestampMs(self.clock.now().0 + ms));
    }

    fn restart_after(&mut self, meanwhile: impl FnOnce(&mut Self)) {
        let memory = self.watch.memory(self.boot_id).unwrap();
        meanwhile(self);
        self.watch = ClockWatch::default();
        self.watch.start(Some(memory), self.boot_id, &self.clock);
        self.pass(0);
    }

    fn reboot_after(&mut self, downtime_ms: u64) {
        self.restart_after(|node| {
            node.boot_id += 1;
            node.clock.advance(Duration::from_millis(downtime_ms));
        });
    }

    /// How far the judging time and the stamping time are ahead of the true time.
    fn errors_ms(&self) -> (i64, i64) {
        (
            self.watch.judging(&self.clock).0 - self.true_ms(),
            self.watch.stamping(&self.clock).0 - self.true_ms(),
        )
    }
}

#[test]
fn a_forward_jump_is_ignored_at_once_and_until_the_hold_time_has_passed() {
    let node = Node::new(0, &[]);
    node.step(3 * DAY_MS);
    assert_eq!(node.errors_ms(), (0, 3 * DAY_MS));
    node.pass(DAY_MS - 1);
    assert_eq!(node.watch.held_ms(), 3 * DAY_MS as u64);
    node.pass(1);
    assert_eq!(node.errors_ms().0, 3 * DAY_MS);
    assert_eq!(node.watch.fault(), None);
}

#[test]
fn each_forward_jump_has_its_own_hold_time() {
    let node = Node::new(0, &[]);
    node.step(DAY_MS);
    node.pass(0);
    node.pass(DAY_MS - 1);
    node.step(5 * DAY_MS);
    node.pass(1);
    assert_eq!(node.errors_ms().0, DAY_MS);
}

#[test]
fn a_backward_jump_cancels_forward_jumps_and_the_rest_is_left_out_of_timestamps() {
    let node = Node::new(0, &[]);
    for (step_ms, errors_ms) in [
        (3 * DAY_MS, (0, 3 * DAY_MS)),
        (70 - 3 * DAY_MS, (70, 70)),
        (3 * DAY_MS - 70, (70, 3 * DAY_MS)),
        (-5 * DAY_MS, (-2 * DAY_MS, 70)),
    ] {
        node.step(step_ms);
        assert_eq!(node.errors_ms(), errors_ms);
    }
    node.pass(DAY_MS);
    assert_eq!(node.errors_ms(), (-2 * DAY_MS, -2 * DAY_MS));
}

#[test]
fn a_gradual_correction_is_no_jump() {
    let node = Node::new(0, &[]);
    for _ in 0..100 {
        node.step(super::TOLERANCE_MS);
        node.pass(1_000);
    }
    assert_eq!(node.watch.judging(&node.clock), node.clock.now());
}

#[test]
fn one_wrong_clock_among_any_number_makes_nothing_older() {
    for count in 2..=5 {
        for wrong_ms in [8 * DAY_MS, -8 * DAY_MS] {
            let mut others_ms = vec![0; count - 1];
            let wrong = Node::new(wrong_ms, &others_ms);
            others_ms[0] = wrong_ms;
            let right = Node::new(0, &others_ms);
            for node in [&wrong, &right] {
                node.pass(2 * DAY_MS);
                let (judging_ms, stamping_ms) = node.errors_ms();
                assert!(judging_ms <= 0 && stamping_ms >= 0, "{count}, {wrong_ms}");
            }
            assert!(wrong.watch.fault().is_some());
            if count > 2 {
                assert_eq!((right.errors_ms(), right.watch.fault()), ((0, 0), None));
            }
        }
    }
}

#[test]
fn a_time_that_the_others_contradicted_is_doubted_after_a_start_without_them() {
    let mut node = Node::new(8 * DAY_MS, &[0, 0]);
    node.pass(2 * DAY_MS);
    node.restart_after(|node| node.others_ms.clear());
    assert_eq!(node.errors_ms().0, 0);
}

#[test]
fn a_single_node_notices_a_clock_that_was_set_while_it_was_stopped() {
    for (step_ms, errors_ms) in [(DAY_MS, (0, DAY_MS)), (-DAY_MS, (-DAY_MS, 0))] {
        let mut node = Node::new(0, &[]);
        node.restart_after(|node| node.step(step_ms));
        assert_eq!(node.errors_ms(), errors_ms);
    }
}

#[test]
fn a_long_stop_without_a_reboot_delays_nothing() {
    let mut node = Node::new(0, &[]);
    node.restart_after(|node| node.clock.advance(8 * HOLD));
    assert_eq!(node.errors_ms(), (0, 0));
}

#[test]
fn a_single_node_accepts_a_long_downtime_after_the_hold_time_of_several_runs() {
    let mut node = Node::new(0, &[]);
    node.reboot_after(8 * DAY_MS as u64);
    for _ in 0..3 {
        assert_eq!(node.watch.fault(), Some(WrongClock::Unconfirmed(691_200)));
        node.pass(8 * HOUR_MS);
        node.restart_after(|_| {});
    }
    assert_eq!(node.errors_ms(), (0, 0));
}

#[test]
fn a_short_reboot_delays_retention_silently_and_for_no_longer_than_it_took() {
    let mut node = Node::new(0, &[]);
    node.reboot_after(600_000);
    assert_eq!((node.errors_ms().0, node.watch.fault()), (-600_000, None));
    node.pass(600_000);
    assert_eq!(node.errors_ms(), (0, 0));
}

#[test]
fn other_nodes_confirm_a_downtime_at_once() {
    let mut node = Node::new(0, &[0]);
    node.reboot_after(8 * DAY_MS as u64);
    assert_eq!((node.errors_ms(), node.watch.fault()), ((0, 0), None));
}

#[test]
fn timestamps_are_right_after_a_reboot_that_corrects_a_backward_jump() {
    for others_ms in [&[][..], &[0, 0]] {
        let mut node = Node::new(0, others_ms);
        node.restart_after(|node| node.step(-8 * DAY_MS));
        node.restart_after(|node| {
            node.boot_id += 1;
            node.clock.advance(Duration::from_secs(600));
            node.step(8 * DAY_MS);
        });
        assert_eq!(node.errors_ms().1, 0);
    }
}
