"""Report and terminal content from imported logs: the diagnosis, the proven impact and a replay."""
