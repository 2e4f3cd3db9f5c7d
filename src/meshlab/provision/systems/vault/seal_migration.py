"""Migrate Vault's seal online: pods restart with the new seal in turn, and the first to lead migrates the data.

Source: "Seal migration" in the documentation of Vault (since 1.5.1) and of OpenBao. Each step starts from the
pods' actual state, so it tolerates interrupted runs and leader changes.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any

from meshlab.live.secret import Secret
from meshlab.live.vault import Seal
from meshlab.provision.manifests import vault as manifests
from meshlab.provision.plan.declaration import Declaration
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.plan.settings import setting
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import Operation, WaitOperation
from meshlab.provision.systems.kubernetes.calls import translate_kubernetes_errors
from meshlab.provision.systems.kubernetes.pod_failures import Pod
from meshlab.provision.systems.permissions import Permission, allow_kubernetes, allow_vault
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.operations import (
    READ_AUTOPILOT_PERMISSIONS,
    SYSTEMS_CALLED,
    WaitsOnVault,
    connect_to_active,
    fetch_health,
    submit_unseal_keys,
    translate_vault_errors,
)
from meshlab.provision.systems.vault.seal import read_seal

_REPLICATION_TEST_PATH = "cubbyhole/meshlab-follows"
"""The path of a test write that standbys must replicate."""


def fetch_seal(context: OperationContext, pod: str) -> Seal:
    """Return a pod's seal status. Raise a retryable `StepFailed` if it does not respond."""
    with translate_vault_errors(f"checking {pod}"), context.connections.vault(pod) as client:
        return read_seal(context, client)


@dataclass(kw_only=True)
class FlagSealMigration(Operation):
    """Record that pods may have different seals, so that no other plan changes their configuration or keys."""

    name = "vault.under-way"
    repeatable = True
    systems = SYSTEMS_CALLED
    destroys = Destroys.NOTHING
    destroys_when_undone = Destroys.NOTHING

    def probe(self, context: OperationContext) -> Probe:
        return Found() if keys.SEAL_MIGRATION_FLAG in context.secret_store else Absent()

    def perform(self, context: OperationContext) -> Result:
        context.secret_store.update({keys.SEAL_MIGRATION_FLAG: Secret("yes", name=keys.SEAL_MIGRATION_FLAG)})
        return Result()

    def undo(self, context: OperationContext) -> Result:
        context.secret_store.update({keys.SEAL_MIGRATION_FLAG: None})
        return Result()


@dataclass(kw_only=True)
class RestartForSealMigration(WaitsOnVault):
    """Restart one of the `pods` from the current StatefulSet template, unseal it and wait until it has caught up."""

    name = "vault.start-anew"
    repeatable = True
    destroys = Destroys.POD_SCRATCH

    pod: str
    target_seal: str = setting(key="migrates", default="", always=True)
    """The seal that the template migrates to; empty for normal operation."""

    def declare(self) -> Declaration:
        return replace(super().declare(), restarts=(self.pod,))

    def permissions(self) -> set[Permission]:
        restart = allow_kubernetes("get delete", "pods", manifests.NAMESPACE, self.pod)
        replication_test = READ_AUTOPILOT_PERMISSIONS | allow_vault("create update", _REPLICATION_TEST_PATH)
        return (
            super().permissions() | restart | replication_test | allow_vault("update sudo", "sys/step-down")
        )

    def watches(self, pod: Pod) -> bool:
        return bool(pod["metadata"]["name"] == self.pod)

    @property
    def _other_pods(self) -> list[str]:
        return [pod for pod in self.pods if pod != self.pod]

    def probe(self, context: OperationContext) -> Probe:
        return Absent()  # only a write can show that the pod replicates

    def perform(self, context: OperationContext) -> Result:
        if self._has_outdated_template(context):
            if not self._is_sealed(context):  # a sealed pod adds nothing to quorum, and may be why it is lost
                self._wait_for_replication(context, self._other_pods)
                self._transfer_leadership(context)
            with translate_kubernetes_errors(self.step.title):
                context.connections.kubernetes.delete("v1", "Pod", self.pod, manifests.NAMESPACE)

        def check_restarted() -> Probe:
            live_pod = self._find_pod(context)
            if (
                live_pod is None
                or self._has_outdated_template(context)
                or live_pod["metadata"].get("deletionTimestamp")
            ):
                return Absent(f"{self.pod} has not restarted yet")
            return self._check_responding(context)

        self.poll(context, check_restarted, context.target.timeouts.pods_running)
        self._wait_for_replication(context, [self.pod])
        return Result()

    def _find_pod(self, context: OperationContext) -> dict[str, Any] | None:
        with translate_kubernetes_errors(self.step.title):
            return context.connections.kubernetes.find("v1", "Pod", self.pod, manifests.NAMESPACE)

    def _has_outdated_template(self, context: OperationContext) -> bool:
        live_pod = self._find_pod(context)
        if live_pod is None:
            return False
        pod_seal = (live_pod["metadata"].get("annotations") or {}).get(manifests.MIGRATION_ANNOTATION, "")
        return bool(pod_seal != self.target_seal)

    def _is_sealed(self, context: OperationContext) -> bool:
        """Return whether the pod reports being sealed. An unreachable pod may still be serving."""
        try:
            return fetch_health(context, self.pod).sealed
        except StepFailed:
            return False

    def _check_responding(self, context: OperationContext) -> Probe:
        try:
            fetch_health(context, self.pod)
        except StepFailed as error:
            if error.unresponsive:
                logs = f"kubectl -n {manifests.NAMESPACE} logs {self.pod}"
                return Absent(f"{self.pod} is not responding yet; check `{logs}` for seal errors")
        return Found()

    def _transfer_leadership(self, context: OperationContext) -> None:
        """Step down if this pod leads. The call is not repeated, because it would be forwarded to the new leader."""
        with connect_to_active(context, self.pods) as client:
            if client.name != self.pod:
                return
            client.step_down()

        def check_new_leader() -> Probe:
            with connect_to_active(context, self._other_pods):
                return Found()

        try:
            self._wait(context, check_new_leader)
        except StepFailed as error:
            raise StepFailed(str(error), "retry") from None
        self._wait_for_replication(context, self._other_pods)

    def _wait_for_replication(self, context: OperationContext, pods: list[str]) -> None:
        """Wait until these pods vote and have replicated a new write. Autopilot calls a dead pod healthy for 10 s."""
        # The Raft index of the test write, which is made only once across polls.
        write_index: int | None = None

        def check_replicated() -> Probe:
            nonlocal write_index
            outcomes = (_try_unseal(context, pod, self.target_seal) for pod in self.pods)
            seal_problems = [problem for problem in outcomes if problem]
            try:
                with connect_to_active(context, self.pods) as client:
                    if write_index is None:
                        client.write(_REPLICATION_TEST_PATH, {"step": self.step.id})
                        write_index = int(client.read("sys/leader")["raft_committed_index"])
                    servers = client.autopilot().servers
            except StepFailed as error:
                if error.reaction in ("stop", "needs-you"):
                    raise
                return Absent("; ".join([*seal_problems, str(error)]))
            caught_up = {
                server.node
                for server in servers
                if server.status == "leader" or (server.status == "voter" and server.index >= write_index)
            }
            lagging = [pod for pod in pods if pod not in caught_up]
            if not lagging:
                return Found()
            return Absent("; ".join([*seal_problems, f"pods behind the leader: {', '.join(lagging)}"]))

        self._wait(context, check_replicated)

    def _wait(self, context: OperationContext, check: Callable[[], Probe]) -> None:
        self.poll(context, check, context.target.timeouts.vault_voters)


def _try_unseal(context: OperationContext, pod: str, target_seal: str) -> str:
    """Unseal a pod if needed. Return the reason if it may still be sealed, otherwise an empty string.

    The migrate flag is sent only to a pod that is migrating to `target_seal`.
    """
    try:
        with translate_vault_errors(f"unsealing {pod}"), context.connections.vault(pod) as client:
            seal, shares = read_seal(context, client), keys.get_current_keys(context.secret_store).shares
            if seal.sealed and seal.migrating and seal.kind != target_seal:
                return f"{pod} is waiting to migrate to the {seal.kind} seal"
            if seal.sealed and seal.migrating:
                client.reset_unseal()
                client.unseal(shares, migrate=True)
            elif seal.sealed and seal.kind == "shamir":
                submit_unseal_keys(client, [shares])
            elif seal.sealed:
                return f"{pod} has not auto-unsealed yet"
    except StepFailed as error:
        return str(error)
    return ""


@dataclass(kw_only=True)
class WaitForSealMigration(WaitsOnVault, WaitOperation):
    """Wait until every pod has migrated to `seal` and no longer needs the old one."""

    name = "vault.migrated"
    timeout_name = "vault_voters"

    seal: str

    def check(self, context: OperationContext) -> Probe:
        for pod in self.pods:
            seal = fetch_seal(context, pod)
            if seal.migrating or seal.kind != self.seal:
                return Absent(f"{pod} has not migrated to the {self.seal} seal yet")
        return Found.with_details(seal=self.seal)


@dataclass(kw_only=True)
class RelabelKeyShares(Operation):
    """Store the shares as unseal keys or recovery keys, whichever `seal` uses."""

    name = "vault.shares"
    repeatable = True
    systems = SYSTEMS_CALLED
    destroys = Destroys.NOTHING

    seal: str

    def probe(self, context: OperationContext) -> Probe:
        has_unseal_keys = bool(keys.get_current_keys(context.secret_store).unseal_keys)
        return Found() if has_unseal_keys == (self.seal == "shamir") else Absent()

    def perform(self, context: OperationContext) -> Result:
        if isinstance(self.probe(context), Absent):
            keys.record_seal_migration(context.secret_store)
        return Result()
