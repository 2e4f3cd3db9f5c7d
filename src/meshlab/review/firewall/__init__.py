"""Rules about what is let in: the API never from everywhere, WireGuard always."""
