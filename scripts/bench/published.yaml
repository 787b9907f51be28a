# The cases of one broker in docs/results.md, with default topic configs. Every record is also consumed.
# Each run's --warmup fills the cache that --headline gives Corelog.
cases:
  # The published runs leave it out: on a virtual machine, it compares how long the disk and the page cache can burst.
  - name: large-batches
    what: 16 partitions and one consumer; maximum rate.
    run: 1-topic-16-partitions-1kb --rate max
      --duration 60s --warmup 10s --read-duration 0s --audit watermark --baseline-seconds 0s --baseline-write 2s
  - name: fixed-rate
    what: 16 partitions and one consumer; 100 MB/s.
    run: 1-topic-16-partitions-1kb --rate 100MB/s
      --duration 30s --warmup 8s --read-duration 0s --audit watermark --baseline-seconds 0s
  - name: small-batches
    what: 100 partitions, 16 KiB batches and one consumer; 50 MB/s.
    run: 1-topic-100-partitions-1kb --rate 50MB/s --batch-bytes 16KiB
      --duration 30s --warmup 12s --read-duration 0s --audit watermark --baseline-seconds 0s
  - name: backlog-in-memory
    what: Repeated reads of the newest 256 MB of a log that fits in the cache.
    run: 1-topic-16-partitions-1kb --rate 150MB/s --linger-ms 20 --recent-bytes 256MB
      --duration 1500ms --warmup 500ms --read-duration 10s --audit watermark --baseline-seconds 0s
