"""Incident analysis. The public entry point is `meshlab.load_incident`.

Data moves one way: `collect`, `parse`, `clocks`, `store`, `detect`, `graph`, `episodes`, `rank`, `advise`,
`report`.
`pipeline` runs the stages, `record` is the incident folder, and `watch` records a running cluster.
"""
