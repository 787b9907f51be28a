# The cases of scripts/versus-kafka. Each is a command line of corelog-perf run; both brokers get the same, and Corelog also gets run_b.
cases:
  - name: produce-1p
    what: 1 partition, 1 MB batches, maximum rate; then repeated reads of the newest 64 MB, and a read from the earliest offset.
    run: 1-topic-1-partition-1kb --rate max --batch-bytes 1MB --duration 8s --warmup 2s --consumers 0
  - name: produce-1p-synced
    what: The same, but every batch is synced (fdatasync) before its ack.
    run: 1-topic-1-partition-1kb --rate max --batch-bytes 1MB --duration 8s --warmup 2s --consumers 0 --read-duration 0s
      --topic-config flush.messages=1
  - name: produce-100p
    what: 100 partitions, 16 KiB batches.
    run: 1-topic-100-partitions-1kb --rate max --batch-bytes 16KiB --duration 8s --warmup 2s --consumers 0
  - name: produce-100p-synced
    what: The same, but every batch is synced (fdatasync) before its ack.
    run: 1-topic-100-partitions-1kb --rate max --batch-bytes 16KiB --duration 8s --warmup 2s --consumers 0 --read-duration 0s
      --topic-config flush.messages=1
  - name: keyed-zipf
    what: 100 partitions, 10,000 keys with a zipf distribution (0.99), batches of up to 16 KiB, linger 5 ms.
    run: 1-topic-100-partitions-1kb --rate max --keys zipf --batch-bytes 16KiB --linger-ms 5 --duration 8s --warmup 2s --consumers 0 --read-duration 0s
  - name: produce-100p-cached
    what: As produce-100p, but Corelog has write.caching=true, so it acknowledges from memory as Kafka does.
    run: 1-topic-100-partitions-1kb --rate max --batch-bytes 16KiB --duration 15s --warmup 8s --consumers 0 --read-duration 0s --audit watermark
    run_b: --topic-config write.caching=true
  - name: keyed-zipf-cached
    what: As keyed-zipf, but Corelog has write.caching=true.
    run: 1-topic-100-partitions-1kb --rate max --keys zipf --batch-bytes 16KiB --linger-ms 5 --duration 15s --warmup 8s --consumers 0
      --read-duration 0s --audit watermark
    run_b: --topic-config write.caching=true
  - name: tail
    what: 16 partitions at 50 MB/s with a consumer that keeps up, 64 KiB batches, linger 1 ms.
    run: 1-topic-16-partitions-1kb --rate 50MB/s --batch-bytes 64KiB --linger-ms 1 --consumers 1 --duration 10s --warmup 2s --read-duration 0s
  - name: tail-60s
    what: The same for 60 s, which is long enough for p99.9 and for Kafka's writeback.
    run: 1-topic-16-partitions-1kb --rate 50MB/s --batch-bytes 64KiB --linger-ms 1 --consumers 1 --duration 60s --warmup 2s --read-duration 0s
  - name: segments
    what: 16 partitions with 16 MiB segments, so that each partition rolls several times; 128 KiB batches.
    run: 1-topic-16-partitions-1kb --rate max --batch-bytes 128KiB --duration 10s --warmup 2s --consumers 0 --read-duration 0s
      --topic-config segment.bytes=16777216
  - name: partitions-1000
    what: 1,000 partitions, 16 KiB batches, measured after 40 s because Kafka's first writes to a new partition are slow.
    run: 1-topic-1000-partitions-1kb --rate max --batch-bytes 16KiB --duration 8s --warmup 40s --consumers 0 --read-duration 0s
  - name: partitions-10000
    what: 10,000 partitions, 16 KiB batches, also measured after 40 s.
    run: 1-topic-10000-partitions-1kb --rate max --batch-bytes 16KiB --duration 8s --warmup 40s --consumers 0 --read-duration 0s
  - name: latency
    what: 1 partition, no linger, batches of up to 64 KiB, at 10 to 90 % of each broker's own maximum rate.
    run: 1-topic-1-partition-1kb --rate max,10%,20%,35%,50%,70%,90% --batch-bytes 64KiB --linger-ms 0 --duration 8s --warmup 2s --consumers 0
      --read-duration 0s --audit watermark
  - name: latency-synced
    what: The same, but every batch is synced (fdatasync) before its ack.
    run: 1-topic-1-partition-1kb --rate max,10%,20%,35%,50%,70%,90% --batch-bytes 64KiB --linger-ms 0 --duration 8s --warmup 2s --consumers 0
      --read-duration 0s --audit watermark --topic-config flush.messages=1
  - name: latency-linger
    what: 1 partition with a linger of 1 ms.
    run: 1-topic-1-partition-1kb --rate max,20% --batch-bytes 64KiB --linger-ms 1 --duration 8s --warmup 2s --consumers 0 --read-duration 0s
      --audit watermark
