"""Export a stored Vault snapshot as a file for ``vault operator raft snapshot``."""

from pathlib import Path

from meshlab.live import private_file
from meshlab.live.target import Target
from meshlab.model import InputError
from meshlab.provision.run.handover import try_download_state
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.talos.maintenance.etcd_recovery import open_snapshot_store
from meshlab.provision.systems.vault import keys

DEFAULT_FILE = Path("vault.snap")


def export_vault_snapshot(target: Target, cluster: str, name: str, output: Path) -> str:
    """Write a snapshot without meshlab's encryption to a new file, and return which key shares open it.

    Vault's own encryption remains. The cluster is not contacted.

    Raises
    ------
    InputError
        There is no such snapshot, or the file exists or cannot be written.
    SnapshotDamaged
        The snapshot cannot be decrypted. No file is left.
    """
    try_download_state(target, cluster)  # the snapshot store reports an unreachable bucket
    with open_context(target, cluster) as context:
        store = open_snapshot_store(context)
        if not (name.startswith("vault-") and name in store):
            available = [stored for stored in store.names() if stored.startswith("vault-")]
            hint = (
                f"saved snapshots: {', '.join(available[-5:])}"
                if available
                else "take one with `meshlab apply --snapshot vault`"
            )
            raise InputError.single("snapshot", f"no saved Vault snapshot named {name}", hint)
        private_file.create(output, store.read(name))
        fingerprint = keys.get_snapshot_fingerprint(context.secret_store, name)
        key_set = keys.find_by_fingerprint(context.secret_store, fingerprint)
    if not key_set:
        return "its key shares are not in the secret store"
    files = {keys.INIT_REPLY: "vault-shares.json", keys.PENDING_KEYS: "vault-shares-to-come.json"}
    file = files.get(key_set, f"vault-shares-{fingerprint}.json")
    return f"`meshlab credentials --shares` writes its key shares to {file}"
