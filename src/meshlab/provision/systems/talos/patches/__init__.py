"""The user's Talos config patches: read them, check them against the spec, and pass them to a run.

Start with `resolution`. The merge rules are in `meshlab.live.talos.patch`.
"""
