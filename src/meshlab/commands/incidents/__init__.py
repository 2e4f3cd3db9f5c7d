"""Incident commands: record a cluster, import saved logs, and diagnose the cause.

Start with `group`, which registers the `incident` subcommands, and `evidence`, which has `triage`.
"""
