"""A Vault and OpenBao client, with rekeying and snapshot validation. Start with `client`.

Sources: the source of hvac 2.4.0, the OpenBao documentation, and the Vault API documentation at
developer.hashicorp.com (health, HA status and Raft).
"""

from meshlab.live.vault.client import (
    Autopilot,
    Health,
    InitKeys,
    Seal,
    VaultClient,
    VaultError,
    VaultForbidden,
)

__all__ = [
    "Autopilot",
    "Health",
    "InitKeys",
    "Seal",
    "VaultClient",
    "VaultError",
    "VaultForbidden",
]
