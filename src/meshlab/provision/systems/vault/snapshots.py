"""Save and restore Vault Raft snapshots.

A snapshot is encrypted by Vault, and again with the secret store's key. Its name contains its time and the
fingerprint of the key set that unseals it.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from meshlab.base.units import humanize_bytes
from meshlab.live.secret import Secret
from meshlab.live.vault import InitKeys, VaultError
from meshlab.live.vault.archive import NotASnapshot, verify_snapshot
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.plan.settings import setting
from meshlab.provision.plan.traits import Trait
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import ActionOperation
from meshlab.provision.systems.permissions import Permission, allow_vault
from meshlab.provision.systems.results import SnapshotResult
from meshlab.provision.systems.talos.maintenance.etcd_recovery import open_snapshot_store, read_planned_file
from meshlab.provision.systems.vault import keys, tokens
from meshlab.provision.systems.vault.operations import (
    VaultOperation,
    WaitForVaultVoters,
    connect_to_active,
    fetch_health,
    translate_vault_errors,
)
from meshlab.provision.systems.vault.restore_diff import LIST_CHANGES_PERMISSIONS

MARKER_PATH = "sys/policy/meshlab-copy"
"""A snapshot's name is written here before it is taken, so reading it back verifies a restore.

The name is a comment in an empty policy, because every Vault has policies and a cubbyhole belongs to one token.
"""
LEGACY_MARKER_PATH = "cubbyhole/meshlab"
"""The marker's location in snapshots from earlier releases: the root token's cubbyhole."""
TEMPORARY_KEYS = "vault keys for a moment"
"""The secret store entry for the keys of an empty Vault, until a snapshot is restored into it."""


@dataclass(kw_only=True)
class SaveVaultSnapshot(ActionOperation, VaultOperation):
    """Save a snapshot in the cluster's workspace."""

    name = "vault.save"
    traits = Trait.RUNS_WITHOUT_STATE
    repeatable = True
    destroys = Destroys.NOTHING

    def name_resource(self) -> str:
        return "Vault snapshot"

    def permissions(self) -> set[Permission]:
        return (
            super().permissions()
            | allow_vault("update", MARKER_PATH)
            | allow_vault("read", "sys/storage/raft/snapshot")
        )

    def perform(self, context: OperationContext) -> Result:
        store = open_snapshot_store(context)
        timestamp = store.choose_timestamp()
        name = f"vault-{timestamp}-{keys.fingerprint_keys(keys.get_current_keys(context.secret_store))}"
        with connect_to_active(context, self.pods) as client, translate_vault_errors(self.step.title):
            client.write(MARKER_PATH, {"policy": f"# {name}"})
            try:
                size = store.save(name, client.snapshot(), verify_snapshot)
            except NotASnapshot as error:
                raise StepFailed(f"{self.step.title}: {error}", "retry") from None
        return SnapshotResult(
            name=name,
            message=f"saved encrypted snapshot {name} ({humanize_bytes(size)})",
            details={"bytes": size},
        )


@dataclass(kw_only=True)
class RestoreVaultSnapshot(ActionOperation, VaultOperation):
    """Replace all of Vault's data with a snapshot, initialising Vault first if it is empty.

    The snapshot is either the saved one called `snapshot_name`, or a `file` with this `sha256`. An empty Vault needs
    no token.
    """

    name = "vault.restore"
    always_erases = ("everything written to Vault after the snapshot",)
    repeatable = True
    destroys = Destroys.LATER_WRITES

    snapshot_name: str = setting(key="copy", default="")
    file: str = setting(default="")
    sha256: str = setting(default="")

    def permissions(self) -> set[Permission]:
        paths = ("sys/storage/raft/snapshot", "sys/storage/raft/snapshot-force")
        return super().permissions() | allow_vault("update", *paths) | LIST_CHANGES_PERMISSIONS

    def perform(self, context: OperationContext) -> Result:
        store = context.secret_store
        key_set_name = ""  # the key set of a file is unknown
        if self.snapshot_name:
            key_set_name = keys.find_snapshot_keys(store, self.snapshot_name)
        if self._is_uninitialized(context):
            self._initialize_and_restore(context)
        elif TEMPORARY_KEYS in store:
            self._restore_with_temporary_keys(context)
        else:
            with connect_to_active(context, self.pods) as client, translate_vault_errors(self.step.title):
                has_other_keys = key_set_name not in ("", keys.INIT_REPLY)
                client.restore(self._read_snapshot_chunks(context), force=has_other_keys)
        if key_set_name:
            keys.revert_to_key_set(store, key_set_name)
        return Result()

    def _is_uninitialized(self, context: OperationContext) -> bool:
        return not any(fetch_health(context, pod).initialized for pod in self.pods)

    def _initialize_and_restore(self, context: OperationContext) -> None:
        """Initialise the first pod with temporary keys, then restore the snapshot."""
        store = context.secret_store
        store.verify_writable()

        def store_keys(reply: Secret[bytes]) -> None:
            store.update({TEMPORARY_KEYS: reply})

        auto_unseal = bool(keys.get_current_keys(store).recovery_keys)
        with translate_vault_errors(self.step.title), context.connections.vault(self.pods[0]) as client:
            client.initialize(store_keys, shares=1, threshold=1, auto_unseal=auto_unseal)
        self._restore_with_temporary_keys(context)

    def _restore_with_temporary_keys(self, context: OperationContext) -> None:
        """Restore into the newly initialised Vault. If it rejects the temporary keys, the restore already happened."""
        pod = self.pods[0]
        temporary_keys = InitKeys.parse(context.secret_store.require(TEMPORARY_KEYS))

        def unseal_and_check_leader() -> Probe:
            with translate_vault_errors(self.step.title), context.connections.vault(pod) as client:
                try:
                    if client.health().sealed and temporary_keys.unseal_keys:
                        client.unseal(temporary_keys.unseal_keys)
                except VaultError as error:
                    if error.kind == "invalid":
                        return Found()
                    raise
                return Found() if client.health().active else Absent(f"{pod} is not the leader yet")

        self.poll(context, unseal_and_check_leader, context.target.timeouts.vault_voters)
        if not temporary_keys.unseal_keys:
            self._wait_until_joined(context)
        with (
            translate_vault_errors(self.step.title),
            context.connections.vault(pod, temporary_keys.root_token) as client,
        ):
            try:
                client.restore(self._read_snapshot_chunks(context), force=True)
            except VaultError as error:
                if error.kind not in ("denied", "sealed"):
                    raise
        self._wait_until_rejected(context, temporary_keys.root_token)
        context.secret_store.update({TEMPORARY_KEYS: None})

    def _wait_until_joined(self, context: OperationContext) -> None:
        """With auto-unseal, pods join by themselves. One that does so during the restore never gets any data."""

        def check() -> Probe:
            sealed = [pod for pod in self.pods if fetch_health(context, pod).sealed]
            return Absent(f"waiting for {', '.join(sealed)} to join") if sealed else Found()

        timeout_s = context.target.timeouts.vault_voters
        self.poll(context, check, timeout_s)

    def _wait_until_rejected(self, context: OperationContext, temporary_token: Secret[str]) -> None:
        """Vault applies a snapshot after it has responded. A restart before that would leave the temporary data."""
        pod = self.pods[0]

        def check() -> Probe:
            with (
                translate_vault_errors(self.step.title),
                context.connections.vault(pod, temporary_token) as client,
            ):
                try:
                    client.read("auth/token/lookup-self")
                except VaultError as error:
                    if error.kind in ("denied", "sealed"):
                        return Found()
                    raise
            return Absent(f"{pod} has not applied the snapshot yet")

        timeout_s = context.target.timeouts.vault_voters
        self.poll(context, check, timeout_s)

    def _read_snapshot_chunks(self, context: OperationContext) -> Iterable[bytes]:
        if self.snapshot_name:
            return (bytes(chunk) for chunk in open_snapshot_store(context).read(self.snapshot_name))
        return read_planned_file(self.step, Path(self.file), self.sha256)


@dataclass(kw_only=True)
class WaitForRestoredVoters(WaitForVaultVoters):
    """Wait for the voters after a restore, which may have invalidated the target's token."""

    name = "vault.restored-voters"

    def select_token(self, context: OperationContext) -> Secret[str] | None:
        return tokens.select_restored_token(context, self.pods)


@dataclass(kw_only=True)
class VerifyVaultRestore(ActionOperation, VaultOperation):
    """Report which tokens the restored Vault accepts, and read back the snapshot's name."""

    name = "vault.known"
    destroys = Destroys.NOTHING

    snapshot_name: str = setting(key="copy", default="")
    """Empty for a scheduled snapshot, or one from a file."""

    def permissions(self) -> set[Permission]:
        return super().permissions() | allow_vault("read", MARKER_PATH)

    def perform(self, context: OperationContext) -> Result:
        token = tokens.select_restored_token(context, self.pods)
        holds, message = True, "only a snapshot from `--snapshot vault` has a marker to verify"
        if self.snapshot_name:
            marker = self._read_marker(context, token)
            holds = marker == self.snapshot_name
            message = f"snapshot name recorded in the restored Vault: {marker or 'none'}"
        if holds and (warning := tokens.describe_restored_tokens(context, self.pods)):
            message = f"warning: {warning}; {message}"
        return Result(passed=holds, message=message)

    def _read_marker(self, context: OperationContext, token: Secret[str] | None) -> str:
        with connect_to_active(context, self.pods, token) as client, translate_vault_errors(self.step.title):
            if marker := str(client.find(MARKER_PATH).get("rules", "")).removeprefix("# "):
                return marker
        root = tokens.find_valid_root_token(context, self.pods)
        if root is None:
            return ""
        with connect_to_active(context, self.pods, root) as client, translate_vault_errors(self.step.title):
            return str(client.find(LEGACY_MARKER_PATH).get("copy", ""))
