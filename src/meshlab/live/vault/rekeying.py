"""Rekey a running Vault. The old keys stay valid until the new ones are verified.

Rekey progress exists only in the active server's memory, so losing that server cancels it.

Sources: openbao 2.7.2, ``sys/rotate/root`` and ``sys/rotate/recovery`` (since 2.4; the older paths are
disabled); hashicorp/vault, ``sys/rekey`` and ``sys/rekey-recovery-key``. Both are used with
``require_verification``.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from meshlab.live.secret import Secret
from meshlab.live.vault.client import VaultClient, VaultError, data_of

OF_UNSEALING = ("sys/rotate/root", "sys/rekey")
OF_RECOVERY = ("sys/rotate/recovery", "sys/rekey-recovery-key")
"""Each pair has the newer API path first."""


@dataclass(frozen=True)
class Begun:
    """The progress of a rekey.

    Parameters
    ----------
    nonce
        Identifies the rekey. Empty if none is in progress.
    keys_submitted
        The number of old keys submitted so far.
    awaits_verification
        Whether new keys have been generated but not yet verified.
    """

    nonce: str = ""
    given: int = 0
    waits: bool = False


class Rekeying:
    """Controls Vault's rekey operation, of which only one can run at a time.

    Parameters
    ----------
    client
        A client for the active server, with a token that may rekey.
    recovery
        Rekey the recovery keys, for a Vault with auto-unseal.
    """

    def __init__(self, client: VaultClient, *, recovery: bool = False) -> None:
        self._client = client
        self._paths = OF_RECOVERY if recovery else OF_UNSEALING
        self._path = ""

    def begun(self) -> Begun:
        """Return the progress of the current rekey."""
        response = self._ask("GET", "init")
        if not response.get("started"):
            return Begun()
        return Begun(
            str(response["nonce"]), int(response.get("progress", 0)), bool(response.get("verification_nonce"))
        )

    def begin(self, shares: int, threshold: int) -> None:
        """Start a rekey to `shares` keys with a `threshold`. The current keys remain valid."""
        body: dict[str, object] = {
            "secret_shares": shares,
            "secret_threshold": threshold,
            "require_verification": True,
        }
        self._ask("POST", "init", body)

    def make(self, keys: Iterable[Secret[str]]) -> tuple[Secret[str], ...]:
        """Submit the current keys and return the new, unverified ones. Raise `VaultError` if they are rejected."""
        nonce = self.begun().nonce
        for key in keys:
            response = self._ask("POST", "update", {"key": key.reveal(), "nonce": nonce})
            if response.get("complete"):
                return tuple(
                    Secret(str(new_key), name="Vault unseal key") for new_key in response["keys_base64"]
                )
        raise VaultError("invalid", "too few unseal keys to authorize the rekey", self._client.name)

    def show(self, keys: Iterable[Secret[str]]) -> None:
        """Submit the new keys, which activates them and invalidates the old. Raise `VaultError` if they are
        rejected.
        """
        nonce = str(self._ask("GET", "verify")["nonce"])
        for key in keys:
            if self._ask("POST", "verify", {"key": key.reveal(), "nonce": nonce}).get("complete"):
                return
        raise VaultError("invalid", "too few new keys to verify the rekey of Vault", self._client.name)

    def cancel(self) -> None:
        """Cancel the rekey, keeping the current keys. HashiCorp Vault requires the nonce."""
        self._ask("DELETE", "init", {"nonce": self.begun().nonce})

    def good(self, keys: Iterable[Secret[str]]) -> bool:
        """Test keys by authorizing a rekey with them and then cancelling it.

        False is inconclusive, because HashiCorp Vault returns 500 for both wrong keys and internal errors.
        """
        self.begin(1, 1)
        try:
            self.make(keys)
        except VaultError as error:
            if error.kind not in ("invalid", "failed"):
                raise
            return False
        finally:
            self.cancel()
        return True

    def _ask(self, method: str, what: str, body: dict[str, object] | None = None) -> dict[str, Any]:
        if not self._path:
            self._path = self._found()
        return _data(self._client.answer(method, f"{self._path}/{what}", body))

    def _found(self) -> str:
        """Return the rekey path that this server supports."""
        newer, older = self._paths
        try:
            self._client.answer("GET", f"{newer}/init")
        except VaultError as error:
            if error.kind != "not-found":
                raise
            return older
        return newer


def _data(answer: Secret[bytes]) -> dict[str, Any]:
    text = answer.reveal()
    return data_of(json.loads(text)) if text.strip() else {}
