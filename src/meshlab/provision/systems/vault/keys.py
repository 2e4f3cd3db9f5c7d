"""Vault's key sets in the secret store: current, pending (during a rekey) and previous.

Previous keys cannot unseal current data. They are still needed by a pod that was down during a rekey, or that
starts from a snapshot taken under them (OpenBao 2.7.2).
"""

from __future__ import annotations

import base64
import hashlib
import json
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from meshlab.live.clients import BOUND_VAULT_TOKEN
from meshlab.live.secret import Secret
from meshlab.live.target import Target
from meshlab.model.errors import InputError
from meshlab.model.parsing import read_text
from meshlab.provision.state.secret_store import Strongbox
from meshlab.provision.systems.outcome import StepFailed

if TYPE_CHECKING:
    from meshlab.live.vault import InitKeys

INIT_REPLY = "vault init reply"
"""The entry with the raw init response, the only copy of the keys. Later key sets use the same format."""
TO_COME = "vault keys to come"
EARLIER = "vault earlier keys"
SEAL_TO_COME = "vault seal to come"
"""This entry exists from before the first pod restarts with a new seal until the migration ends."""
ROOT_REVOKED = "vault root token revoked"


def token(target: Target, box: Strongbox) -> Secret[str]:
    """Return the target's Vault token, or else the root token.

    Raises
    ------
    StepFailed
        The file that the target names cannot be read.
    """
    if _has_bound_client(target):
        return BOUND_VAULT_TOKEN
    root = good(box).root_token  # raises if Vault has not been initialised
    if not target.vault_token_file:
        return root
    hint = "check vault_token_file in the target; `meshlab plan --policy` lists the token's permissions"
    try:
        return Secret(read_text(target.vault_token_file, hint=hint).strip(), name="Vault token")
    except InputError as error:
        raise StepFailed(str(error), "needs-you") from None


def has_token(target: Target, box: Strongbox) -> bool:
    """Return whether a token is available once Vault is initialised."""
    return _has_bound_client(target) or bool(target.vault_token_file) or ROOT_REVOKED not in box


def _has_bound_client(target: Target) -> bool:
    return target.clients is not None and target.clients.vault is not None


def good(box: Strongbox) -> InitKeys:
    """Return the key set that unseals Vault now."""
    return _parsed(box, INIT_REPLY)


def sets(box: Strongbox) -> list[InitKeys]:
    """Return all key sets: current, pending, then previous ones from newest to oldest."""
    return [_parsed(box, name) for name in _names(box)]


def shares(box: Strongbox) -> list[tuple[Secret[str], ...]]:
    """Return the unseal shares of each key set, in the order of `list_key_sets`; empty with auto-unseal."""
    key_sets = sets(box)
    if key_sets and key_sets[0].recovery_keys:  # any previous shares belong to a different seal
        return []
    return [tuple(key_set.unseal_keys) for key_set in key_sets if key_set.unseal_keys]


def _names(box: Strongbox) -> list[str]:
    earlier = sorted((name for name in box.names() if name.startswith(EARLIER)), reverse=True)
    return [name for name in (INIT_REPLY, TO_COME, *earlier) if name in box]


def keep_to_come(box: Strongbox, keys: Sequence[Secret[str]], made_by: str) -> None:
    """Store new shares next to the current ones. `made_by` is the client token of the rekey attempt."""
    reply = _told(box, INIT_REPLY)
    encoded = [key.reveal() for key in keys]
    hex_keys = [base64.b64decode(key).hex() for key in encoded]
    field = "recovery_keys" if reply.get("recovery_keys_base64") else "keys"
    new = reply | {field: hex_keys, f"{field}_base64": encoded, "made_by": made_by}
    box.change({TO_COME: Secret(json.dumps(new), name=TO_COME)})


def they_came(box: Strongbox) -> None:
    """Atomically make the pending keys current and archive the old ones."""
    box.change({_next_earlier(box): box.need(INIT_REPLY), INIT_REPLY: box.need(TO_COME), TO_COME: None})


def migrated(box: Strongbox) -> None:
    """Relabel unseal keys as recovery keys, or the reverse. The shares themselves do not change."""
    reply = _told(box, INIT_REPLY)
    new = reply | {"migrations": max(key_set.migrations for key_set in sets(box)) + 1}
    for destination, source in (("keys", "recovery_keys"), ("recovery_keys", "keys")):
        new |= {
            destination: reply.get(source) or [],
            f"{destination}_base64": reply.get(f"{source}_base64") or [],
        }
    box.change(
        {_next_earlier(box): box.need(INIT_REPLY), INIT_REPLY: Secret(json.dumps(new), name=INIT_REPLY)}
    )


def same_seal(box: Strongbox, name: str) -> bool:
    """Return whether the current seal can open data saved under a key set. It cannot if a KMS key was retired."""
    stored = _parsed(box, name)
    current = good(box)
    return stored.migrations == current.migrations or not (stored.recovery_keys or current.recovery_keys)


def _next_earlier(box: Strongbox) -> str:
    return f"{EARLIER} {sum(name.startswith(EARLIER) for name in box.names()) + 1:04}"


def maker(box: Strongbox, name: str = INIT_REPLY) -> str:
    """Return the client token of the rekey that created a key set; empty for the initial keys."""
    return str(_told(box, name).get("made_by", "")) if name in box else ""


def _told(box: Strongbox, name: str) -> dict[str, Any]:
    reply: dict[str, Any] = json.loads(box.need(name).reveal())
    return reply


def _parsed(box: Strongbox, name: str) -> InitKeys:
    from meshlab.live.vault import InitKeys

    return InitKeys.parse(box.need(name))


def mark(known: InitKeys) -> str:
    """Return eight hex digits that identify a key set without revealing it."""
    shares = sorted(key.reveal() for key in (*known.unseal_keys, *known.recovery_keys))
    return hashlib.sha256(("\n".join(shares) + "\n" * known.migrations).encode()).hexdigest()[:8]


def find(box: Strongbox, marked: str) -> str:
    """Return the entry name of the key set with this fingerprint, or an empty string."""
    return next((name for name in _names(box) if mark(_parsed(box, name)) == marked), "")


def back_to(box: Strongbox, name: str) -> None:
    """Atomically swap a previous key set with the current one."""
    if name != INIT_REPLY:
        box.change({name: box.need(INIT_REPLY), INIT_REPLY: box.need(name)})
