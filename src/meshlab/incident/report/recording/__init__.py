"""Report content from a recording: measured downtime, simulated causes and the final state."""
