"""Parse log lines, tables and documents into log records."""
