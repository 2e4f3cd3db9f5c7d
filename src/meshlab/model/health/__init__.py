"""When each service is available, and when its hardware is too slow for that. Start with `serving`."""
