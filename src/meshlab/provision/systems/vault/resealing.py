"""Migrate Vault's seal online: pods restart with the new seal in turn, and the first to lead migrates the data.

Source: "Seal migration" in the documentation of Vault (since 1.5.1) and of OpenBao. Each step starts from the
pods' actual state, so it tolerates interrupted runs and leader changes.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from meshlab.live.secret import Secret
from meshlab.provision.manifests import vault as manifests
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Operation, Waiting
from meshlab.provision.systems.kubernetes.calls import kubernetes_errors
from meshlab.provision.systems.kubernetes.failures import Pod
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.systems.permissions import Right, on_kubernetes, on_vault
from meshlab.provision.systems.talos.cluster_operations import patiently
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.operations import (
    SEEING_VOTERS,
    WaitsOnVault,
    active,
    health,
    offer,
    vault_errors,
)

if TYPE_CHECKING:
    from meshlab.live.vault import Seal

_WRITTEN = "cubbyhole/meshlab-follows"
"""The path of a test write that standbys must replicate."""


def seal_of(context: Context, pod: str) -> Seal:
    """Return a pod's seal status. Raise a retryable `StepFailed` if it does not respond."""
    with vault_errors(f"checking {pod}"), context.connections.vault(pod) as client:
        return client.seal()


class UnderWay(Operation):
    """Record that pods may have different seals, so that no other plan changes their configuration or keys."""

    name = "vault.under-way"
    repeatable = True

    def probe(self, context: Context) -> Probe:
        return Found() if keys.SEAL_TO_COME in context.strongbox else Absent()

    def perform(self, context: Context) -> Result:
        context.strongbox.change({keys.SEAL_TO_COME: Secret("yes", name=keys.SEAL_TO_COME)})
        return {}

    def undo(self, context: Context) -> Result:
        context.strongbox.change({keys.SEAL_TO_COME: None})
        return {}


class StartAnew(WaitsOnVault):
    """Restart one pod from the current StatefulSet template, unseal it and wait until it has caught up.

    Settings: `pods`, all pods; `pod`, the one to restart; `migrates`, the seal that the template migrates to,
    if any.
    """

    name = "vault.start-anew"
    repeatable = True

    def rights(self) -> set[Right]:
        restart = on_kubernetes("get delete", "pods", manifests.NAMESPACE, self._pod)
        replication_test = SEEING_VOTERS | on_vault("create update", _WRITTEN)
        return super().rights() | restart | replication_test | on_vault("update sudo", "sys/step-down")

    def watches(self, pod: Pod) -> bool:
        return bool(pod["metadata"]["name"] == self._pod)

    @property
    def _pod(self) -> str:
        return str(self.settings["pod"])

    @property
    def _others(self) -> list[str]:
        return [pod for pod in self.pods if pod != self._pod]

    def probe(self, context: Context) -> Probe:
        return Absent()  # only a write can show that the pod replicates

    def perform(self, context: Context) -> Result:
        if self._of_before(context):
            if not self._sealed(context):  # a sealed pod adds nothing to quorum, and may be why it is lost
                self._followed_by(context, self._others)
                self._hand_over(context)
            with kubernetes_errors(self.step.title):
                context.connections.kubernetes.delete("v1", "Pod", self._pod, manifests.NAMESPACE)

        def check_restarted() -> Probe:
            live_pod = self._there(context)
            if live_pod is None or self._of_before(context) or live_pod["metadata"].get("deletionTimestamp"):
                return Absent(f"{self._pod} has not restarted yet")
            return self._answers(context)

        self.wait_until(context, lambda: patiently(check_restarted), context.target.patience.pods_running)
        self._followed_by(context, [self._pod])
        return {}

    def _there(self, context: Context) -> dict[str, Any] | None:
        with kubernetes_errors(self.step.title):
            return context.connections.kubernetes.find("v1", "Pod", self._pod, manifests.NAMESPACE)

    def _of_before(self, context: Context) -> bool:
        live_pod = self._there(context)
        if live_pod is None:
            return False
        target_seal = (live_pod["metadata"].get("annotations") or {}).get(manifests.MIGRATES, "")
        return bool(target_seal != self.settings["migrates"])

    def _sealed(self, context: Context) -> bool:
        """Return whether the pod reports being sealed. An unreachable pod may still be serving."""
        try:
            return health(context, self._pod).sealed
        except StepFailed:
            return False

    def _answers(self, context: Context) -> Probe:
        try:
            health(context, self._pod)
        except StepFailed as error:
            if error.silent:
                logs = f"kubectl -n {manifests.NAMESPACE} logs {self._pod}"
                return Absent(f"{self._pod} is not responding yet; check `{logs}` for seal errors")
        return Found()

    def _hand_over(self, context: Context) -> None:
        """Step down if this pod leads. The call is not repeated, because it would be forwarded to the new leader."""
        with active(context, self.pods) as client:
            if client.name != self._pod:
                return
            client.step_down()

        def check_new_leader() -> Probe:
            with active(context, self._others):
                return Found()

        try:
            self._wait(context, check_new_leader)
        except StepFailed as error:
            raise StepFailed(str(error), "retry") from None
        self._followed_by(context, self._others)

    def _followed_by(self, context: Context, pods: list[str]) -> None:
        """Wait until these pods vote and have replicated a new write. Autopilot calls a dead pod healthy for 10 s."""
        write_index: list[int] = []

        def check_replicated() -> Probe:
            outcomes = (_open(context, pod, str(self.settings["migrates"])) for pod in self.pods)
            seal_problems = [problem for problem in outcomes if problem]
            try:
                with active(context, self.pods) as client:
                    if not write_index:
                        client.write(_WRITTEN, {"step": self.step.id})
                        write_index.append(int(client.read("sys/leader")["raft_committed_index"]))
                    servers = client.autopilot().servers
            except StepFailed as error:
                if error.reaction in ("stop", "needs-you"):
                    raise
                return Absent("; ".join([*seal_problems, str(error)]))
            caught_up = {
                server.node
                for server in servers
                if server.status == "leader" or (server.status == "voter" and server.index >= write_index[0])
            }
            lagging = [pod for pod in pods if pod not in caught_up]
            return (
                Absent("; ".join([*seal_problems, f"pods behind the leader: {', '.join(lagging)}"]))
                if lagging
                else Found()
            )

        self._wait(context, check_replicated)

    def _wait(self, context: Context, look: Callable[[], Probe]) -> None:
        self.wait_until(context, lambda: patiently(look), context.target.patience.vault_voters)


def _open(context: Context, pod: str, migrates: str) -> str:
    """Unseal a pod if needed. Return the reason if it may still be sealed, otherwise an empty string.

    The migrate flag is sent only to a pod that is migrating to `target_seal`.
    """
    try:
        with vault_errors(f"unsealing {pod}"), context.connections.vault(pod) as client:
            seal, shares = client.seal(), keys.good(context.strongbox).shares
            if seal.sealed and seal.migrating and seal.kind != migrates:
                return f"{pod} is waiting to migrate to the {seal.kind} seal"
            if seal.sealed and seal.migrating:
                client.forget_keys()
                client.unseal(shares, migrate=True)
            elif seal.sealed and seal.kind == "shamir":
                offer(client, [shares])
            elif seal.sealed:
                return f"{pod} has not auto-unsealed yet"
    except StepFailed as error:
        return str(error)
    return ""


class Migrated(WaitsOnVault, Waiting):
    """Wait until every pod has migrated to the setting `seal` and no longer needs the old seal."""

    name = "vault.migrated"
    patience = "vault_voters"

    def look(self, context: Context) -> Probe:
        for pod in self.settings["pods"]:
            seal = seal_of(context, pod)
            if seal.migrating or seal.kind != self.settings["seal"]:
                return Absent(f"{pod} has not migrated to the {self.settings['seal']} seal yet")
        return Found({"seal": self.settings["seal"]})


class Shares(Operation):
    """Store the shares as unseal keys or recovery keys, whichever the setting `seal` uses."""

    name = "vault.shares"
    repeatable = True

    def probe(self, context: Context) -> Probe:
        unseal = bool(keys.good(context.strongbox).unseal_keys)
        return Found() if unseal == (self.settings["seal"] == "shamir") else Absent()

    def perform(self, context: Context) -> Result:
        if isinstance(self.probe(context), Absent):
            keys.migrated(context.strongbox)
        return {}


OPERATIONS = (UnderWay, StartAnew, Migrated, Shares)
