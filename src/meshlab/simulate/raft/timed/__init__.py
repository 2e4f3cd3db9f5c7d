"""Discrete-event simulation of Raft members with clocks, disks and links. Start with `timed_group`."""
