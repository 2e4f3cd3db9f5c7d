"""Collect evidence from files, archives and live systems, with secrets masked."""
