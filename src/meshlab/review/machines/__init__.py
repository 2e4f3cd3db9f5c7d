"""Rules about machines: what runs on them fits, and they are up."""
