"""Emulated Talos machines.

Start with `machine.Machine`, the boot state machine. `environment` holds the state that machines share, `hooks`
starts their real processes, and `api` serves the Talos API.

Sources: siderolabs/talos v1.13.9, cosi-project/specification at 09c012d and siderolabs/docs at 5debdd9.
"""
