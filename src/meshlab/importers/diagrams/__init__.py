"""Interpret diagrams and the prose around them as a cluster design. Start at `importer`.

A frame is a subgraph. A box is a node or a subgraph.
"""
