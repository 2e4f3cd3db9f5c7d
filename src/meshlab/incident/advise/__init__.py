"""Recommend checks and fixes. Start with `actions` for one fault, or `condition` for the whole cluster."""
