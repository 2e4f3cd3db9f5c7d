"""Emulated Talos machines.

Start with `machine.Machine`, the boot state machine. `environment` holds the state that machines share, `hooks`
starts their real processes, and `api` serves the Talos API.
"""
