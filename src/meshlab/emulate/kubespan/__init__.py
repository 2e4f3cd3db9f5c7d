"""Emulation of KubeSpan, the WireGuard mesh of Talos, and of the discovery service. Start reading at `service`."""
