"""Back up and restore a secret store, and report the keys that no backup has."""

import json
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path

from meshlab.base.folders.durable import replace_durably
from meshlab.base.messages.sanitize import join_truncated
from meshlab.live.secret import Secret
from meshlab.model import InputError
from meshlab.provision.state.lease import exclude_runners
from meshlab.provision.state.revision import Revision, fingerprint_entries, get_owner
from meshlab.provision.state.secret_store import SecretStore
from meshlab.provision.state.workspace import Workspace

_ENTRY = ".backup"
_LABELS = {"vault init reply": "Vault's current unseal keys"}


def record_backup(store: SecretStore, backup: SecretStore) -> None:
    """Remember which keys and which revision a backup of this store has."""
    record = {"keys": fingerprint_entries(backup.read_all()), "serial": Revision.read(backup).serial}
    store.update({_ENTRY: Secret(json.dumps(record), name="last backup")})


def describe_outdated_backup(workspace: Workspace) -> str:
    """Say what the last backup lacks; "" if it is current or the state is shared."""
    if workspace.sync_record.exists():
        return ""
    store = SecretStore(workspace.secret_store, workspace.secret_store_key)
    entries = store.read_all()
    record = json.loads(entries.get(_ENTRY, '{"keys": {}, "serial": 0}'))
    keys = fingerprint_entries(entries)
    if missing := [name for name in reversed(keys) if record["keys"].get(name) != keys[name]]:
        missing = [_LABELS.get(name, name) for name in missing]
        return f"No recorded backup has these keys: {join_truncated(missing, 3)}. Run `meshlab backup`"
    if keys and record["serial"] < Revision.read(store).serial:
        return "The last backup has every key, but an older revision of the state. Run `meshlab backup`"
    return ""


def keep_old_store(workspace: Workspace) -> Path:
    """Copy the secret store before it is replaced. The copy has the same key."""
    path = workspace.directory / f"strongbox-{datetime.now(UTC):%Y%m%dT%H%M%S.%fZ}.bin"
    replace_durably(path, workspace.secret_store.read_bytes())
    return path


def restore_over(workspace: Workspace, backup: SecretStore, recorded: Sequence[Revision]) -> Path:
    """Replace an older secret store, close its unfinished runs, and return where the old store is kept.

    Parameters
    ----------
    recorded
        The revisions that the cluster records. They decide between copies that have diverged.

    Raises
    ------
    InputError
        The backup is not newer, or belongs to another state.
    Busy
        A runner is active.
    """
    store = SecretStore(workspace.secret_store, workspace.secret_store_key)
    with exclude_runners(workspace):
        if problem := _find_reason_to_keep(store, backup, recorded):
            raise InputError.single(
                workspace.secret_store,
                f"the secret store already exists, and {problem}",
                "to replace it anyway, move it elsewhere first",
            )
        old_store = keep_old_store(workspace)
        with workspace.open_journal() as journal:
            for run in journal.runs():
                if not run.outcome.closed:
                    journal.supersede(run.run, "a newer backup was restored")
        backup.copy_to(store)
    return old_store


def _find_reason_to_keep(store: SecretStore, backup: SecretStore, recorded: Sequence[Revision]) -> str:
    old_entries, new_entries = store.read_all(), backup.read_all()
    old, new = Revision.read(store), Revision.read(backup)
    if not store.names():
        return ""
    if get_owner(old_entries) not in ("", get_owner(new_entries)):
        return "the backup belongs to another cluster"
    if old.includes(new) and new.includes(old):  # as for two copies from before revisions
        old_keys, new_keys = (set(fingerprint_entries(each).values()) for each in (old_entries, new_entries))
        is_newer = old_keys < new_keys
    else:
        is_newer = new.includes(old) or (
            all(map(new.includes, recorded)) and not all(map(old.includes, recorded))
        )
    return "" if is_newer else f"the backup is not newer: it has {new}, and the store has {old}"
