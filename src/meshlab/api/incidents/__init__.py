"""Post-mortems from Python: load an incident, or record one on the embedded cluster."""
