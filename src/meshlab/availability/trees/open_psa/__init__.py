"""Reader and writer for the Open-PSA Model Exchange Format. Start at `read` or `write`."""
