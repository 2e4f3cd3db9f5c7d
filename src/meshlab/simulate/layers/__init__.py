"""The simulation layers. Each is a pure function of the tracks (values over time) of the layers below it.

Read them in order: `faults`, `underlay`, `overlay`, `quorums`, `control_plane`, `workloads`, `objectives`.
"""
