"""Copies of everything that Vault holds: saved sealed, and put back in place of what is there.

A copy is encrypted with Vault's own keys, and once more with the strongbox'. Its name says when it was made, and by a
mark under which keys: those it opens with again.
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
"""Where the name of a copy is written before it is made: who finds it there afterwards reads what the copy held.

It is the comment of a policy that allows nothing: every Vault has policies, and a cubbyhole is that of one token.
"""
KNOWN_EARLIER = "cubbyhole/meshlab"
"""Where copies of an earlier meshlab have it, for the root token."""
FOR_A_MOMENT = "vault keys for a moment"
"""Name in the strongbox of the keys of an empty Vault, until a copy is put into it."""


class Save(OnVault):
    """Saves what Vault holds, in the cluster's workspace."""

    name = "vault.save"
    repeatable = True

    def rights(self) -> set[Right]:
        return super().rights() | on_vault("update", KNOWN) | on_vault("read", "sys/storage/raft/snapshot")

    def probe(self, context: Context) -> Probe:
        return Absent()  # each copy is a new one

    def perform(self, context: Context) -> Result:
        from meshlab.live.vault.archive import NotASnapshot, examined

        made = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
        name = f"vault-{made}-{keys.mark(keys.good(context.strongbox))}"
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
    """Puts a copy in place of everything that Vault holds; a Vault that holds nothing is begun for that.

    Settings: `pods`; the copy: a `copy` by its name, or a `file` and its `sha256`. It takes the root token: the
    copy may be older than any other.
    """

    name = "vault.restore"
    repeatable = True

    def probe(self, context: Context) -> Probe:
        return Absent()

    def perform(self, context: Context) -> Result:
        box = context.strongbox
        name = (
            keys.find(box, str(self.settings["copy"]).rpartition("-")[2]) if "copy" in self.settings else ""
        )
        if self._empty(context):
            self._begin(context)
        elif FOR_A_MOMENT in box:
            self._fill(context)
        else:
            with active(context, self.pods) as client, vault_errors(self.step.title):
                client.restore(self._pieces(context), other_keys=name not in ("", keys.INIT_REPLY))
        if name:
            keys.back_to(box, name)
        return {}

    def _empty(self, context: Context) -> bool:
        return not any(health(context, pod).initialized for pod in self.pods)

    def _begin(self, context: Context) -> None:
        """Initialises the first pod with keys that are good until the copy is in it."""
        box = context.strongbox
        box.prove_writable()

        def keep(reply: Secret[bytes]) -> None:
            box.change({FOR_A_MOMENT: reply})

        auto = bool(keys.good(box).recovery_keys)
        with vault_errors(self.step.title), context.connections.vault(self.pods[0]) as client:
            client.initialize(keep, shares=1, threshold=1, auto_unseal=auto)
        self._fill(context)

    def _fill(self, context: Context) -> None:
        """Puts the copy into the Vault that was begun for it; where it is in it already, these keys open nothing."""
        from meshlab.live.vault import InitKeys, VaultError

        pod = self.pods[0]
        passing = InitKeys.parse(context.strongbox.need(FOR_A_MOMENT))

        def leads() -> Probe:
            with vault_errors(self.step.title), context.connections.vault(pod) as client:
                try:
                    if client.health().sealed and passing.unseal_keys:
                        client.unseal(passing.unseal_keys)
                except VaultError as error:
                    if error.kind == "invalid":
                        return Found()
                    raise
                return Found() if client.health().active else Absent(f"{pod} is not the leader yet")

        context.wait_until(lambda: patiently(leads), context.target.patience.vault_voters, self.step.title)
        with vault_errors(self.step.title), context.connections.vault(pod, passing.root_token) as client:
            try:
                client.restore(self._pieces(context), other_keys=True)
            except VaultError as error:
                if error.kind not in ("denied", "sealed"):
                    raise
        context.strongbox.change({FOR_A_MOMENT: None})

    def _pieces(self, context: Context) -> Iterable[bytes]:
        if "copy" in self.settings:
            return (bytes(piece) for piece in copies(context).read(str(self.settings["copy"])))
        path = Path(str(self.settings["file"]))
        with path.open("rb") as file:
            if hashlib.file_digest(file, "sha256").hexdigest() != self.settings["sha256"]:
                raise StepFailed(f"{self.step.title}: {path} has changed since planning; plan again")
        return pieces_of(path)


class Known(OnVault):
    """Proves that Vault holds what a copy held: the name that was written into it before it was made."""

    name = "vault.known"

    def probe(self, context: Context) -> Probe:
        return Absent()

    def perform(self, context: Context) -> Result:
        wanted = str(self.settings["copy"])
        with active(context, self.pods) as client, vault_errors(self.step.title):
            found = str(client.find(KNOWN).get("rules", "")).removeprefix("# ")
            found = found or str(client.find(KNOWN_EARLIER).get("copy", ""))
        said = f"snapshot name recorded in the restored Vault: {found or 'none'}"
        return {"holds": found == wanted, "said": said}


OPERATIONS = (Save, Restore, Known)
