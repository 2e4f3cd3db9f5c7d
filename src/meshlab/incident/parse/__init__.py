"""Parse log lines, tables and documents into log records.

Start at `records`, which drives the format parsers in `parsers` and the multi-line layouts in `multiline`.
`names` then resolves the addresses and IDs in the records to machines.
"""
