"""The time that a message takes between two machines, which `latency` and `requests` both build on.

Start with `trace`, which follows the samples of a request through its `hops`. `state` says what is up, `network` gives
the path between two machines, `tcp` models one message on it, and `commit` models a write to a Raft group.
"""
