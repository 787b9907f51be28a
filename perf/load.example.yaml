# An example of a load file. Replace the topics with yours. WORKLOADS.md lists all keys.
name: shop
duration: 20s
warmup: 5s
topics:
  - {name: orders, rate: 5MB/s, messageSize: 500B, partitions: 24, keys: uniform, retention: 30d, readers: 2}
  - {name: clicks, rate: 40MB/s, messageSize: 1KB, partitions: 48, retention: 3d, readers: 1}
