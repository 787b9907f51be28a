# The cases of scripts/versus-kafka --headline --brokers 3. Every record is also consumed.
# Each run's --warmup fills Corelog's cache, whose size the script sets. The segments are small enough to roll within --duration.
cases:
  - name: replicated-16p
    what: 16 partitions, replication factor 3, acks=all and one consumer; maximum rate.
    run: 1-topic-16-partitions-1kb --replication-factor 3 --acks all --rate max
      --duration 5s --warmup 3s --topic-config segment.bytes=33554432 --read-duration 0s --audit watermark --baseline-seconds 0s --baseline-write 2s
  - name: replicated-100p
    what: The same with 100 partitions and 16 KiB batches.
    run: 1-topic-100-partitions-1kb --replication-factor 3 --acks all --rate max --batch-bytes 16KiB
      --duration 5s --warmup 3s --topic-config segment.bytes=8388608 --read-duration 0s --audit watermark --baseline-seconds 0s --baseline-write 2s
