"""Vault's key sets in the secret store: current, pending (during a rekey) and previous.

Previous keys cannot unseal current data. They are still needed by a pod that was down during a rekey, or that
starts from a snapshot taken under them (OpenBao 2.7.2).
"""

from __future__ import annotations

import base64
import hashlib
import json
import re
import time
from collections.abc import Sequence
from typing import Any

from meshlab.base.errors import InputError
from meshlab.base.parsing import read_text
from meshlab.live.clients import BOUND_VAULT_TOKEN
from meshlab.live.secret import Secret
from meshlab.live.target import Target
from meshlab.live.vault import InitKeys
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.state.secret_store import SecretStore
from meshlab.provision.state.snapshot_store import is_scheduled, parse_snapshot_time

INIT_REPLY = "vault init reply"
"""The entry with the raw init response, the only copy of the keys. Later key sets use the same format."""
PENDING_KEYS = "vault keys to come"
PREVIOUS_KEYS_PREFIX = "vault earlier keys"
SEAL_MIGRATION_FLAG = "vault seal to come"
"""This entry exists from before the first pod restarts with a new seal until the migration ends."""
_KEY_CHANGES = "vault key changes"
"""One line for each change of the current key set: its Unix time, and the fingerprint of the set that it replaced."""
ROOT_REVOKED = "vault root token revoked"
_LOGIN_GUIDE = "docs/vault.md explains how to get one"


class TokenRejected(StepFailed):
    """Vault rejects the target's token, or the token cannot be read. The message names the remedy."""

    def __init__(self, message: str) -> None:
        super().__init__(message, "needs-you")


def get_token(target: Target, store: SecretStore) -> Secret[str]:
    """Return the target's Vault token, or else the root token.

    Raises
    ------
    TokenRejected
        The file that the target names cannot be read, or holds no token.
    """
    if _has_bound_client(target):
        return BOUND_VAULT_TOKEN
    root = get_current_keys(store).root_token  # raises if Vault has not been initialised
    if not target.vault_token_file:
        return root
    hint = f"the target's vault_token_file must hold an administrator's token; {_LOGIN_GUIDE}"
    try:
        token = read_text(target.vault_token_file, hint=hint).strip()
    except InputError as error:
        raise TokenRejected(str(error)) from None
    # The HTTP client's error for an invalid header would quote the file.
    if not re.fullmatch(r"[!-~]+", token):
        raise TokenRejected(f"{target.vault_token_file}: expected only a token, on one line; {hint}")
    return Secret(token, name="Vault token")


def describe_rejection(target: Target, *, is_valid: bool = False) -> str:
    """Return why Vault denies the target's token, and the remedy. A token that `is_valid` lacks a permission."""
    problem = "has expired or is not valid"
    if _has_bound_client(target):
        token = "the token of the client passed as vault="
        remedy = "Give that client an administrator's token"
    elif target.vault_token_file:
        token = f"the token in {target.vault_token_file} (vault_token_file)"
        remedy = "Write an administrator's token to that file"
    else:
        token = "Vault's root token"
        problem = "was revoked"
        remedy = "Write an administrator's token to a file, and name it as vault_token_file in the target"
    if is_valid:
        problem = "lacks a permission (`meshlab plan --policy` lists them)"
    return f"{token} {problem}. {remedy}; {_LOGIN_GUIDE}"


def has_token(target: Target, store: SecretStore) -> bool:
    """Return whether a token is available once Vault is initialised."""
    return not uses_root_token(target) or ROOT_REVOKED not in store


def uses_root_token(target: Target) -> bool:
    """Return whether the target has no Vault token of its own."""
    return not (_has_bound_client(target) or target.vault_token_file)


def _has_bound_client(target: Target) -> bool:
    return target.clients is not None and target.clients.vault is not None


def get_current_keys(store: SecretStore) -> InitKeys:
    """Return the key set that unseals Vault now."""
    return _load_key_set(store, INIT_REPLY)


def get_pending_keys(store: SecretStore) -> InitKeys:
    """Return the key set of an unfinished rekey."""
    return _load_key_set(store, PENDING_KEYS)


def list_key_sets(store: SecretStore) -> list[InitKeys]:
    """Return all key sets: current, pending, then previous ones from newest to oldest."""
    return [_load_key_set(store, name) for name in _list_entry_names(store)]


def list_unseal_shares(store: SecretStore) -> list[tuple[Secret[str], ...]]:
    """Return the unseal shares of each key set, in the order of `list_key_sets`; empty with auto-unseal."""
    key_sets = list_key_sets(store)
    if key_sets and key_sets[0].recovery_keys:  # any previous shares belong to a different seal
        return []
    return [tuple(key_set.unseal_keys) for key_set in key_sets if key_set.unseal_keys]


def _list_entry_names(store: SecretStore) -> list[str]:
    previous_names = sorted(
        (name for name in store.names() if name.startswith(PREVIOUS_KEYS_PREFIX)), reverse=True
    )
    return [name for name in (INIT_REPLY, PENDING_KEYS, *previous_names) if name in store]


def store_pending_keys(store: SecretStore, keys: Sequence[Secret[str]], rekey_token: str) -> None:
    """Store new shares next to the current ones. `rekey_token` is the client token of the rekey attempt."""
    reply = _load_json(store, INIT_REPLY)
    encoded = [key.reveal() for key in keys]
    hex_keys = [base64.b64decode(key).hex() for key in encoded]
    field = "recovery_keys" if reply.get("recovery_keys_base64") else "keys"
    new_reply = reply | {field: hex_keys, f"{field}_base64": encoded, "made_by": rekey_token}
    store.update({PENDING_KEYS: Secret(json.dumps(new_reply), name=PENDING_KEYS)})


def promote_pending_keys(store: SecretStore) -> None:
    """Atomically make the pending keys current and archive the old ones."""
    store.update(
        {
            _get_next_archive_name(store): store.require(INIT_REPLY),
            INIT_REPLY: store.require(PENDING_KEYS),
            PENDING_KEYS: None,
            **_record_change(store),
        }
    )


def record_seal_migration(store: SecretStore) -> None:
    """Relabel unseal keys as recovery keys, or the reverse. The shares themselves do not change."""
    reply = _load_json(store, INIT_REPLY)
    new_reply = reply | {"migrations": max(key_set.migrations for key_set in list_key_sets(store)) + 1}
    for destination, source in (("keys", "recovery_keys"), ("recovery_keys", "keys")):
        new_reply |= {
            destination: reply.get(source) or [],
            f"{destination}_base64": reply.get(f"{source}_base64") or [],
        }
    store.update(
        {
            _get_next_archive_name(store): store.require(INIT_REPLY),
            INIT_REPLY: Secret(json.dumps(new_reply), name=INIT_REPLY),
            **_record_change(store),
        }
    )


def is_seal_compatible(store: SecretStore, name: str) -> bool:
    """Return whether the current seal can open data saved under a key set. It cannot if a KMS key was retired."""
    stored = _load_key_set(store, name)
    current = get_current_keys(store)
    return stored.migrations == current.migrations or not (stored.recovery_keys or current.recovery_keys)


def _get_next_archive_name(store: SecretStore) -> str:
    archived_count = sum(name.startswith(PREVIOUS_KEYS_PREFIX) for name in store.names())
    return f"{PREVIOUS_KEYS_PREFIX} {archived_count + 1:04}"


def get_rekey_token(store: SecretStore) -> str:
    """Return the client token of the rekey that created the current keys; empty for the initial keys."""
    return str(_load_json(store, INIT_REPLY).get("made_by", "")) if INIT_REPLY in store else ""


def _load_json(store: SecretStore, name: str) -> dict[str, Any]:
    reply: dict[str, Any] = json.loads(store.require(name).reveal())
    return reply


def _load_key_set(store: SecretStore, name: str) -> InitKeys:
    return InitKeys.parse(store.require(name))


def fingerprint_keys(key_set: InitKeys) -> str:
    """Return eight hex digits that identify a key set without revealing it."""
    shares = sorted(key.reveal() for key in (*key_set.unseal_keys, *key_set.recovery_keys))
    # A seal migration keeps the shares, so one newline per migration makes the fingerprint differ.
    return hashlib.sha256(("\n".join(shares) + "\n" * key_set.migrations).encode()).hexdigest()[:8]


def find_by_fingerprint(store: SecretStore, fingerprint: str) -> str:
    """Return the entry name of the key set with this fingerprint, or an empty string."""
    for name in _list_entry_names(store):
        if fingerprint_keys(_load_key_set(store, name)) == fingerprint:
            return name
    return ""


def get_snapshot_fingerprint(store: SecretStore, snapshot: str) -> str:
    """Return the fingerprint of a stored snapshot's key set, with which its name ends.

    The cluster knows no fingerprint, so a scheduled snapshot has that of the key set that was current at its time.
    """
    taken_at = parse_snapshot_time(snapshot)
    if not (taken_at and is_scheduled(snapshot)):
        return snapshot.rpartition("-")[2]
    for changed_at, replaced in map(str.split, _read_changes(store).splitlines()):
        if taken_at.timestamp() < int(changed_at):
            return replaced
    return fingerprint_keys(get_current_keys(store))


def find_snapshot_keys(store: SecretStore, snapshot: str) -> str:
    """Return the entry name of a stored snapshot's key set, or an empty string."""
    return find_by_fingerprint(store, get_snapshot_fingerprint(store, snapshot))


def _read_changes(store: SecretStore) -> str:
    changes = store.get(_KEY_CHANGES)
    return changes.reveal_text() if changes else ""


def _record_change(store: SecretStore) -> dict[str, Secret[str]]:
    """Return the update that records that the current key set is replaced now."""
    line = f"{int(time.time())} {fingerprint_keys(get_current_keys(store))}\n"
    return {_KEY_CHANGES: Secret(_read_changes(store) + line, name=_KEY_CHANGES)}


def export_previous_keys(store: SecretStore) -> dict[str, Secret[bytes]]:
    """Return the previous key sets in the format of the init response, by fingerprint."""
    names = (name for name in _list_entry_names(store) if name.startswith(PREVIOUS_KEYS_PREFIX))
    return {fingerprint_keys(_load_key_set(store, name)): store.require(name) for name in names}


def revert_to_key_set(store: SecretStore, name: str) -> None:
    """Atomically swap a previous key set with the current one."""
    if name != INIT_REPLY:
        store.update(
            {name: store.require(INIT_REPLY), INIT_REPLY: store.require(name), **_record_change(store)}
        )
