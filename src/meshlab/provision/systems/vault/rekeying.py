"""Rekey Vault safely: new shares are stored next to the old ones before they take effect."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from meshlab.live.secret import Secret
from meshlab.live.vault import VaultError
from meshlab.live.vault.rekeying import RECOVERY_REKEY_PATHS, UNSEAL_REKEY_PATHS, RekeyClient
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.outcome import Absent, Probe, Result, StepFailed
from meshlab.provision.state.records import COMPLETION_KINDS, RecordKind
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.permissions import Permission, allow_vault
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.operations import (
    VaultOperation,
    connect_to_active,
    translate_vault_errors,
)


@dataclass(kw_only=True)
class Rekey(VaultOperation):
    """Replace Vault's key shares.

    Vault accepts the old shares until the new ones are submitted for verification. The new ones are stored
    first and verified from the store. So wherever a run is interrupted, the store has the valid set, and the
    next run determines which one that is.
    """

    name = "vault.rekey"
    always_erases = ("Vault's current key shares",)
    repeatable = True
    destroys = Destroys.KEYS

    shares: int
    threshold: int

    def permissions(self) -> set[Permission]:
        """Cover the paths of Vault and OpenBao and of both seal types, which are only detected at run time."""
        calls = {"init": "read update delete sudo", "update": "update sudo", "verify": "read update sudo"}
        paths = (*UNSEAL_REKEY_PATHS, *RECOVERY_REKEY_PATHS)
        permissions = super().permissions()
        for path in paths:
            for call, capabilities in calls.items():
                permissions |= allow_vault(capabilities, f"{path}/{call}")
        return permissions

    def probe(self, context: OperationContext) -> Probe:
        return Absent()  # always rekey

    def perform(self, context: OperationContext) -> Result:
        store = context.secret_store
        store.verify_writable()
        with connect_to_active(context, self.pods) as client, translate_vault_errors(self.step.title):
            rekey = RekeyClient(client, recovery=bool(keys.get_current_keys(store).recovery_keys))
            try:
                self._resolve_earlier_attempt(context, rekey)
                if keys.get_rekey_token(store) != context.token:
                    self._rekey(context, rekey)
            except VaultError as error:
                # Vault reports a nonce only while a rekey is in progress.
                if error.kind != "invalid" or rekey.read_status().nonce:
                    raise
                reason = "the Vault leader changed, which cancelled the rekey"
                raise StepFailed(f"{self.step.title}: {error}; {reason}", "retry") from None
        return Result(
            message=f"any {self.threshold} of the {self.shares} new key shares unlock Vault",
            details={"shares": self.shares, "threshold": self.threshold},
        )

    def _rekey(self, context: OperationContext, rekey: RekeyClient) -> None:
        store = context.secret_store
        rekey.begin(self.shares, self.threshold)
        keys.store_pending_keys(
            store, rekey.generate_keys(keys.get_current_keys(store).shares), context.token
        )
        rekey.verify_keys(keys.get_pending_keys(store).shares)
        keys.promote_pending_keys(store)

    def _resolve_earlier_attempt(self, context: OperationContext, rekey: RekeyClient) -> None:
        """Finish or cancel an interrupted rekey, so that the valid keys are known and no rekey is in progress."""
        store = context.secret_store
        status = rekey.read_status()
        if keys.PENDING_KEYS not in store:
            if status.nonce and not self._has_unfinished_attempt(context):
                raise StepFailed(
                    f"{self.step.title}: another rekey is in progress ({status.keys_submitted} shares submitted):"
                    " wait for it, or cancel it (`bao operator rotate-keys -cancel`, `vault operator rekey -cancel`)",
                    "needs-you",
                )
            if status.nonce:
                rekey.cancel()
            return
        pending_shares = keys.get_pending_keys(store).shares
        in_effect = status.awaits_verification and _try_verification(rekey, pending_shares)
        if not in_effect:
            if status.nonce:
                rekey.cancel()
            in_effect = rekey.are_keys_valid(pending_shares)
        if in_effect:
            keys.promote_pending_keys(store)
        elif rekey.are_keys_valid(keys.get_current_keys(store).shares):
            store.update({keys.PENDING_KEYS: None})
        else:
            raise StepFailed(
                f"{self.step.title}: Vault rejected the old and new key shares; both sets are kept in the secret store",
                "retry",
            )

    def _has_unfinished_attempt(self, context: OperationContext) -> bool:
        """Return whether the journal has an earlier attempt that did not complete."""
        if context.journal is None:
            return False
        open_intents = 0
        for row in context.journal.read_step_history(self.step.id):
            if row.kind in COMPLETION_KINDS:
                open_intents = 0
            elif row.kind is RecordKind.INTENT:
                open_intents += 1
        return open_intents > 1  # this attempt has an open intent too


def _try_verification(rekey: RekeyClient, shares: Sequence[Secret[str]]) -> bool:
    """Submit shares to a rekey that awaits verification, and return whether Vault accepts them."""
    try:
        rekey.verify_keys(shares)
    except VaultError as error:
        if error.kind != "invalid":
            raise
        return False
    return True
