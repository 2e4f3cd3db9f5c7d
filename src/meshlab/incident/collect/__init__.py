"""Collect evidence from files, archives and live systems, with secrets masked.

Start with `collection.collect` for live systems, `files` for files and archives, and `observe` for continuous
probing.
"""
