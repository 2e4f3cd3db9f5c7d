"""Save and restore Vault Raft snapshots.

A snapshot is encrypted by Vault, and again with the secret store's key. Its name contains its time and the
fingerprint of the key set that unseals it.
"""

from __future__ import annotations

import hashlib
import time
from collections.abc import Iterable
from pathlib import Path

from meshlab.live.secret import Secret
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.systems.permissions import Right, on_vault
from meshlab.provision.systems.talos.cluster_operations import patiently
from meshlab.provision.systems.talos.maintenance.recovering import copies, pieces_of
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.operations import OnVault, active, health, vault_errors

KNOWN = "sys/policy/meshlab-copy"
"""A snapshot's name is written here before it is taken, so reading it back verifies a restore.

The name is a comment in an empty policy, because every Vault has policies and a cubbyhole belongs to one token.
"""
KNOWN_EARLIER = "cubbyhole/meshlab"
"""The marker's location in snapshots from earlier releases: the root token's cubbyhole."""
FOR_A_MOMENT = "vault keys for a moment"
"""The secret store entry for the keys of an empty Vault, until a snapshot is restored into it."""


class Save(OnVault):
    """Save a snapshot in the cluster's workspace."""

    name = "vault.save"
    repeatable = True

    def rights(self) -> set[Right]:
        return super().rights() | on_vault("update", KNOWN) | on_vault("read", "sys/storage/raft/snapshot")

    def probe(self, context: Context) -> Probe:
        return Absent()  # always take a new snapshot

    def perform(self, context: Context) -> Result:
        from meshlab.live.vault.archive import NotASnapshot, examined

        timestamp = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
        name = f"vault-{timestamp}-{keys.mark(keys.good(context.strongbox))}"
        with active(context, self.pods) as client, vault_errors(self.step.title):
            client.write(KNOWN, {"policy": f"# {name}"})
            size = copies(context).keep(name, client.snapshot())
        try:
            examined(copies(context).read(name))
        except NotASnapshot as error:
            raise StepFailed(f"{self.step.title}: {error}", "retry") from None
        return {
            "copy": name,
            "bytes": size,
            "said": f"saved encrypted snapshot {name} ({size / 1000000.0:.1f} MB)",
        }


class Restore(OnVault):
    """Replace all of Vault's data with a snapshot, initialising Vault first if it is empty.

    Settings: `pods`, and either `copy` (the name of a saved snapshot) or `file` and its `sha256`. It needs the
    root token, because the snapshot may predate every other token.
    """

    name = "vault.restore"
    repeatable = True

    def probe(self, context: Context) -> Probe:
        return Absent()

    def perform(self, context: Context) -> Result:
        store = context.strongbox
        key_set_name = (
            keys.find(store, str(self.settings["copy"]).rpartition("-")[2]) if "copy" in self.settings else ""
        )
        if self._empty(context):
            self._begin(context)
        elif FOR_A_MOMENT in store:
            self._fill(context)
        else:
            with active(context, self.pods) as client, vault_errors(self.step.title):
                client.restore(self._pieces(context), other_keys=key_set_name not in ("", keys.INIT_REPLY))
        if key_set_name:
            keys.back_to(store, key_set_name)
        return {}

    def _empty(self, context: Context) -> bool:
        return not any(health(context, pod).initialized for pod in self.pods)

    def _begin(self, context: Context) -> None:
        """Initialise the first pod with temporary keys, then restore the snapshot."""
        store = context.strongbox
        store.prove_writable()

        def store_keys(reply: Secret[bytes]) -> None:
            store.change({FOR_A_MOMENT: reply})

        auto_unseal = bool(keys.good(store).recovery_keys)
        with vault_errors(self.step.title), context.connections.vault(self.pods[0]) as client:
            client.initialize(store_keys, shares=1, threshold=1, auto_unseal=auto_unseal)
        self._fill(context)

    def _fill(self, context: Context) -> None:
        """Restore into the newly initialised Vault. If it rejects the temporary keys, the restore already happened."""
        from meshlab.live.vault import InitKeys, VaultError

        pod = self.pods[0]
        temporary_keys = InitKeys.parse(context.strongbox.need(FOR_A_MOMENT))

        def unseal_and_check_leader() -> Probe:
            with vault_errors(self.step.title), context.connections.vault(pod) as client:
                try:
                    if client.health().sealed and temporary_keys.unseal_keys:
                        client.unseal(temporary_keys.unseal_keys)
                except VaultError as error:
                    if error.kind == "invalid":
                        return Found()
                    raise
                return Found() if client.health().active else Absent(f"{pod} is not the leader yet")

        context.wait_until(
            lambda: patiently(unseal_and_check_leader), context.target.patience.vault_voters, self.step.title
        )
        with (
            vault_errors(self.step.title),
            context.connections.vault(pod, temporary_keys.root_token) as client,
        ):
            try:
                client.restore(self._pieces(context), other_keys=True)
            except VaultError as error:
                if error.kind not in ("denied", "sealed"):
                    raise
        context.strongbox.change({FOR_A_MOMENT: None})

    def _pieces(self, context: Context) -> Iterable[bytes]:
        if "copy" in self.settings:
            return (bytes(chunk) for chunk in copies(context).read(str(self.settings["copy"])))
        path = Path(str(self.settings["file"]))
        with path.open("rb") as file:
            if hashlib.file_digest(file, "sha256").hexdigest() != self.settings["sha256"]:
                raise StepFailed(f"{self.step.title}: {path} has changed since planning; plan again")
        return pieces_of(path)


class Known(OnVault):
    """Verify a restore by reading back the name that was written before the snapshot was taken."""

    name = "vault.known"

    def probe(self, context: Context) -> Probe:
        return Absent()

    def perform(self, context: Context) -> Result:
        expected = str(self.settings["copy"])
        with active(context, self.pods) as client, vault_errors(self.step.title):
            marker = str(client.find(KNOWN).get("rules", "")).removeprefix("# ")
            marker = marker or str(client.find(KNOWN_EARLIER).get("copy", ""))
        message = f"snapshot name recorded in the restored Vault: {marker or 'none'}"
        return {"holds": marker == expected, "said": message}


OPERATIONS = (Save, Restore, Known)
