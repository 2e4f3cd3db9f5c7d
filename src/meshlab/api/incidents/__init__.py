"""Post-mortems from Python. Start with `incident.load_incident`; `drill` records one on the emulated cluster."""
