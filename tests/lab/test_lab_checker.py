"""The fault lab's checker accepts a correct history, and finds one planted anomaly of each kind."""

import pytest
from fault_lab import checker, health
from fault_lab.history import (
    Ack,
    Assignment,
    Batch,
    ClientFailure,
    Commit,
    CommittedOffset,
    Deletion,
    Demand,
    History,
    LogStart,
    Partition,
    Poll,
    Record,
    Rejection,
    Replica,
    Send,
    ShareConfirmation,
    ShareDelivery,
    ShareSubscription,
    Topic,
    Transaction,
    TransactionEnd,
)

PLAIN, COMPACTED, SYNCED, EXPIRING = (Partition(topic, 0) for topic in ("plain", "compacted", "synced", "expiring"))
TOPICS = [
    Topic("plain"),
    Topic("compacted", configs={"cleanup.policy": "compact"}),
    Topic("synced", configs={"flush.messages": 1}),
    Topic("expiring", configs={"retention.ms": 1_000_000}),
]
DIGEST = 7


class Run:
    """A correct run on two brokers, which a test then changes. Each send takes ten seconds."""

    def __init__(self):
        self.events, self.now_s, self.power_cut_s = [Assignment("group", 1, "first", [PLAIN])], 0, None
        self.replicas = {
            (partition, broker): Replica(partition, broker, 0, 100, 100, [Batch(0, 0, b"a"), Batch(1, 1, b"b")], [])
            for partition in (PLAIN, COMPACTED, SYNCED, EXPIRING)
            for broker in (1, 2)
        }
        for offset, name in enumerate("abc"):
            self.send(name, PLAIN, offset)
        self.send("overwritten", COMPACTED, 0, key=b"kept", is_stored=False)
        self.send("latest", COMPACTED, 1, key=b"kept")
        self.send("deleted", COMPACTED, 2, key=b"gone", is_stored=False)
        self.send("tombstone", COMPACTED, 3, key=b"gone", is_tombstone=True, is_stored=False)
        self.send("rejected", COMPACTED, None, is_stored=False)
        self.send("timed-out", PLAIN, None, is_stored=False)
        self.send("old", EXPIRING, 0)
        self.add(Rejection("rejected"), Transaction("aborted", 1, self.now_s, "output", 1), TransactionEnd("aborted", False, self.now_s))
        self.send("in-aborted", PLAIN, 3, transaction="aborted", is_stored=False)
        self.add(Transaction("committed", 2, self.now_s, "output", 2))
        self.send("first-half", PLAIN, 5, transaction="committed")
        self.send("second-half", COMPACTED, 4, key=b"own", transaction="committed")
        self.add(TransactionEnd("committed", True, self.now_s), CommittedOffset("output", PLAIN, 2, 900, 901))
        self.add(Commit("group", PLAIN, 1, 20), Commit("group", PLAIN, 1, 20, 21), Commit("group", PLAIN, 2, 30, 31))
        self.add(CommittedOffset("group", PLAIN, 2, 40, 41), LogStart(EXPIRING, 3, 0), Demand(0, 500, [PLAIN], True))

    def add(self, *events):
        self.events += events

    def send(self, name, partition, offset, *, key=None, is_tombstone=False, transaction=None, is_stored=True, producer="producer"):
        self.add(Send(name, producer, partition, key, DIGEST, self.now_s, is_tombstone, transaction))
        if offset is not None:
            self.add(Ack(name, offset, self.now_s + 1))
        if is_stored:
            self.store(name, partition, offset)
            if partition == PLAIN:
                self.poll(name, offset)
        self.now_s += 10

    def poll(self, name, offset, assignment="first.1", digest=DIGEST):
        self.add(Poll(assignment, PLAIN, Record(offset, name, digest), self.now_s + 2))

    def store(self, name, partition, offset, brokers=(1, 2)):
        for broker in brokers:
            self.replicas[partition, broker].records.append(Record(offset, name, DIGEST))
            self.replicas[partition, broker].records.sort()

    def remove(self, name):
        for replica in self.replicas.values():
            replica.records[:] = [record for record in replica.records if record.id != name]

    def forget(self, matches):
        self.events = [event for event in self.events if not matches(event)]

    def forget_poll(self, name):
        self.forget(lambda event: isinstance(event, Poll) and event.record.id == name)

    def change(self, partition, brokers=(1, 2), **fields):
        for broker in brokers:
            self.replicas[partition, broker] = self.replicas[partition, broker]._replace(**fields)

    def history(self):
        history = History(TOPICS)
        history.power_cut_s, history.audited_s = self.power_cut_s, 1000
        for event in [*self.events, *self.replicas.values()]:
            history.add(event)
        return history

    def verdict(self):
        return checker.check(self.history())

    def vanished(self, partition, asked_s=1000):
        return [send.id for send in health.vanished(checker.Checker(self.history()), self.replicas[partition, 1], asked_s)]

    def kinds(self):
        return {anomaly.kind for anomaly in self.verdict().anomalies}


def lost_write(run):
    run.remove("b")


def unseen(run):
    run.forget_poll("a")


def duplicate(run):
    run.store("old", EXPIRING, 1)


def inconsistent_offsets(run):
    for broker in (1, 2):
        run.send(f"unknown-{broker}", EXPIRING, None, is_stored=False)
        run.store(f"unknown-{broker}", EXPIRING, 1, brokers=[broker])


def moved_record(run):
    run.remove("latest")
    run.store("latest", COMPACTED, 9)


def changed_record(run):
    run.poll("a", 0, assignment="second.1", digest=DIGEST + 1)


def aborted_read(run):
    run.poll("in-aborted", 3, assignment="second.1")


def poll_skip(run):
    run.poll("a", 0, assignment="second.1")
    run.poll("c", 2, assignment="second.1")


def nonmonotonic_poll(run):
    run.poll("c", 2)


def nonmonotonic_send(run):
    run.send("sent-first", SYNCED, 1)
    run.now_s -= 10
    run.send("sent-second", SYNCED, 0)


def stale_ack(run):
    run.send("acked-first", SYNCED, 1)
    run.send("sent-later", SYNCED, 0, producer="other")


def replicas_differ(run):
    run.change(PLAIN, [2], batches=[Batch(0, 0, b"a"), Batch(1, 1, b"other")])


def epoch_regression(run):
    run.change(PLAIN, batches=[Batch(0, 1, b"a"), Batch(1, 0, b"b")])


def lost_commit(run):
    run.add(CommittedOffset("group", PLAIN, 1, 50, 51))


def two_owners(run):
    run.add(Assignment("group", 1, "second", [PLAIN]))


def share_group(run, *without):
    """Adds a correct share group. Compaction has removed two records before the group could get them."""
    run.add(ShareSubscription([PLAIN, COMPACTED]))
    for partition in (PLAIN, COMPACTED):
        records = [record for record in run.replicas[partition, 1].records if record.id not in without]
        run.add(*(ShareDelivery(partition, record, 200, True) for record in records))
        run.add(ShareConfirmation(partition, [record.offset for record in records], 210))


def share_undelivered(run):
    share_group(run, "b")
    run.add(ShareDelivery(PLAIN, Record(1, "b", DIGEST), 200, False))


def share_redelivered(run):
    share_group(run)
    run.add(ShareDelivery(PLAIN, Record(1, "b", DIGEST), 211, True))


def lost_latest_value(run):
    run.remove("latest")
    run.store("overwritten", COMPACTED, 0)


def deleted_key_returned(run):
    run.store("deleted", COMPACTED, 2, brokers=[2])


def log_start_regression(run):
    run.add(LogStart(EXPIRING, 3, 5), LogStart(EXPIRING, 4, 0))


def split_transaction(run):
    run.add(Transaction("unknown", 2, run.now_s))
    run.send("visible", SYNCED, 0, transaction="unknown")
    run.send("invisible", EXPIRING, 1, transaction="unknown", is_stored=False)


def hanging_transaction(run):
    run.change(PLAIN, last_stable_offset=99)


def no_progress(run):
    run.add(Demand(run.now_s, run.now_s + 5, [PLAIN], False))
    run.now_s += 5
    run.send("late", PLAIN, 7)


def client_failure(run):
    run.add(ClientFailure("a fatal error"))


def test_a_correct_run_has_no_anomaly():
    assert Run().verdict() == checker.Verdict([], acknowledged=11, lost=0, duplicated=0, lost_in_flush_window=0)


def test_a_share_group_may_get_a_record_twice_by_fetches_that_began_before_its_acceptance():
    run = Run()
    share_group(run)
    run.add(ShareDelivery(PLAIN, Record(1, "b", DIGEST), 209, True))
    assert run.kinds() == set()


def test_a_share_group_must_make_progress_and_get_latest_values_but_no_aborted_record():
    run = Run()
    share_group(run, "latest")
    run.add(ShareDelivery(PLAIN, Record(3, "in-aborted", DIGEST), 200, True), Demand(0, 205, [PLAIN], True))
    assert run.kinds() == {"share-undelivered", "aborted-read", "no-progress"}


@pytest.mark.parametrize("kind", checker.KINDS)
def test_a_planted_anomaly_is_found_and_nothing_else(kind):
    run = Run()
    globals()[kind.replace("-", "_")](run)
    assert run.kinds() == {kind}


def test_a_record_counts_once_however_many_replicas_lost_or_duplicated_it():
    run = Run()
    lost_write(run), lost_latest_value(run), duplicate(run)
    assert (run.verdict().lost, run.verdict().duplicated) == (2, 1)


def test_a_record_that_was_read_but_never_acknowledged_must_stay():
    run = Run()
    run.poll("timed-out", 7)
    assert run.kinds() == {"lost-write"}


def test_a_send_with_an_unknown_outcome_may_appear():
    run = Run()
    run.store("timed-out", PLAIN, 7)
    assert run.kinds() == set()


def test_a_rejected_record_must_not_appear():
    run = Run()
    run.store("rejected", COMPACTED, 9)
    assert run.kinds() == {"aborted-read"}


def test_a_consumer_may_skip_only_what_compaction_can_have_removed():
    run = Run()
    run.add(Assignment("group", 2, "first", [COMPACTED]), Poll("first.2", COMPACTED, Record(4, "second-half", DIGEST), 500))
    run.store("overwritten", COMPACTED, 0, brokers=[2])
    assert [(anomaly.kind, anomaly.subject) for anomaly in run.verdict().anomalies] == [("unseen", "latest")]


def test_a_key_may_be_missing_only_after_a_tombstone_was_sent():
    run = Run()
    run.remove("latest")
    assert run.kinds() == {"lost-latest-value"}
    run.send("unknown-tombstone", COMPACTED, None, key=b"kept", is_tombstone=True, is_stored=False)
    assert run.kinds() == set()


def test_the_log_start_passes_only_records_that_expired_or_were_deleted():
    run = Run()
    run.remove("old")
    run.change(EXPIRING, start_offset=1)
    assert run.kinds() == {"lost-write"}
    run.add(Deletion(EXPIRING, 1))
    assert run.kinds() == set()


def test_the_offset_of_a_transaction_agrees_with_its_records():
    run = Run()
    run.add(CommittedOffset("output", PLAIN, 1, 910, 911))
    assert run.kinds() == {"split-transaction"}


def test_a_commit_with_an_unknown_outcome_may_take_effect_late():
    run = Run()
    run.add(Commit("group", PLAIN, 5, 25), CommittedOffset("group", PLAIN, 5, 50, 51))
    assert run.kinds() == set()


@pytest.mark.parametrize("silent", [Poll, TransactionEnd, Commit])
def test_progress_is_required_of_consumers_transactions_and_commits(silent):
    run = Run()
    run.forget(lambda event: isinstance(event, silent))
    assert "no-progress" in run.kinds()


@pytest.mark.parametrize(("partition", "age_s", "kinds"), [(PLAIN, 1, set()), (PLAIN, 9, {"lost-write"}), (SYNCED, 1, {"lost-write"})])
def test_a_power_cut_of_all_brokers_may_take_only_the_newest_unsynced_records(partition, age_s, kinds):
    run = Run()
    run.power_cut_s = run.now_s + 1 + age_s
    run.send("newest", partition, 7, is_stored=False)
    assert run.kinds() == kinds
    assert run.verdict().lost_in_flush_window == (not kinds)


@pytest.mark.parametrize(("offset", "kinds"), [(100, set()), (150, {"lost-commit"}), (1, {"lost-commit"})])
def test_after_a_power_cut_of_all_brokers_a_commit_beyond_the_log_reads_back_as_its_end(offset, kinds):
    run = Run()
    run.add(Commit("ahead", PLAIN, 150, run.now_s, run.now_s + 1))
    run.power_cut_s = run.now_s + 2
    run.add(CommittedOffset("ahead", PLAIN, offset, run.now_s + 3, run.now_s + 4))
    assert run.kinds() == kinds


def test_a_power_cut_of_all_brokers_may_take_a_transaction_only_whole():
    run = Run()
    run.add(Transaction("newest", 2, run.now_s))
    run.send("one", SYNCED, 0, transaction="newest", is_stored=False)
    run.send("two", EXPIRING, 1, transaction="newest", is_stored=False)
    run.add(TransactionEnd("newest", True, run.now_s))
    run.power_cut_s = run.now_s + 1
    assert run.kinds() == set()
    run.store("one", SYNCED, 0)
    assert run.kinds() == {"split-transaction"}


def test_a_healthy_cluster_must_have_the_records_that_were_acknowledged_before_the_health_check():
    run = Run()
    assert [run.vanished(partition) for partition in (PLAIN, COMPACTED, EXPIRING)] == [[], [], []]
    run.remove("b")
    assert (run.vanished(PLAIN), run.vanished(PLAIN, asked_s=5)) == (["b"], [])


@pytest.mark.parametrize(("partition", "first"), [(PLAIN, "a"), (COMPACTED, "overwritten")])
def test_an_empty_leader_in_a_healthy_cluster_has_lost_its_records(partition, first):
    run = Run()
    run.change(partition, last_stable_offset=0, high_watermark=0, records=[])
    assert run.vanished(partition)[0] == first


def test_records_below_the_log_start_have_vanished_unless_they_were_deleted():
    run = Run()
    run.remove("a")
    run.change(PLAIN, start_offset=1)
    assert run.vanished(PLAIN) == ["a"]
    run.add(Deletion(PLAIN, 1))
    assert run.vanished(PLAIN) == []
