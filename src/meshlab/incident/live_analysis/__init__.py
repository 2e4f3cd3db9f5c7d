"""An incident while it goes on: how it stands, judged beside the watch."""
