"""Report content for one episode of imported logs: the proven impact, a replay of its cause, and the details."""
