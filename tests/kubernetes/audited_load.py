"""Runs on the node until stdin closes: audited_load.py BOOTSTRAP TOPIC PARTITIONS. Answers each line after the clients progress."""

import sys

from harness.load import Load

RECORDS_PER_SECOND = 200


class TimedLoad(Load):
    slowest_ack_s = 0.0

    def on_delivery(self, error, message):
        super().on_delivery(error, message)
        self.slowest_ack_s = max(self.slowest_ack_s, message.latency() or 0)


if __name__ == "__main__":
    load = TimedLoad(sys.argv[1], sys.argv[2], int(sys.argv[3]), RECORDS_PER_SECOND)
    for _ in sys.stdin:
        load.await_progress()
        print(f"{load.slowest_ack_s:.3f}", flush=True)
        load.slowest_ack_s = 0.0
    load.stop()
    load.audit()
