"""Code shared by the parsers for Talos and Omni, both products of Sidero Labs.

`machine` classifies services and events, `resources` parses the output of their ``get`` commands, and
`talosctl` parses other tables.
"""
