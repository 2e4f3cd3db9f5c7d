"""What imported logs contribute to the report and the terminal: the diagnosis, the proven impact and a replay."""
