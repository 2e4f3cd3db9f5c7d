"""Numbers that others published of raft, and the simulator on the same."""
