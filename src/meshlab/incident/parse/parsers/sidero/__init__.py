"""Code shared by the Talos and Omni parsers.

`machine` classifies services and events, `resources` parses COSI resources, and `talosctl` parses tables.
"""
