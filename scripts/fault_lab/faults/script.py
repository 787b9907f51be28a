"""Records that a fault writes itself, to a topic of its own."""

import contextlib
import time
from collections.abc import Iterator

from ..history import Ack, History, Topic, Transaction, TransactionEnd
from ..rig import RECOVERY_BOUND_S
from ..rounds import Round
from ..writer import Config, Writer


class Script:
    def __init__(self, lab: Round, topic: Topic) -> None:
        self._lab, self._name = lab, topic.name
        (self.partition,) = topic.partitions
        self.history = History([topic])
        self._writer = self._new_writer(topic.name, {})
        self._transactional: Writer | None = None
        self._transaction_count = 0

    def _new_writer(self, name: str, config: Config) -> Writer:
        return Writer(name, self._lab.rig.bootstrap, self.history.add, {"linger.ms": 0, **config})

    def restart_producer(self) -> None:
        """After a loss, the old producer would fail with a sequence gap, which says less than the audit."""
        self._writer = self._new_writer(f"{self._writer.name}-next", {})

    def write(self, key: bytes | None = None, padding: bytes | None = b"") -> str:
        """Writes a batch of one record, and returns its id when it is acknowledged."""
        record_id = self._writer.send(self.partition, key, padding)
        self._lab.rig.require(f"{record_id} is acknowledged", lambda: self._writer.producer.flush(1) == 0)
        return record_id

    def offset_of(self, record_id: str) -> int | None:
        return next((ack.offset for ack in self.history.all(Ack) if ack.id == record_id), None)

    @contextlib.contextmanager
    def aborted_transaction(self, key: bytes | None) -> Iterator[None]:
        """The transaction has one record, and is open within the context. All transactions have the same producer."""
        self._transaction_count += 1
        transaction = Transaction(f"{self._name}-transaction{self._transaction_count}", 1, time.monotonic())
        self.history.add(transaction)
        self.history.add(TransactionEnd(transaction.id, False, time.monotonic()))
        if not self._transactional:
            self._transactional = self._new_writer(f"{self._name}-transactional", {"transactional.id": self._name})
            self._transactional.producer.init_transactions(RECOVERY_BOUND_S)
        producer = self._transactional.producer
        producer.begin_transaction()
        self._transactional.send(self.partition, key, b"", transaction.id)
        producer.flush(RECOVERY_BOUND_S)
        yield
        producer.abort_transaction(RECOVERY_BOUND_S)
