"""A protocol-level Raft implementation that follows etcd-io/raft.

Start with `member.RaftMember`, a pure state machine that turns messages and ticks into a `ready.Ready`. It has
no clock, I/O or randomness of its own. `contributing/conformance.md` compares it with the traces that etcd-io/raft
publishes. Linearizable reads are left out, since they do not affect elections.

The `timed` package adds clocks, disks and links, and `raft_groups.etcd` builds on it. Vault uses the separate
model in `raft_groups.hashicorp`.
"""
