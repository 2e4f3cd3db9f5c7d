"""Raft at protocol level: one pure member (etcd-io/raft's rules) and the groups of members in time.

`member.Member` is the state machine of one member: messages and ticks go in, a `ready.Ready` comes out. It reads no
clock, does no I/O and draws nothing by itself. `docs/conformance.md` says how it compares with the traces
that etcd-io/raft publishes.

`timed.TimedGroup` puts clocks, disks and links around members, and `quiet` skips what is always the same. etcd's
group (`raft_etcd`) is a `TimedGroup`. Vault's groups run on `meshlab.simulate.raft_groups.hashicorp`.
"""
