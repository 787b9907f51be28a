"""What tests share and no script needs. Brokers, clusters and clients are in scripts/harness."""
