"""Rules about raft groups: who votes, where, over which links."""
