"""The inbound firewall that results from a spec. Plans apply it, and the review evaluates it."""
