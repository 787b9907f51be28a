# Latency by load, for scripts/versus-kafka --headline --brokers 3. Topics have their default configs.
# The rates are low enough for three Kafka brokers on two cores to stay steady.
cases:
  - name: replicated-latency
    what: 16 partitions, replication factor 3, acks=all, no linger and one consumer; 1, 10 and 30 MB/s.
    run: 1-topic-16-partitions-1kb --replication-factor 3 --acks all --linger-ms 0 --rate 30MB/s,10MB/s,1MB/s
      --duration 12s --warmup 3s --read-duration 0s --audit watermark --baseline-seconds 0s
  - name: replicated-commits
    what: The same at 10 MB/s with a linger of 5 ms, and with a commit every 100 ms.
    run: 1-topic-16-partitions-1kb --replication-factor 3 --acks all --idempotence --transaction-duration 100ms --rate 10MB/s
      --duration 20s --warmup 3s --read-duration 0s --audit watermark --baseline-seconds 0s
