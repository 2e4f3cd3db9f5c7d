"""What commands print that people run in an incident: it has no time of its own, or hardly any."""
