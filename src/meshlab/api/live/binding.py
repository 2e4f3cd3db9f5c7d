"""Bind a cluster design to the live systems that run it: AWS, Talos, Kubernetes, Vault and Omni.

A `Binding` reaches them through a target (a named set of endpoints and credential locations) or through the
user's client objects. `Cluster` delegates its live reads to it. The ``embedded`` target is the local emulator.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Collection
from dataclasses import dataclass, fields, replace
from functools import partial
from pathlib import Path
from typing import Any

from meshlab.api.live import arguments
from meshlab.api.live.assessment import STATUS_KINDS, TIMEOUT_S, Assessment
from meshlab.api.live.capture.cluster import open_connections, take_snapshot
from meshlab.api.live.capture.parallel import Progress
from meshlab.api.live.cluster_status import ClusterStatus
from meshlab.api.live.drift import DriftReport, detect_drift
from meshlab.api.live.initial_state import InitialClusterState, observe, without_recovered_pods
from meshlab.api.live.inventory import Inventory
from meshlab.api.live.managed_state import read_chain_state, read_managed_state
from meshlab.api.live.readings import NOT_BUILT, collect_machine_readings
from meshlab.api.live.status import Status
from meshlab.api.live.unbuilt import mark_unbuilt
from meshlab.api.result import as_warnings
from meshlab.base.messages.suggestions import suggest_names
from meshlab.base.parsing.files import reject_content
from meshlab.importers import from_snapshot
from meshlab.importers.extend import with_workload_gaps
from meshlab.importers.snapshot import Snapshot
from meshlab.importers.snapshot.kinds import IMPORT_KINDS, KUBERNETES_KINDS
from meshlab.live.clients import SYSTEMS, Clients
from meshlab.live.state_location import StateLocation
from meshlab.live.target import NoTarget, Target, state_root
from meshlab.live.target_lookup import target_for, with_spec_region
from meshlab.model import LiveError, Machine, MeshlabError, Topology
from meshlab.provision.plan.builder import Mode
from meshlab.provision.run.handover import try_download_state
from meshlab.provision.state.shared.sync import require_own_directory
from meshlab.review.interface import is_specified

__all__ = ["Binding", "InitialClusterState", "bind"]

WORKLOADS_TIMEOUT_S = 60.0
RESOURCES_TIMEOUT_FACTOR = 8
"""The timeout multiplier for comparing every provisioned resource, which takes many more calls than a snapshot."""
_ROW_NAMES = {"aws": "ec2", "kubernetes": "node"}


@dataclass(frozen=True, repr=False, eq=False)
class Binding:
    """The live systems of a cluster. Every method reads them again; `timeout` is in seconds, for all systems."""

    target: Target
    stored_credentials: bool = True
    """Whether reads also use the credentials that meshlab has stored for a cluster of this name."""

    @property
    def systems(self) -> tuple[str, ...]:
        """The systems that reads may contact."""
        return tuple(SYSTEMS) if self.stored_credentials else (self.target.clients or Clients()).systems

    @property
    def description(self) -> str:
        """The bound systems, in one line. Makes no call and contains no secret."""
        target = self.target
        if target.clients is not None:
            return _describe_clients(target.clients)
        return f"target {target.name} ({target.region})" if target.real else "the embedded cluster"

    def __repr__(self) -> str:
        return f"<Binding to {self.description}>"

    def snapshot(
        self,
        topology: Topology,
        *,
        timeout: float = TIMEOUT_S,
        kinds: Collection[str] = KUBERNETES_KINDS,
        systems: Collection[str] = (),
        progress: Progress | None = None,
    ) -> Snapshot:
        """Read some systems, by default all. `kinds` selects the Kubernetes objects."""
        try_download_state(self.target, topology.name)  # `status` reports a failure
        with open_connections(self.target, topology.name, timeout) as connections:
            return take_snapshot(
                topology,
                connections,
                timeout,
                kinds=kinds,
                systems=systems or self.systems,
                progress=progress,
            )

    def export_snapshot(self, cluster: str, name: str, output: str | Path | None) -> Path:
        """Write a stored Vault snapshot to a new file, and return its path."""
        from meshlab.provision.maintenance.snapshot_export import DEFAULT_FILE, export_vault_snapshot

        file = Path(output or DEFAULT_FILE).expanduser()
        export_vault_snapshot(self.target, cluster, name, file)
        return file

    def read_state(self, topology: Topology, *, timeout: float = TIMEOUT_S) -> Snapshot:
        """Read the part of a snapshot that `status` and `drift` need."""
        return self.snapshot(topology, timeout=timeout, kinds=STATUS_KINDS)

    def status(self, topology: Topology, *, timeout: float = TIMEOUT_S) -> ClusterStatus:
        """Read the state of every component. Clocks, volumes and runs are read next, with a timeout of their own."""
        snapshot = self.read_state(topology, timeout=timeout)
        read = read_managed_state if self.stored_credentials else read_chain_state
        return ClusterStatus(topology, snapshot, read(topology, self.target, snapshot, timeout))

    def machine(self, topology: Topology, name: str) -> BoundMachine:
        """Return a machine of the topology with a `status` method. Makes no call."""
        return BoundMachine.from_topology(topology, name, self.snapshot)

    def drift(
        self,
        topology: Topology,
        *,
        timeout: float = TIMEOUT_S,
        mode: Mode | None = None,
        resources_timeout_s: float | None = None,
    ) -> DriftReport:
        """Compare the spec with the live systems. `mode` and `resources_timeout_s` apply to provisioned resources."""
        snapshot = self.read_state(topology, timeout=timeout)
        target = self.target if self.stored_credentials or self.has_deployed(topology) else None
        timeout_s = resources_timeout_s or timeout * RESOURCES_TIMEOUT_FACTOR
        return detect_drift(topology, snapshot, target, timeout_s, mode, stateless_target=self.target)

    def has_deployed(self, topology: Topology) -> bool:
        """Return whether meshlab has deployed the topology's workloads, and nothing else, through this target."""
        if not (topology.workloads and self.target.cluster_directory(topology.name).exists()):
            return False
        from meshlab.provision.workloads import has_only_workloads

        return has_only_workloads(topology, self.target)

    def workloads(self, topology: Topology, *, timeout: float = WORKLOADS_TIMEOUT_S) -> Topology:
        """Return the topology with the workloads that run in the cluster."""
        snapshot = self.snapshot(topology, timeout=timeout, kinds=IMPORT_KINDS, systems=("kubernetes",))
        if reason := snapshot.why_unread("Pod"):
            raise LiveError(f"cannot list pods in all namespaces: {reason}")
        return from_snapshot.with_workloads(topology, snapshot)

    def prepare_for_analysis(self, topology: Topology) -> Topology:
        """Mark the Nodes that are NotReady now. If a Kubernetes client is bound, also add missing applications.

        They are added only to a spec that lists none. A failed read is recorded among the topology's
        assumptions (``gaps``).
        """
        has_client = self.target.clients is not None and self.target.clients.kubernetes is not None
        if has_client and not topology.applications:
            try:
                return self.workloads(topology)
            except MeshlabError as error:
                topology = with_workload_gaps(
                    topology, [f"workloads: not read from the bound cluster: {error}"]
                )
        has_unready_pods = any(workload.unready_replicas for workload in topology.all_workloads)
        kinds = STATUS_KINDS if has_unready_pods else ("Node",)
        snapshot = self.snapshot(topology, kinds=kinds, systems=("kubernetes",))
        if has_unready_pods:
            topology = without_recovered_pods(topology, snapshot)
        if has_client and (reason := snapshot.why_unread("Node")):
            return with_workload_gaps(topology, [f"workloads: the Nodes' current state is unknown: {reason}"])
        states = {name: node.health.state for name, node in Inventory(topology, snapshot).nodes.items()}
        is_down_by_machine = {name: state == "down" for name, state in states.items() if state != "unknown"}
        return from_snapshot.with_node_states(topology, is_down_by_machine)

    def observe(self, topology: Topology, *, timeout: float = TIMEOUT_S) -> InitialClusterState:
        """Read the state that a simulation starts from: the current leaders and failed components."""
        return observe(topology, self.read_state(topology, timeout=timeout))


def _describe_clients(clients: Clients) -> str:
    names = [SYSTEMS[system] for system in clients.systems]
    descriptions = []
    if arguments.is_kube_context(clients.kubernetes):
        descriptions.append(f"context {clients.kubernetes.name} ({clients.kubernetes.server})")
        names.remove(SYSTEMS["kubernetes"])
    if names:
        descriptions.append(f"your clients for {', '.join(names)}")
    return " and ".join(descriptions)


def bind(
    topology: Topology,
    target: Target | str | os.PathLike[str] | None = None,
    *,
    aws: object = None,
    talos: object = None,
    kubernetes: object = None,
    vault: object = None,
    omni: object = None,
    state_dir: str | os.PathLike[str] | None = None,
    state: object = None,
) -> Binding:
    """Bind a topology to a target, to your own clients, or to both. Makes no call and writes no file.

    `Cluster.bind` describes the arguments.

    Examples
    --------
    >>> import hvac, meshlab
    >>> bind(meshlab.reference(), vault=hvac.Client("https://127.0.0.1:8200", token="example"))
    <Binding to your clients for Vault>
    """
    if state_dir is not None and not isinstance(state_dir, (str, os.PathLike)):
        raise arguments.wrong_type_error("state_dir", state_dir, "a path")
    directory = None if state_dir is None else Path(state_dir).expanduser().absolute()
    base_target = _resolve_target(topology, target, directory)
    base_target = replace(base_target, state=_resolve_state(state, base_target))
    require_own_directory(base_target, topology.name)
    account, endpoint = arguments.resolve_omni_access(omni, base_target.omni_endpoint)
    clients = Clients(
        aws=arguments.check_aws_session(aws),
        talos=arguments.load_talosconfig(talos),
        kubernetes=arguments.resolve_kubernetes_client(kubernetes),
        vault=arguments.check_vault_client(vault),
        omni=account,
    )
    if not clients.systems:
        if target is None:
            raise arguments.BindError(
                "bind() needs a target, such as 'embedded', or at least one of aws=, talos=, kubernetes=, vault=, omni="
            )
        return Binding(base_target)
    if target is None and clients.talos is not None:
        base_target = replace(base_target, reach=())  # the talosconfig's endpoints lead to the machines
    if target is None and clients.aws is not None and not topology.aws_region:
        base_target = replace(base_target, region=clients.aws.region_name or base_target.region)
    base_target = replace(base_target, aws_profile="", kubeconfig="", vault_token_file="")
    return Binding(replace(base_target, clients=clients, real=True, omni_endpoint=endpoint))


def _resolve_state(state: object, target: Target) -> StateLocation | None:
    """Return the bucket. It keeps the target's AWS profile, which a binding to clients drops."""
    try:
        location = target.state if state is None else StateLocation.parse(state, Path())
    except ValueError as error:
        raise arguments.BindError(str(error)) from None
    return replace(location, profile=location.profile or target.aws_profile) if location else None


def _resolve_target(topology: Topology, target: object, directory: Path | None) -> Target:
    if target is None:
        resolved_target = replace(
            target_for("live", topology), name="bound", directory=state_root() / "bound"
        )
        if topology.orchestrator is not None and not is_specified(topology.orchestrator, "endpoint"):
            resolved_target = replace(resolved_target, omni_endpoint="")
    elif isinstance(target, Target):
        resolved_target = with_spec_region(target, topology)
    elif not isinstance(target, (str, os.PathLike)):
        expected = "'embedded', 'live', a Target or a target file (pass clients by keyword, such as aws=)"
        raise arguments.wrong_type_error("target", target, expected)
    elif target == "embedded":
        from meshlab.emulate import running

        if directory is None:
            return running.target_for(topology)
        running.warn_about_other_release(directory)
        return Target.embedded(directory)
    else:
        reject_content(target, "target")
        name = str(Path(target).expanduser())
        if name != "live" and not Path(name).exists():
            hint = "".join(
                f" Did you mean {suggestion!r}?" for suggestion in suggest_names(name, ("embedded", "live"))
            )
            raise NoTarget(f"unknown target {name!r}: use 'embedded', 'live' or a target file.{hint}")
        resolved_target = target_for(name, topology)
    return resolved_target if directory is None else replace(resolved_target, directory=directory)


class BoundMachine(Machine):
    """A `Machine` with a `status` method, equal to the plain one. Copies and pickles are plain machines."""

    _topology: Topology
    _read: Callable[..., Snapshot]

    def __new__(cls, **values: Any) -> Any:
        """Make `dataclasses.replace` return a plain machine."""
        return Machine(**values)

    @classmethod
    def from_topology(cls, topology: Topology, name: str, read: Callable[..., Snapshot]) -> BoundMachine:
        """Return a machine of a topology. `read` is the binding's `snapshot` method."""
        machine = object.__new__(cls)
        vars(machine).update(
            _get_field_values(Topology.machine(topology, name)), _topology=topology, _read=read
        )
        return machine

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Machine) and _get_field_values(self) == _get_field_values(other)

    __hash__ = Machine.__hash__

    def __reduce__(self) -> tuple[Any, ...]:
        return partial(Machine, **_get_field_values(self)), ()

    def status(self, *, timeout: float = TIMEOUT_S) -> Status:
        """Read the machine's EC2 state, Talos stage, Node condition, Omni connection and Raft memberships.

        Parameters
        ----------
        timeout : float
            Seconds to wait for all systems together.

        Returns
        -------
        Status
            The rows ``ec2``, ``talos``, ``node`` and ``omni`` where they apply, and one for each Raft group that the
            machine votes in. A system that cannot be read is ``unknown``.
        """
        snapshot = self._read(self._topology, timeout=timeout, kinds=("Node", "Pod"))
        assessment = Assessment(self._topology, snapshot)
        rows = {
            _ROW_NAMES.get(system, system): reading
            for system, reading in collect_machine_readings(assessment.inventory, self).items()
        }
        for name, group in assessment.groups.items():
            if (member := group.members.get(self.name)) is not None:
                rows[name] = member._replace(detail="leader") if group.leader == self.name else member
        state = mark_unbuilt(assessment, None)[self.name].state
        if state == NOT_BUILT:
            rows = {name: row._replace(state=state) if row.failed else row for name, row in rows.items()}
        return Status(f"{self.name}: {state}", rows, as_warnings(assessment.notes))


def _get_field_values(machine: Machine) -> dict[str, Any]:
    return {field.name: getattr(machine, field.name) for field in fields(Machine)}
