# The cases of scripts/versus-kafka --brokers 3. Each is a command line of corelog-perf run; both clusters get the same.
cases:
  - name: copies-3p
    what: 3 partitions, replication factor 3, acks=all, 1 MB batches; maximum rate, then 20 % of it.
    run: 1-topic-1-partition-1kb --partitions 3 --replication-factor 3 --acks all --rate max,20% --batch-bytes 1MB --duration 6s --warmup 3s --consumers 0
      --read-duration 0s
  - name: copies-100p
    what: The same with 100 partitions and 16 KiB batches.
    run: 1-topic-100-partitions-1kb --replication-factor 3 --acks all --rate max,20% --batch-bytes 16KiB --duration 6s --warmup 3s --consumers 0
      --read-duration 0s
