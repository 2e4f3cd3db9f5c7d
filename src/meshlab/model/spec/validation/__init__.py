"""Find the errors of a spec, and report each at its line. Start with `checks`."""
