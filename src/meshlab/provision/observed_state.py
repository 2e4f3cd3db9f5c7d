"""The current state of a cluster, read from its journal and live systems for planning."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Literal

from meshlab.live.clients import describe_unbound
from meshlab.live.target import Target
from meshlab.model import MeshlabError, Topology
from meshlab.provision.guard.live_membership import MembershipObserver
from meshlab.provision.guard.membership import list_guarded_groups
from meshlab.provision.guard.rule import describe_unread
from meshlab.provision.manifests.vault import NAMESPACE
from meshlab.provision.plan.builder import CannotPlan, Mode
from meshlab.provision.run.status import read_run_status
from meshlab.provision.state.journal import Journal
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.calls import translate_kubernetes_errors
from meshlab.provision.systems.kubernetes.reading import find_node, read_kinds
from meshlab.provision.systems.retries import MAX_ATTEMPTS, call_with_retries, query_each
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.talos.calls import EtcdMembership, has_nospace_alarm, read_etcd_membership
from meshlab.provision.systems.talos.maintenance.node_health import NodeHealthReport, read_node_health
from meshlab.provision.systems.vault.operations import fetch_health

VaultPodStatus = Literal["leads", "has data", "empty", "unreachable"]
"""In order: active, initialized but not active, uninitialized, unreachable."""


@dataclass(frozen=True)
class ObservedState:
    """A lazy, read-only view of a cluster's live state."""

    topology: Topology
    context: OperationContext

    @property
    def journal(self) -> Journal:
        assert self.context.journal is not None
        return self.context.journal

    def resolve_mode(self, requested: Mode | None = None) -> Mode:
        """Return whether Omni or meshlab configures the machines.

        The order of precedence is the cluster's existing mode, `requested`, the target, and the spec. A real
        cluster whose spec has an orchestrator defaults to Omni.

        Raises
        ------
        CannotPlan
            The cluster was created in the other mode, so its machines accept configuration only from that source.
        """
        existing = self._read_existing_mode()
        target = self.context.target
        if existing and requested and requested != existing:
            description = "managed by Omni" if existing == "omni" else "configured directly by meshlab"
            raise CannotPlan(
                f"{self.topology.name} is already {description} and cannot change mode: omit --mode {requested}"
            )
        spec_mode = "omni" if self.topology.orchestrator is not None and target.real else "direct"
        mode = existing or requested or target.mode or spec_mode
        return "omni" if mode == "omni" else "direct"

    def _read_existing_mode(self) -> str:
        """Return the mode of an unfinished run or of the existing cluster, or "" if there is neither."""
        status = read_run_status(self.context.target, self.topology.name)
        connections = self.context.connections
        if status is not None and status.open:
            return status.plan.mode
        if connections.talosconfig is None:
            return ""
        return "omni" if connections.through_omni else "direct"

    @cached_property
    def unreachable_machines(self) -> frozenset[str]:
        """The machines that do not respond on the Talos API."""
        if self.context.target.clients is not None and self.context.connections.talosconfig is None:
            raise CannotPlan(describe_unbound("talos"))
        return frozenset(self.context.connections.find_unreachable_machines(self.topology))

    @cached_property
    def etcd(self) -> EtcdMembership | None:
        """The etcd membership, or None if no node lists it. It may differ from the spec's control-plane nodes."""
        return read_etcd_membership(
            self.context, {node.name: node.address for node in self.topology.control_plane}
        )

    def require_etcd(self, action: str) -> EtcdMembership:
        """Return `etcd`, or raise `CannotPlan` saying whether it has no quorum or only gave no answer."""
        if self.etcd is not None:
            return self.etcd
        group = next(group for group in list_guarded_groups(self.topology) if group.engine == "etcd")
        members = MembershipObserver(self.topology, self.context.connections).read_members(group)
        recovery = "`--recover etcd` backs up the remaining data and rebuilds it"
        possibly_voting = (members.voters - members.idle) | members.unread
        if len(possibly_voting) < members.quorum:
            raise CannotPlan(f"cannot {action} while etcd has no quorum: {recovery}")
        advice = describe_unread(members) if members.unread else "Try again"
        raise CannotPlan(
            f"cannot {action} while the state of etcd is unknown. {advice}. Only if most of its members are"
            f" permanently lost, {recovery}"
        )

    @cached_property
    def node_health(self) -> dict[str, NodeHealthReport]:
        """The clock and volume health of each reachable machine."""
        machines = [
            machine for machine in self.topology.machines if machine.name not in self.unreachable_machines
        ]
        reports = query_each(lambda machine: read_node_health(self.context, machine.address), machines)
        return {
            machine.name: report
            for machine, report in zip(machines, reports, strict=True)
            if report is not None
        }

    @cached_property
    def only_talos_is_bound(self) -> bool:
        """Whether the user supplied a Talos client and none for Kubernetes."""
        if self.context.target.clients is None:
            return False
        systems = self.context.connections.systems
        return "talos" in systems and "kubernetes" not in systems

    @cached_property
    def drain_blockers(self) -> dict[str, str]:
        """Why a drain could not finish now, for each machine to which that applies."""
        names = [machine.name for machine in self.topology.machines]
        if self.only_talos_is_bound:
            return dict.fromkeys(names, "Kubernetes is not bound")
        try:
            if not any(self.context.connections.kubernetes.ready() for _ in range(MAX_ATTEMPTS)):
                return dict.fromkeys(names, "the Kubernetes API is not ready")
            snapshot = read_kinds(self.context, "reading the nodes", "Node")
        except MeshlabError:  # The drain reports missing credentials or permissions.
            return {}
        if self._is_etcd_full():
            return dict.fromkeys(names, "etcd is full")
        nodes = {item.name: find_node(snapshot, item.name, item.address) for item in self.topology.machines}
        return {
            name: "its Node is not Ready"
            for name, node in nodes.items()
            if node is None or node.condition("Ready").get("status") != "True"
        }

    def _is_etcd_full(self) -> bool:
        with suppress(MeshlabError):
            return self.etcd is not None and has_nospace_alarm(self.context, self.etcd.source_address)
        return False

    def read_vault_pod(self, name: str) -> tuple[str, str]:
        """Return a Vault pod's node and image. Raises `CannotPlan` if it is not scheduled."""

        def request() -> dict[str, Any] | None:
            with translate_kubernetes_errors(f"reading pod {name}"):
                return self.context.connections.kubernetes.find("v1", "Pod", name, NAMESPACE)

        pod = call_with_retries(request)
        if pod is None or not pod["spec"].get("nodeName"):
            raise CannotPlan(f"pod {name} is not scheduled: restore its control-plane node first")
        return pod["spec"]["nodeName"], pod["spec"]["containers"][0]["image"]

    def read_vault_statuses(self, pods: Sequence[str]) -> dict[str, VaultPodStatus]:
        """Return the status of each Vault pod: active, initialized, uninitialized or unreachable."""
        reports = query_each(lambda pod: fetch_health(self.context, pod), pods)
        statuses: dict[str, VaultPodStatus] = {}
        for pod, report in zip(pods, reports, strict=True):
            if report is None:
                statuses[pod] = "unreachable"
            elif report.active:
                statuses[pod] = "leads"
            else:
                statuses[pod] = "has data" if report.initialized else "empty"
        return statuses


@contextmanager
def observe_cluster(topology: Topology, target: Target) -> Iterator[ObservedState]:
    """Yield a cluster's observed state, using new connections."""
    with open_context(target, topology.name) as context:
        yield ObservedState(topology, context.with_changes(topology=topology))
