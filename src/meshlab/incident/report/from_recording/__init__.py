"""What a recording contributes to the report: measured downtime, simulated causes and the final state."""
