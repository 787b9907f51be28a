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
  - name: small-transactions
    what: 8 producers that commit every 10 records of 1 KB, on 12 partitions with replication factor 3; maximum rate.
    run: 1-topic-16-partitions-1kb --partitions 12 --producers 8 --replication-factor 3 --acks all --rate max --transaction-records 10 --duration 6s
      --warmup 3s --consumers 0 --read-duration 0s
  - name: idempotent
    what: 2 idempotent producers on 12 partitions with replication factor 3 and 128 KiB batches; maximum rate. The base for the next case.
    run: 1-topic-16-partitions-1kb --partitions 12 --producers 2 --replication-factor 3 --acks all --rate max --batch-bytes 128KiB --idempotence
      --duration 6s --warmup 3s --consumers 0 --read-duration 0s
  - name: transactions-100ms
    what: The same load in transactions of 100 ms.
    run: 1-topic-16-partitions-1kb --partitions 12 --producers 2 --replication-factor 3 --acks all --rate max --batch-bytes 128KiB
      --transaction-duration 100ms --duration 6s --warmup 3s --consumers 0 --read-duration 0s
