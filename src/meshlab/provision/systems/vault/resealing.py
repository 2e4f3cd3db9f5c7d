"""Vault gets another seal while it serves: pod after pod starts with it, and the first of them that leads migrates.

Source: "Seal migration" in the documentation of Vault (since 1.5.1) and of OpenBao. Each step looks where the pods are
and goes on from there, so that it does not matter where a runner ended, nor who leads by then.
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
"""Where something is written for the standbys to follow."""


def seal_of(context: Context, pod: str) -> Seal:
    """Gives a pod's seal; a pod that does not say is a StepFailed to retry."""
    with vault_errors(f"checking {pod}"), context.connections.vault(pod) as client:
        return client.seal()


class UnderWay(Operation):
    """The strongbox says that pods may have different seals: no other plan touches their configuration or keys then."""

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
    """One pod runs as its StatefulSet says now, is open, and has all that the leader has.

    Settings: `pods`, all of them; `pod`; `migrates`, the seal that the StatefulSet's pods are started to take, if any.
    """

    name = "vault.start-anew"
    repeatable = True

    def rights(self) -> set[Right]:
        anew = on_kubernetes("get delete", "pods", manifests.NAMESPACE, self._pod)
        following = SEEING_VOTERS | on_vault("create update", _WRITTEN)
        return super().rights() | anew | following | on_vault("update sudo", "sys/step-down")

    def watches(self, pod: Pod) -> bool:
        return bool(pod["metadata"]["name"] == self._pod)

    @property
    def _pod(self) -> str:
        return str(self.settings["pod"])

    @property
    def _others(self) -> list[str]:
        return [pod for pod in self.pods if pod != self._pod]

    def probe(self, context: Context) -> Probe:
        return Absent()  # whether it follows is known after a write only

    def perform(self, context: Context) -> Result:
        if self._of_before(context):
            if not self._sealed(context):  # a sealed one is missed by nobody, and may be why nobody leads
                self._followed_by(context, self._others)
                self._hand_over(context)
            with kubernetes_errors(self.step.title):
                context.connections.kubernetes.delete("v1", "Pod", self._pod, manifests.NAMESPACE)

        def made() -> Probe:
            there = self._there(context)
            if there is None or self._of_before(context) or there["metadata"].get("deletionTimestamp"):
                return Absent(f"{self._pod} has not restarted yet")
            return self._answers(context)

        self.wait_until(context, lambda: patiently(made), context.target.patience.pods_running)
        self._followed_by(context, [self._pod])
        return {}

    def _there(self, context: Context) -> dict[str, Any] | None:
        with kubernetes_errors(self.step.title):
            return context.connections.kubernetes.find("v1", "Pod", self._pod, manifests.NAMESPACE)

    def _of_before(self, context: Context) -> bool:
        there = self._there(context)
        if there is None:
            return False
        migrates = (there["metadata"].get("annotations") or {}).get(manifests.MIGRATES, "")
        return bool(migrates != self.settings["migrates"])

    def _sealed(self, context: Context) -> bool:
        """Whether the pod says that it is sealed; one that says nothing may be serving."""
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
        """Lets another pod lead where this one does; once, for the next call would be passed on to that one."""
        with active(context, self.pods) as client:
            if client.name != self._pod:
                return
            client.step_down()

        def another() -> Probe:
            with active(context, self._others):
                return Found()

        try:
            self._wait(context, another)
        except StepFailed as error:
            raise StepFailed(str(error), "retry") from None
        self._followed_by(context, self._others)

    def _followed_by(self, context: Context, pods: list[str]) -> None:
        """Waits until these pods vote and have what is written now: "healthy" is also who ended 10 s ago."""
        written: list[int] = []

        def follow() -> Probe:
            closed = [
                why for pod in self.pods if (why := _open(context, pod, str(self.settings["migrates"])))
            ]
            try:
                with active(context, self.pods) as client:
                    if not written:
                        client.write(_WRITTEN, {"step": self.step.id})
                        written.append(int(client.read("sys/leader")["raft_committed_index"]))
                    servers = client.autopilot().servers
            except StepFailed as error:
                if error.reaction in ("stop", "needs-you"):
                    raise
                return Absent("; ".join([*closed, str(error)]))
            follows = {
                server.node
                for server in servers
                if server.status == "leader" or (server.status == "voter" and server.index >= written[0])
            }
            late = [pod for pod in pods if pod not in follows]
            return (
                Absent("; ".join([*closed, f"pods behind the leader: {', '.join(late)}"]))
                if late
                else Found()
            )

        self._wait(context, follow)

    def _wait(self, context: Context, look: Callable[[], Probe]) -> None:
        self.wait_until(context, lambda: patiently(look), context.target.patience.vault_voters)


def _open(context: Context, pod: str, migrates: str) -> str:
    """Gives a sealed pod what it asks for; says why it is not known to be open, nothing where it is.

    The word to migrate is given only for the seal that this step `migrates` to.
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
    """Every pod's data has the seal `seal`: none needs the former one any more."""

    name = "vault.migrated"
    patience = "vault_voters"

    def look(self, context: Context) -> Probe:
        for pod in self.settings["pods"]:
            seal = seal_of(context, pod)
            if seal.migrating or seal.kind != self.settings["seal"]:
                return Absent(f"{pod} has not migrated to the {self.settings['seal']} seal yet")
        return Found({"seal": self.settings["seal"]})


class Shares(Operation):
    """The strongbox keeps the shares as what they are under the seal `seal`: unseal keys, or recovery keys."""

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
