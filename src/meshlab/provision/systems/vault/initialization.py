"""Initialise Vault once per cluster, without ever losing the keys of data that is in use."""

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass

from meshlab.live import permission
from meshlab.live.secret import Secret
from meshlab.provision.manifests import vault as manifests
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.outcome import (
    Absent,
    Found,
    Probe,
    Result,
    StepFailed,
    Unclear,
    Unreachable,
)
from meshlab.provision.state.journal import JournalError
from meshlab.provision.state.records import COMPLETION_KINDS, RecordKind, find_open_intent
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.exported import Export
from meshlab.provision.systems.kubernetes.calls import translate_kubernetes_errors
from meshlab.provision.systems.kubernetes.objects import APPLY_VERBS, ApplyManifest
from meshlab.provision.systems.permissions import (
    Permission,
    allow_kubernetes,
    allow_manifest,
)
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.keys import INIT_REPLY
from meshlab.provision.systems.vault.operations import (
    SYSTEMS_CALLED,
    UNFINISHED_MIGRATION_MESSAGE,
    WaitsOnVault,
    fetch_health,
    translate_vault_errors,
)
from meshlab.provision.systems.vault.seal import read_seal

# Read back from the journals of earlier releases: do not reword.
_INIT_REPLY_LOST_MESSAGE = "the answer of an init was lost, and the keys with it: Vault begins anew"
_EXTERNAL_INIT_MESSAGE = (
    "Vault was initialised outside meshlab, so its keys are not in the secret store; get them from whoever"
    " initialised it"
)


@dataclass(kw_only=True)
class SetVaultDataDirectory(ApplyManifest):
    """Create the ConfigMap that names Vault's data directory. A repeated init changes it, which is not drift."""

    name = "vault.storage"
    systems = SYSTEMS_CALLED
    destroys = Destroys.NOTHING
    destroys_when_undone = Destroys.OBJECTS

    def probe(self, context: OperationContext) -> Probe:
        outcome = super().probe(context)
        return Found(outcome.result) if isinstance(outcome, Found) else outcome


@dataclass(kw_only=True)
class InitializeVault(WaitsOnVault):
    """Initialise Vault, once per cluster.

    The keys exist only in one HTTP response. So the call is refused if the journal, the secret store or any pod
    shows an earlier init. The store is tested for writability first, and the response is stored before it is
    parsed.

    If a runner was killed while waiting for the response, the keys are lost and Vault cannot contain any
    secrets yet. It is then initialised again in a new data directory, and the old one is left in place.
    """

    name = "vault.init"
    issues_credentials = "vault"
    bootstraps_engine = "hashicorp"
    """The name of Vault's Raft engine."""
    destroys = Destroys.NOTHING

    shares: int
    threshold: int
    seal: str

    def name_resource(self) -> str:
        return "Vault's root token and key shares"

    def export(self, export: Export) -> None:
        unseals_itself = self.seal != "shamir"
        kind = "recovery" if unseals_itself else "key"
        options = f"-{kind}-shares={self.shares} -{kind}-threshold={self.threshold}"
        export.vault_start_commands += [
            "# It prints the only copy of the key shares and the root token.",
            f"sh operate.sh vault {self.pods[0]} operator init {options}",
        ]
        if not unseals_itself:
            export.vault_start_commands += [
                f"# Run each with {self.threshold} different shares, also after its pod has restarted.",
                *(f"sh operate.sh vault {pod} operator unseal" for pod in self.pods),
            ]
        export.vault_start_commands += [
            "# With the root token in VAULT_TOKEN:",
            "sh operate.sh configure-vault",
        ]

    def permissions(self) -> set[Permission]:
        delete_pods = allow_kubernetes("delete", "pods", manifests.NAMESPACE, *self.pods)
        return (
            super().permissions()
            | delete_pods
            | allow_manifest(APPLY_VERBS, manifests.build_data_directory_config())
        )

    def probe(self, context: OperationContext) -> Probe:
        has_keys = INIT_REPLY in context.secret_store
        if not has_keys:
            context.require_present(*self.step.reads)
        states, connection_error = self._fetch_init_states(context)
        if has_keys:
            initialized_pod = next((pod for pod, is_initialized in states.items() if is_initialized), "")
            self._require_specified_seal(context, initialized_pod)
        if has_keys and any(states.values()):
            return Found.with_details(pods=self.pods)
        if any(states.values()):
            if self._was_reply_lost(context) and not self._was_unsealed(context, states):
                return Absent(_INIT_REPLY_LOST_MESSAGE)
            return Unclear(_EXTERNAL_INIT_MESSAGE)
        if connection_error:
            return Unreachable(connection_error)
        if has_keys:
            return Unclear(
                "the secret store has Vault keys, but no pod is initialised: Vault's volumes were wiped or replaced."
                " Restore a snapshot with `--recover vault --snapshot NAME`"
            )
        return Absent("no Vault pod is initialised")

    def _was_unsealed(self, context: OperationContext, pods: Iterable[str]) -> bool:
        """Return whether someone has used Shamir keys on this Vault, which shows that they are not lost."""
        return self.seal == "shamir" and any(not fetch_health(context, pod).sealed for pod in pods)

    def _require_specified_seal(self, context: OperationContext, pod: str) -> None:
        """Raise `StepFailed` unless Vault uses the seal in the spec.

        A pod whose configured seal differs from its data's cannot be unsealed until it is migrated (OpenBao and
        Vault, "Seal migration"). Without this check, that would surface only at the next restart.
        `pod` is an initialised pod. If none responds, the stored keys show the seal.
        """
        if keys.SEAL_MIGRATION_FLAG in context.secret_store:
            raise StepFailed(f"{UNFINISHED_MIGRATION_MESSAGE}; nothing was changed", "needs-you")
        if pod:
            with translate_vault_errors(f"checking {pod}"), context.connections.vault(pod) as client:
                actual = read_seal(context, client).kind
        else:
            actual = "awskms" if keys.get_current_keys(context.secret_store).recovery_keys else "shamir"
        if actual != self.seal:
            raise StepFailed(
                f"Vault uses the {actual} seal, but the spec has `seal: {self.seal}`, which would leave restarted"
                f" pods sealed. Nothing was changed: set `seal: {actual}`, or run `meshlab apply --migrate-seal`",
                "needs-you",
            )

    def _fetch_init_states(self, context: OperationContext) -> tuple[dict[str, bool], str]:
        """Return whether each responding pod is initialised, and the last error from any other pod."""
        states = {}
        connection_error = ""
        for pod in self.pods:
            try:
                states[pod] = fetch_health(context, pod).initialized
            except StepFailed as error:
                connection_error = str(error)
        return states, connection_error

    def _was_reply_lost(self, context: OperationContext, *, performing: bool = False) -> bool:
        """Return whether the journal has an init with an unknown outcome since the last destroy.

        While `performing`, the open intent is this attempt's own, so only a loss that was already recorded counts.
        """
        journal = context.journal
        if journal is None:
            return False
        generation = journal.read_generation()
        rows = [row for row in journal.records() if row.step == self.step.id and row.life == generation]
        if any(row.kind in COMPLETION_KINDS for row in rows):
            return False
        loss_recorded = any(
            row.kind is RecordKind.NEVER_HAPPENED and row.text == _INIT_REPLY_LOST_MESSAGE for row in rows
        )
        return loss_recorded or (not performing and find_open_intent(rows) is not None)

    def _switch_data_directory(self, context: OperationContext) -> None:
        """Restart all pods with a new, empty data directory."""
        api = context.connections.kubernetes
        with translate_kubernetes_errors(self.step.title):
            config_map = api.read(manifests.build_data_directory_config())
            # The directories are called vault-1, vault-2 and so on.
            number = int(str(config_map["data"]["folder"]).rpartition("-")[2]) if config_map else 0
            api.apply(manifests.build_data_directory_config(number + 1))
            for pod in self.pods:
                api.delete("v1", "Pod", pod, manifests.NAMESPACE)

    def _wait_for_init_state(self, context: OperationContext, *, require_empty: bool = False) -> bool:
        """Wait until all pods respond and, with `require_empty`, none is initialised.

        Return whether any is initialised.
        """

        def check() -> Probe:
            states, connection_error = self._fetch_init_states(context)
            initialized = any(states.values())
            if connection_error or (require_empty and initialized):
                return Absent(connection_error or "Vault pods are restarting with an empty data directory")
            return Found.with_details(initialised=initialized)

        timeout_s = context.target.timeouts.pods_running
        return bool(self.wait_until(context, check, timeout_s).details["initialised"])

    def perform(self, context: OperationContext) -> Result:
        context.secret_store.verify_writable()
        # If an earlier attempt was interrupted, the pods may still be restarting.
        reinitialize = self._was_reply_lost(context, performing=True)
        if self._wait_for_init_state(context):
            if not reinitialize or self._was_unsealed(context, self.pods):
                raise StepFailed(f"{self.step.title}: {_EXTERNAL_INIT_MESSAGE}", "needs-you")
            self._switch_data_directory(context)
            self._wait_for_init_state(context, require_empty=True)

        def store_keys(reply: Secret[bytes]) -> None:
            # discard the keys if another runner took over, but not if the disk is full
            with suppress(JournalError):
                permission.check_allowed()
            context.secret_store.put(INIT_REPLY, reply, replace=reinitialize)

        auto_unseal = self.seal != "shamir"
        with translate_vault_errors(self.step.title), context.connections.vault(self.pods[0]) as client:
            client.initialize(
                store_keys, shares=self.shares, threshold=self.threshold, auto_unseal=auto_unseal
            )
        return Result(details={"pods": self.pods, "shares": self.shares, "threshold": self.threshold})

    def absence_proves_no_effect(self, context: OperationContext) -> bool:
        # Absent means that every pod reported being uninitialised and that no keys are stored.
        return True
