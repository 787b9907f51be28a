"""The bed of scripts/bench-server: brokers on disks with a journal and a bounded queue, at a distance from each other."""
