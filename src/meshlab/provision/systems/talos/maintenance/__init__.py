"""What keeps running machines well, and brings etcd back: room, clocks, recovery."""
