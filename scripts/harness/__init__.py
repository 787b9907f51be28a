"""What scripts and tests share: brokers, clusters, clients, and the disks, networks and limits that they run with."""
