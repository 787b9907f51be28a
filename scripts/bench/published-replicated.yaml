# Latency by load, for scripts/versus-kafka --headline --brokers 3. Topics have their default configs.
# Each case sends a few hundred requests a second. At 1,000, three Kafka brokers nearly saturate two cores, and their latency shows only that.
# A step lasts 30 s, the kernel's write-back interval. A shorter one overstates the write factor.
cases:
  - name: by-load
    what: 16 partitions, replication factor 3, acks=all, the Java producer's linger of 5 ms and one consumer; 1, 10 and 30 MB/s.
    run: 1-topic-16-partitions-1kb --replication-factor 3 --acks all --linger-ms 5 --rate 1MB/s,10MB/s,30MB/s
      --duration 30s --warmup 3s --read-duration 0s --audit watermark --baseline-seconds 0s
  - name: no-linger
    what: The same without linger; 200 records a second.
    run: 1-topic-16-partitions-1kb --replication-factor 3 --acks all --linger-ms 0 --rate 200msg/s
      --duration 30s --warmup 3s --read-duration 0s --audit watermark --baseline-seconds 0s
  - name: commits
    what: The first case at 10 MB/s, with a commit every 100 ms.
    run: 1-topic-16-partitions-1kb --replication-factor 3 --acks all --idempotence --transaction-duration 100ms --rate 10MB/s
      --duration 30s --warmup 3s --read-duration 0s --audit watermark --baseline-seconds 0s
