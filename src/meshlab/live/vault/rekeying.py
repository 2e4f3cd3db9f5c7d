"""New unseal keys for a Vault that runs: the old ones are good until the new ones were shown to it.

Sources: openbao 2.7.2, ``sys/rotate/root`` and ``sys/rotate/recovery`` (since 2.4; the older paths are closed there);
hashicorp/vault, ``sys/rekey`` and ``sys/rekey-recovery-key``, both with ``require_verification``. What is begun is in
the memory of the active server only: with it, it is gone, and the old keys stay.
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
"""Where unseal keys, and recovery keys, are changed: the newer path and the older one."""


@dataclass(frozen=True)
class Begun:
    """How far a change of keys is.

    Parameters
    ----------
    nonce
        Its name; empty where none is begun.
    given
        How many of the old keys were given.
    waits
        Whether new keys were made, and are waited for: until they are shown the old ones stay good.
    """

    nonce: str = ""
    given: int = 0
    waits: bool = False


class Rekeying:
    """The one change of keys that a Vault can have at a time.

    Parameters
    ----------
    client
        Of the active server, with a token that may do it.
    recovery
        Whether Vault unseals itself: its shares are recovery keys then.
    """

    def __init__(self, client: VaultClient, *, recovery: bool = False) -> None:
        self._client = client
        self._paths = OF_RECOVERY if recovery else OF_UNSEALING
        self._path = ""

    def begun(self) -> Begun:
        """Gives how far it is."""
        told = self._ask("GET", "init")
        if not told.get("started"):
            return Begun()
        return Begun(str(told["nonce"]), int(told.get("progress", 0)), bool(told.get("verification_nonce")))

    def begin(self, shares: int, threshold: int) -> None:
        """Begins one: `shares` new keys, any `threshold` of which are enough. Nothing changes by that."""
        body: dict[str, object] = {
            "secret_shares": shares,
            "secret_threshold": threshold,
            "require_verification": True,
        }
        self._ask("POST", "init", body)

    def make(self, keys: Iterable[Secret[str]]) -> tuple[Secret[str], ...]:
        """Gives old keys until they are enough, and gives the new ones, which are not good yet.

        Raises
        ------
        VaultError
            ``invalid``: they are not the keys that are good now.
        """
        nonce = self.begun().nonce
        for key in keys:
            told = self._ask("POST", "update", {"key": key.reveal(), "nonce": nonce})
            if told.get("complete"):
                return tuple(Secret(str(made), name="Vault unseal key") for made in told["keys_base64"])
        raise VaultError("invalid", "too few unseal keys to authorize the rekey", self._client.name)

    def show(self, keys: Iterable[Secret[str]]) -> None:
        """Shows the new keys until they are enough: with the last one they are good, and the old ones no longer.

        Raises
        ------
        VaultError
            ``invalid``: they are not the new ones.
        """
        nonce = str(self._ask("GET", "verify")["nonce"])
        for key in keys:
            if self._ask("POST", "verify", {"key": key.reveal(), "nonce": nonce}).get("complete"):
                return
        raise VaultError("invalid", "too few new keys to verify the rekey of Vault", self._client.name)

    def cancel(self) -> None:
        """Gives it up; the keys that were good before stay good. HashiCorp Vault wants to be told which one."""
        self._ask("DELETE", "init", {"nonce": self.begun().nonce})

    def good(self, keys: Iterable[Secret[str]]) -> bool:
        """Says whether keys are shown to be those that are good now: it begins a change with them, and gives that up.

        No proves nothing: HashiCorp Vault answers wrong keys with 500, as it does any trouble of its own.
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
        """Gives the path that this server has."""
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
