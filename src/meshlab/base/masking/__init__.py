"""The masker of logs, snapshots, plans and reports. Start with `scanner`, which `text` applies to strings."""
