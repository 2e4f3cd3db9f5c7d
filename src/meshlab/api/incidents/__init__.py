"""Post-mortems from Python. Start with `loading.load_incident`; `drill` records one on the emulated cluster."""
