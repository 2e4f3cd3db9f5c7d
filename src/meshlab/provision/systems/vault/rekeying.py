"""Rekey Vault safely: new shares are stored next to the old ones before they take effect."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from meshlab.live.secret import Secret
from meshlab.provision.state.records import SETTLED, Kind
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.outcome import Absent, Probe, Result, StepFailed
from meshlab.provision.systems.permissions import Right, on_vault
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.operations import OnVault, active, vault_errors

if TYPE_CHECKING:
    from meshlab.live.vault.rekeying import Rekeying


class Rekey(OnVault):
    """Replace Vault's key shares. Settings: `pods`, `shares`, `threshold`.

    Vault accepts the old shares until the new ones are submitted for verification. The new ones are stored
    first and verified from the store. So wherever a run is interrupted, the store has the valid set, and the
    next run determines which one that is.
    """

    name = "vault.rekey"
    repeatable = True

    def rights(self) -> set[Right]:
        """Cover the paths of Vault and OpenBao and of both seal types, which are only detected at run time."""
        from meshlab.live.vault.rekeying import OF_RECOVERY, OF_UNSEALING

        calls = {"init": "read update delete sudo", "update": "update sudo", "verify": "read update sudo"}
        paths = (*OF_UNSEALING, *OF_RECOVERY)
        permissions = super().rights()
        for path in paths:
            for call, capabilities in calls.items():
                permissions |= on_vault(capabilities, f"{path}/{call}")
        return permissions

    def probe(self, context: Context) -> Probe:
        return Absent()  # always rekey

    def perform(self, context: Context) -> Result:
        from meshlab.live.vault import VaultError
        from meshlab.live.vault.rekeying import Rekeying

        store = context.strongbox
        store.prove_writable()
        with active(context, self.pods) as client, vault_errors(self.step.title):
            rekey = Rekeying(client, recovery=bool(keys.good(store).recovery_keys))
            try:
                self._tidied(context, rekey)
                if keys.maker(store) != context.token:
                    self._changed(context, rekey)
            except VaultError as error:
                if error.kind != "invalid" or rekey.begun().nonce:
                    raise
                reason = "the Vault leader changed, which cancelled the rekey"
                raise StepFailed(f"{self.step.title}: {error}; {reason}", "retry") from None
        shares = int(self.settings["shares"])
        threshold = int(self.settings["threshold"])
        return {
            "shares": shares,
            "threshold": threshold,
            "said": f"any {threshold} of the {shares} new key shares unlock Vault",
        }

    def _changed(self, context: Context, work: Rekeying) -> None:
        store = context.strongbox
        work.begin(int(self.settings["shares"]), int(self.settings["threshold"]))
        keys.keep_to_come(store, work.make(keys.good(store).shares), context.token)
        work.show(keys.sets(store)[1].shares)
        keys.they_came(store)

    def _tidied(self, context: Context, work: Rekeying) -> None:
        """Finish or cancel an interrupted rekey, so that the valid keys are known and no rekey is in progress."""
        store = context.strongbox
        status = work.begun()
        if keys.TO_COME not in store:
            if status.nonce and not self._tried_before(context):
                raise StepFailed(
                    f"{self.step.title}: another rekey is in progress ({status.given} shares submitted): wait for it,"
                    " or cancel it (`bao operator rotate-keys -cancel`, `vault operator rekey -cancel`)",
                    "needs-you",
                )
            if status.nonce:
                work.cancel()
            return
        pending_shares = keys.sets(store)[1].shares
        in_effect = status.waits and _shown(work, pending_shares)
        if not in_effect:
            if status.nonce:
                work.cancel()
            in_effect = work.good(pending_shares)
        if in_effect:
            keys.they_came(store)
        elif work.good(keys.good(store).shares):
            store.change({keys.TO_COME: None})
        else:
            raise StepFailed(
                f"{self.step.title}: Vault rejected the old and new key shares; both sets are kept in the secret store",
                "retry",
            )

    def _tried_before(self, context: Context) -> bool:
        """Return whether the journal has an earlier attempt that did not complete."""
        if context.journal is None:
            return False
        life = context.journal.life()
        open_intents = 0
        for row in context.journal.records():
            if row.step == self.step.id and row.life == life:
                open_intents = 0 if row.kind in SETTLED else open_intents + (row.kind is Kind.INTENT)
        return open_intents > 1  # this attempt has an open intent too


def _shown(work: Rekeying, new: Sequence[Secret[str]]) -> bool:
    """Submit shares to a rekey that awaits verification, and return whether Vault accepts them."""
    from meshlab.live.vault import VaultError

    try:
        work.show(new)
    except VaultError as error:
        if error.kind != "invalid":
            raise
        return False
    return True


OPERATIONS = (Rekey,)
