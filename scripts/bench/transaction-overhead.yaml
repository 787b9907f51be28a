# For scripts/versus-kafka --brokers 3 --case-file. The sides get different loads, so both should run the same broker.
cases:
  - name: transaction-overhead
    what: The idempotent load on side A, and the same in transactions of 100 ms on side B. Use it with --before target/release/corelog.
    run: 1-topic-16-partitions-1kb --partitions 12 --producers 2 --replication-factor 3 --acks all --rate max --batch-bytes 128KiB --idempotence
      --duration 10s --warmup 2s --consumers 0 --read-duration 0s
    run_b: --transaction-duration 100ms
