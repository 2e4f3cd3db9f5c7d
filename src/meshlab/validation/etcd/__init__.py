"""Compare etcd failover on real processes (`trials`) and in the simulator (`model`). `commit` compares latency."""
