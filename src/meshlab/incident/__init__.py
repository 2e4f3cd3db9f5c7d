"""Incident analysis: record a cluster, parse its logs, rank the causes and write the post-mortem.

The public entry point is `meshlab.load_incident`. `watch` and `observe` record a running cluster, `evidence` collects
and parses logs, `gathered` and `record` store both in an incident folder, and `loading` opens any of these inputs.
`causes` ranks faults from log findings, `explain` ranks them by simulation, and `post_mortem` and `report` build the
report.
"""
