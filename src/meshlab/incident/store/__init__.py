"""Store log records in columns, and query them by time."""
