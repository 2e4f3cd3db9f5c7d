"""A Vault and OpenBao client, with rekeying and snapshot validation. Start with `client`."""

from meshlab.live.vault.client import (
    Autopilot,
    AutopilotServer,
    Health,
    InitKeys,
    RaftPeer,
    Seal,
    VaultClient,
    VaultError,
)

__all__ = [
    "Autopilot",
    "AutopilotServer",
    "Health",
    "InitKeys",
    "RaftPeer",
    "Seal",
    "VaultClient",
    "VaultError",
]
