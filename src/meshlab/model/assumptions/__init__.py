"""Track the assumed and observed values of a spec, and state the resulting limits of an analysis."""
