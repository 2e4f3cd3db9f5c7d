"""The interactive log viewer in an incident report, with all lines on a common clock. Start with `viewer`."""
