"""Score triage on public faults that show only in metrics."""
