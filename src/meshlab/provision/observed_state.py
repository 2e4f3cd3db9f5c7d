"""The current state of a cluster, read from its journal and live systems for planning."""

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
"""Requests are retried because a busy machine or network may drop one."""

Part = TypeVar("Part")
Answer = TypeVar("Answer")
VaultPod = Literal["leads", "has data", "empty", "silent"]


@dataclass(frozen=True)
class Situation:
    """A lazy, read-only view of a cluster's live state."""

    topology: Topology
    context: Context

    @property
    def journal(self) -> Journal:
        assert self.context.journal is not None
        return self.context.journal

    def mode(self, asked: Mode | None = None) -> Mode:
        """Return whether Omni or meshlab configures the machines.

        The order of precedence is the cluster's existing mode, `requested`, the target, and the spec. A real
        cluster whose spec has an orchestrator defaults to Omni.

        Raises
        ------
        CannotPlan
            The cluster was created in the other mode, so its machines accept configuration only from that source.
        """
        existing = self._begun()
        target = self.context.target
        if existing and asked and asked != existing:
            description = "managed by Omni" if existing == "omni" else "configured directly by meshlab"
            raise CannotPlan(
                f"{self.topology.name} is already {description} and cannot change mode: omit --mode {asked}"
            )
        spec_mode = "omni" if self.topology.orchestrator is not None and target.real else "direct"
        return "omni" if (existing or asked or target.mode or spec_mode) == "omni" else "direct"

    def _begun(self) -> str:
        status = standing(self.context.target, self.topology.name)
        connections = self.context.connections
        if status is not None and status.open:
            return status.plan.mode
        if connections.talosconfig is None:
            return ""
        return "omni" if connections.through_omni else "direct"

    @cached_property
    def silent(self) -> frozenset[str]:
        """The machines that do not respond on the Talos API."""
        if self.context.target.clients is not None and self.context.connections.talosconfig is None:
            raise CannotPlan(not_bound("talos"))
        return frozenset(self.context.connections.machines_down(self.topology))

    @cached_property
    def etcd(self) -> Roll | None:
        """The etcd membership, or None without quorum. It may differ from the spec's control-plane nodes."""
        return roll(self.context, {node.name: node.address for node in self.topology.control_plane})

    @cached_property
    def troubles(self) -> dict[str, Troubles]:
        """The clock and volume health of each reachable machine."""
        machines = [machine for machine in self.topology.machines if machine.name not in self.silent]
        reports = of_each(lambda machine: troubles(self.context, machine.address), machines)
        return {
            machine.name: report
            for machine, report in zip(machines, reports, strict=True)
            if report is not None
        }

    def volumes_on(self, machine: str) -> dict[str, str]:
        """Return the path of each local or hostPath PersistentVolume that may be on a machine, by volume name."""
        from meshlab.importers.configs.kubectl import nodes_of

        def request() -> list[dict[str, Any]]:
            with kubernetes_errors("reading the persistent volumes"):
                return self.context.connections.kubernetes.list("v1", "PersistentVolume")

        paths = {}
        for volume in insisted(request):
            spec = volume["spec"]
            source = spec.get("local") or spec.get("hostPath")
            if source and machine in (nodes_of(spec) or {machine}):
                paths[volume["metadata"]["name"]] = str(source["path"])
        return paths

    def vault_pod(self, name: str) -> tuple[str, str]:
        """Return a Vault pod's node and image. Raises `CannotPlan` if it is not scheduled."""

        def request() -> dict[str, Any] | None:
            with kubernetes_errors(f"reading pod {name}"):
                return self.context.connections.kubernetes.find("v1", "Pod", name, NAMESPACE)

        pod = insisted(request)
        if pod is None or not pod["spec"].get("nodeName"):
            raise CannotPlan(f"pod {name} is not scheduled: restore its control-plane node first")
        return pod["spec"]["nodeName"], pod["spec"]["containers"][0]["image"]

    def vault(self, pods: Sequence[str]) -> dict[str, VaultPod]:
        """Return the status of each Vault pod: active, initialized, uninitialized or unreachable."""
        reports = of_each(lambda pod: health(self.context, pod), pods)
        statuses: dict[str, VaultPod] = {}
        for pod, report in zip(pods, reports, strict=True):
            if report is None:
                statuses[pod] = "silent"
            elif report.active:
                statuses[pod] = "leads"
            else:
                statuses[pod] = "has data" if report.initialized else "empty"
        return statuses


@contextmanager
def situation_of(topology: Topology, target: Target) -> Iterator[Situation]:
    """Yield a cluster's observed state, using new connections."""
    with opened(target, topology.name) as context:
        yield Situation(topology, context)


def insisted(ask: Callable[[], Answer]) -> Answer:
    """Call `request` up to `MAX_ATTEMPTS` times and return its first response.

    Raises
    ------
    StepFailed
        The request was rejected, which is not retried, or the last attempt failed.
    """
    for _ in range(TRIES - 1):
        try:
            return ask()
        except StepFailed as error:
            if not _unanswered(error):
                raise
    return ask()


def of_each(ask: Callable[[Part], Answer], parts: Sequence[Part]) -> list[Answer | None]:
    """Query all items concurrently. The response is None for an item that stays unreachable after retries.

    Raises
    ------
    StepFailed
        A request was rejected, for example because of invalid credentials.
    """

    def query(part: Part) -> Answer | None:
        try:
            return insisted(lambda: ask(part))
        except StepFailed as error:
            if not _unanswered(error):
                raise
            return None

    with ThreadPoolExecutor(len(parts) or 1) as pool:
        return list(pool.map(query, parts))


def _unanswered(error: StepFailed) -> bool:
    return error.silent or error.reaction == "retry"
