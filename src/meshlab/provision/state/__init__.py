"""Per-cluster state: the journal, secret store, lease, approvals and connections.

Start at `workspace.Workspace` for the files on disk, then read `journal.Journal`.
"""
