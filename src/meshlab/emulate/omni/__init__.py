"""An Omni emulator covering the resources, calls and machine lifecycle that meshlab uses.

Start with `service`, which assembles the APIs and controllers. `clusters` reconciles cluster resources.
"""
