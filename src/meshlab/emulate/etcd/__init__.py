"""Real etcd processes for the emulated cluster. Start with `member`, which runs one, and `client`, which calls it."""
