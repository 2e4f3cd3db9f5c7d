"""Emulation of KubeSpan, the WireGuard mesh of Talos, and of the discovery service. Start reading at `service`.

Sources: siderolabs/talos v1.13.9 and siderolabs/discovery-service at f03ed02 (nearest release v1.1.0).
"""
