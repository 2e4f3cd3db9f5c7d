"""One cluster on one target as it is now: what the journal says, what is there, who is a member."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Literal, TypeVar

from meshlab.live.clients import not_bound
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.manifests.vault import NAMESPACE
from meshlab.provision.plan.draft import CannotPlan, Mode
from meshlab.provision.run.status import standing
from meshlab.provision.state.journal import Journal
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.kubernetes.calls import kubernetes_errors
from meshlab.provision.systems.outcome import StepFailed
from meshlab.provision.systems.session import opened
from meshlab.provision.systems.talos.calls import Roll, roll
from meshlab.provision.systems.talos.maintenance.node_health import Troubles, troubles
from meshlab.provision.systems.vault.operations import health

TRIES = 3
"""How often each is asked: one question may get lost on a busy machine or path."""

Part = TypeVar("Part")
Answer = TypeVar("Answer")
VaultPod = Literal["leads", "has data", "empty", "silent"]


@dataclass(frozen=True)
class Situation:
    """What a plan may go by. Nobody is asked before an answer is wanted, and nothing is changed."""

    topology: Topology
    context: Context

    @property
    def journal(self) -> Journal:
        assert self.context.journal is not None
        return self.context.journal

    def mode(self, asked: Mode | None = None) -> Mode:
        """Gives who configures the machines: Omni, or we ourselves.

        The mode in which the cluster was begun counts first, then what is `asked`, the target's, and the spec's: a real
        cluster whose spec has an orchestrator goes through it.

        Raises
        ------
        CannotPlan
            The cluster was begun in the other mode: its machines take their configuration from there only.
        """
        begun = self._begun()
        target = self.context.target
        if begun and asked and asked != begun:
            own = "managed by Omni" if begun == "omni" else "configured directly by meshlab"
            raise CannotPlan(
                f"{self.topology.name} is already {own} and cannot change mode: omit --mode {asked}"
            )
        by_spec = "omni" if self.topology.orchestrator is not None and target.real else "direct"
        return "omni" if (begun or asked or target.mode or by_spec) == "omni" else "direct"

    def _begun(self) -> str:
        now = standing(self.context.target, self.topology.name)
        connections = self.context.connections
        if now is not None and now.open:
            return now.plan.mode
        if connections.talosconfig is None:
            return ""
        return "omni" if connections.through_omni else "direct"

    @cached_property
    def silent(self) -> frozenset[str]:
        """The machines that do not answer on the Talos API."""
        if self.context.target.clients is not None and self.context.connections.talosconfig is None:
            raise CannotPlan(not_bound("talos"))
        return frozenset(self.context.connections.machines_down(self.topology))

    @cached_property
    def etcd(self) -> Roll | None:
        """Who is in etcd: the spec may have a master that left, or is still to come. None where it has no quorum."""
        return roll(self.context, {master.name: master.address for master in self.topology.control_plane})

    @cached_property
    def troubles(self) -> dict[str, Troubles]:
        """The clock and the volumes of each machine that answers."""
        machines = [machine for machine in self.topology.machines if machine.name not in self.silent]
        told = of_each(lambda machine: troubles(self.context, machine.address), machines)
        return {machine.name: one for machine, one in zip(machines, told, strict=True) if one is not None}

    def volumes_on(self, machine: str) -> dict[str, str]:
        """Gives the paths of the persistent volumes that are folders of a machine, or may be, by their names."""
        from meshlab.importers.configs.kubectl import nodes_of

        def ask() -> list[dict[str, Any]]:
            with kubernetes_errors("reading the persistent volumes"):
                return self.context.connections.kubernetes.list("v1", "PersistentVolume")

        return {
            one["metadata"]["name"]: str(folder["path"])
            for one in insisted(ask)
            if (folder := one["spec"].get("local") or one["spec"].get("hostPath"))
            and machine in (nodes_of(one["spec"]) or {machine})
        }

    def vault_pod(self, name: str) -> tuple[str, str]:
        """Gives the machine and the image of a pod of Vault.

        Raises
        ------
        CannotPlan
            It is on no machine.
        """

        def ask() -> dict[str, Any] | None:
            with kubernetes_errors(f"reading pod {name}"):
                return self.context.connections.kubernetes.find("v1", "Pod", name, NAMESPACE)

        there = insisted(ask)
        if there is None or not there["spec"].get("nodeName"):
            raise CannotPlan(f"pod {name} is not scheduled: restore its control-plane node first")
        return there["spec"]["nodeName"], there["spec"]["containers"][0]["image"]

    def vault(self, pods: Sequence[str]) -> dict[str, VaultPod]:
        """Gives how each pod of Vault is."""
        told = of_each(lambda pod: health(self.context, pod), pods)
        return {
            pod: "silent"
            if now is None
            else "leads"
            if now.active
            else "has data"
            if now.initialized
            else "empty"
            for pod, now in zip(pods, told, strict=True)
        }


@contextmanager
def situation_of(topology: Topology, target: Target) -> Iterator[Situation]:
    """Gives the situation of a cluster, with connections of its own."""
    with opened(target, topology.name) as context:
        yield Situation(topology, context)


def insisted(ask: Callable[[], Answer]) -> Answer:
    """Gives the first answer of a few tries.

    Raises
    ------
    StepFailed
        A refusal, at once; else the last try's failure.
    """
    for _ in range(TRIES - 1):
        try:
            return ask()
        except StepFailed as error:
            if not _unanswered(error):
                raise
    return ask()


def of_each(ask: Callable[[Part], Answer], parts: Sequence[Part]) -> list[Answer | None]:
    """Asks all side by side, and gives what each said; None for one that gave no answer in a few tries.

    Raises
    ------
    StepFailed
        One refuses, as where it does not take our credentials: that is no silence.
    """

    def asked(part: Part) -> Answer | None:
        try:
            return insisted(lambda: ask(part))
        except StepFailed as error:
            if not _unanswered(error):
                raise
            return None

    with ThreadPoolExecutor(len(parts) or 1) as pool:
        return list(pool.map(asked, parts))


def _unanswered(error: StepFailed) -> bool:
    return error.silent or error.reaction == "retry"
