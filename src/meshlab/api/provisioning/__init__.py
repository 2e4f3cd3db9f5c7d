"""Plans and runs for the Python API."""
