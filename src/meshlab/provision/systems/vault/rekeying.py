"""New unseal keys for Vault: in the strongbox before they are good, beside the old ones until they are."""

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
    """Gives Vault new shares of its key. Settings: `pods`, `shares`, `threshold`.

    Vault makes the new ones and goes on to take the old ones until it is shown the new ones again. So they are put into
    the strongbox, and shown from there. Whenever a runner ends on the way, the strongbox holds those that are good; the
    next one finds out which they are, and goes on from there.
    """

    name = "vault.rekey"
    repeatable = True

    def rights(self) -> set[Right]:
        """Under the paths of both servers and both seals: which of them there are is asked of Vault itself."""
        from meshlab.live.vault.rekeying import OF_RECOVERY, OF_UNSEALING

        calls = {"init": "read update delete sudo", "update": "update sudo", "verify": "read update sudo"}
        paths = (*OF_UNSEALING, *OF_RECOVERY)
        return (
            super()
            .rights()
            .union(*(on_vault(calls[one], f"{path}/{one}") for path in paths for one in calls))
        )

    def probe(self, context: Context) -> Probe:
        return Absent()  # each change of keys is a new one

    def perform(self, context: Context) -> Result:
        from meshlab.live.vault import VaultError
        from meshlab.live.vault.rekeying import Rekeying

        box = context.strongbox
        box.prove_writable()
        with active(context, self.pods) as client, vault_errors(self.step.title):
            work = Rekeying(client, recovery=bool(keys.good(box).recovery_keys))
            try:
                self._tidied(context, work)
                if keys.maker(box) != context.token:
                    self._changed(context, work)
            except VaultError as error:
                if error.kind != "invalid" or work.begun().nonce:
                    raise
                why = "the Vault leader changed, which cancelled the rekey"
                raise StepFailed(f"{self.step.title}: {error}; {why}", "retry") from None
        shares = int(self.settings["shares"])
        threshold = int(self.settings["threshold"])
        return {
            "shares": shares,
            "threshold": threshold,
            "said": f"any {threshold} of the {shares} new key shares unlock Vault",
        }

    def _changed(self, context: Context, work: Rekeying) -> None:
        box = context.strongbox
        work.begin(int(self.settings["shares"]), int(self.settings["threshold"]))
        keys.keep_to_come(box, work.make(keys.good(box).shares), context.token)
        work.show(keys.sets(box)[1].shares)
        keys.they_came(box)

    def _tidied(self, context: Context, work: Rekeying) -> None:
        """Ends what an earlier attempt left: then it is known which keys are good, and no change of them is begun."""
        box = context.strongbox
        begun = work.begun()
        if keys.TO_COME not in box:
            if begun.nonce and not self._tried_before(context):
                raise StepFailed(
                    f"{self.step.title}: another rekey is in progress ({begun.given} shares submitted): wait for it,"
                    " or cancel it (`bao operator rotate-keys -cancel`, `vault operator rekey -cancel`)",
                    "needs-you",
                )
            if begun.nonce:
                work.cancel()
            return
        to_come = keys.sets(box)[1].shares
        came = begun.waits and _shown(work, to_come)
        if not came:
            if begun.nonce:
                work.cancel()
            came = work.good(to_come)
        if came:
            keys.they_came(box)
        elif work.good(keys.good(box).shares):
            box.change({keys.TO_COME: None})
        else:
            raise StepFailed(
                f"{self.step.title}: Vault rejected the old and new key shares; both sets are kept in the secret store",
                "retry",
            )

    def _tried_before(self, context: Context) -> bool:
        """Whether the journal tells of an attempt before this one that did not end."""
        if context.journal is None:
            return False
        life = context.journal.life()
        open_ones = 0
        for row in context.journal.records():
            if row.step == self.step.id and row.life == life:
                open_ones = 0 if row.kind in SETTLED else open_ones + (row.kind is Kind.INTENT)
        return open_ones > 1  # one is that of this attempt


def _shown(work: Rekeying, new: Sequence[Secret[str]]) -> bool:
    """Shows new keys to a Vault that waits for some, and says whether they are those."""
    from meshlab.live.vault import VaultError

    try:
        work.show(new)
    except VaultError as error:
        if error.kind != "invalid":
            raise
        return False
    return True


OPERATIONS = (Rekey,)
