"""An emulator of Omni, Sidero's management service for Talos clusters. It covers the resources, calls and
machine lifecycle that meshlab uses.

Start with `service`, which assembles the APIs and controllers. `clusters` reconciles cluster resources.

Sources: siderolabs/omni at b1ea5df2 (nearest release v1.10.4), siderolabs/go-api-signature at 876da9a (nearest
release v0.3.10) and siderolabs/docs at 5debdd9.
"""
