"""Machines that the words of a document list: in tables, as items, in what a command printed."""
