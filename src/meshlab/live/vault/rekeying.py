"""Rekey a running Vault. The old keys stay valid until the new ones are verified.

Rekey progress exists only in the active server's memory, so losing that server cancels it.

Sources: openbao 2.7.2, ``sys/rotate/root`` and ``sys/rotate/recovery`` (since 2.4; the older paths are
disabled); hashicorp/vault, ``sys/rekey`` and ``sys/rekey-recovery-key``. Both are used with
``require_verification``.
"""

import json
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from meshlab.live.secret import Secret
from meshlab.live.vault.client import VaultClient, VaultError, unwrap_data

UNSEAL_REKEY_PATHS = ("sys/rotate/root", "sys/rekey")
RECOVERY_REKEY_PATHS = ("sys/rotate/recovery", "sys/rekey-recovery-key")
"""Each pair has the newer API path first."""


@dataclass(frozen=True)
class RekeyStatus:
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
    keys_submitted: int = 0
    awaits_verification: bool = False


class RekeyClient:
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
        self._paths = RECOVERY_REKEY_PATHS if recovery else UNSEAL_REKEY_PATHS
        # The entry of `_paths` that the server supports; empty until the first request.
        self._path = ""

    def read_status(self) -> RekeyStatus:
        """Return the progress of the current rekey."""
        response = self._request("GET", "init")
        if not response.get("started"):
            return RekeyStatus()
        return RekeyStatus(
            str(response["nonce"]), int(response.get("progress", 0)), bool(response.get("verification_nonce"))
        )

    def begin(self, shares: int, threshold: int) -> None:
        """Start a rekey to `shares` keys with a `threshold`. The current keys remain valid."""
        body: dict[str, object] = {
            "secret_shares": shares,
            "secret_threshold": threshold,
            "require_verification": True,
        }
        self._request("POST", "init", body)

    def generate_keys(self, keys: Iterable[Secret[str]]) -> tuple[Secret[str], ...]:
        """Submit the current keys and return the new, unverified ones. Raise `VaultError` if they are rejected."""
        nonce = self.read_status().nonce
        for key in keys:
            response = self._request("POST", "update", {"key": key.reveal(), "nonce": nonce})
            if response.get("complete"):
                return tuple(
                    Secret(str(new_key), name="Vault unseal key") for new_key in response["keys_base64"]
                )
        raise VaultError("invalid", "too few unseal keys to authorize the rekey", self._client.name)

    def verify_keys(self, keys: Iterable[Secret[str]]) -> None:
        """Submit the new keys, which activates them and invalidates the old. Raise `VaultError` if they are
        rejected.
        """
        nonce = str(self._request("GET", "verify")["nonce"])
        for key in keys:
            if self._request("POST", "verify", {"key": key.reveal(), "nonce": nonce}).get("complete"):
                return
        raise VaultError("invalid", "too few new keys to verify the rekey of Vault", self._client.name)

    def cancel(self) -> None:
        """Cancel the rekey, keeping the current keys. HashiCorp Vault requires the nonce."""
        self._request("DELETE", "init", {"nonce": self.read_status().nonce})

    def are_keys_valid(self, keys: Iterable[Secret[str]]) -> bool:
        """Test keys by authorizing a rekey with them and then cancelling it.

        False is inconclusive, because HashiCorp Vault returns 500 for both wrong keys and internal errors.
        """
        self.begin(1, 1)
        try:
            self.generate_keys(keys)
        except VaultError as error:
            if error.kind not in ("invalid", "failed"):
                raise
            return False
        finally:
            self.cancel()
        return True

    def _request(self, method: str, endpoint: str, body: dict[str, object] | None = None) -> dict[str, Any]:
        if not self._path:
            self._path = self._detect_path()
        return _parse_response(self._client.request_secret(method, f"{self._path}/{endpoint}", body))

    def _detect_path(self) -> str:
        """Return the rekey path that this server supports."""
        current_path, legacy_path = self._paths
        try:
            self._client.request_secret("GET", f"{current_path}/init")
        except VaultError as error:
            if error.kind != "not-found":
                raise
            return legacy_path
        return current_path


def _parse_response(response: Secret[bytes]) -> dict[str, Any]:
    text = response.reveal()
    return unwrap_data(json.loads(text)) if text.strip() else {}
