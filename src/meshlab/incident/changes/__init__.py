"""What changed before an incident, and which change is its likely trigger. Start with `triggers`."""
