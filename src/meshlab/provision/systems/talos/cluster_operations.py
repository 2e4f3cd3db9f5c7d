"""Cluster-wide Talos operations: bootstrap etcd, manage its members, fetch the kubeconfig and wait for KubeSpan.

`control_plane` lists node addresses, and `configured_by` has the step that configures the machine at each address.
Talos reports its etcd service as "Preparing" while that has no data, and waits to be bootstrapped or to join.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

from meshlab.live.kubeconfig import Kubeconfig as Credentials
from meshlab.live.talos.errors import TalosError
from meshlab.live.talos.pki import get_imminent_expiry
from meshlab.live.talos.system_volumes import list_runtime_partitions
from meshlab.provision.plan.declaration import Declaration
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.plan.settings import setting
from meshlab.provision.plan.step import Step
from meshlab.provision.plan.traits import Trait
from meshlab.provision.state.connections import KUBECONFIG
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.exported import Export
from meshlab.provision.systems.interface import Operation, WaitOperation
from meshlab.provision.systems.permissions import DATA_READ_PERMISSIONS, Permission
from meshlab.provision.systems.talos.calls import (
    change_talos,
    find_member,
    format_member_id,
    get_peer_hosts,
    list_etcd_members,
    probe_talos,
    read_etcd_state,
    read_kubespan_status,
    translate_talos_errors,
)
from meshlab.provision.systems.talos.stale_peers import describe_stale_route

_REPAIR_HINT = "To repair etcd membership, run `meshlab apply --repair-members`"


def _list_unconfigured(context: OperationContext, configured_by: Mapping[str, str]) -> list[str]:
    """Return the addresses of machines that are known to be unconfigured, and so need not be queried.

    `configured_by` has the step that configures each machine, by address.
    """
    return [address for address, step_id in configured_by.items() if step_id in context.absent]


@dataclass(kw_only=True)
class ReadyToBootstrap(WaitOperation):
    """Wait until every control-plane node is configured and its etcd is awaiting bootstrap or running."""

    name = "talos.ready-to-bootstrap"
    traits = Trait.WAITS_FOR_CONTROL_PLANE
    timeout_name = "machine_running"
    systems = ("talos",)

    control_plane: list[str]
    configured_by: dict[str, str] = field(default_factory=dict)

    def check(self, context: OperationContext) -> Probe:
        if unconfigured_addresses := _list_unconfigured(context, self.configured_by):
            return Absent(f"{', '.join(unconfigured_addresses)}: not configured yet")
        states = {address: read_etcd_state(context, address) for address in self.control_plane}
        unready = {
            address: state for address, state in states.items() if state not in ("Preparing", "Running")
        }
        if unready:
            return Absent(f"etcd on {', '.join(unready)} is not ready: " + ", ".join(unready.values()))
        return Found.with_details(etcd=states)


@dataclass(kw_only=True)
class BootstrapEtcd(Operation):
    """Bootstrap etcd on one node, exactly once.

    Talos does not prevent a second node from bootstrapping a second cluster. The plan therefore fixes the node,
    and every control-plane node must be awaiting bootstrap and list no members. After an unknown outcome, only
    the same node is retried. It returns ALREADY_EXISTS if the first call succeeded.
    """

    name = "talos.bootstrap"
    bootstraps_engine = "etcd"
    repeatable = True
    systems = ("talos",)
    destroys = Destroys.NOTHING

    address: str = setting(key="node")
    control_plane: list[str]
    configured_by: dict[str, str] = field(default_factory=dict)

    def name_resource(self) -> str:
        return "etcd cluster"

    def export(self, export: Export) -> None:
        export.commands += [
            "# Only once, and only on this node:",
            f"talosctl --talosconfig=talosconfig bootstrap --nodes {self.address}",
        ]

    def probe(self, context: OperationContext) -> Probe:
        unconfigured_addresses = _list_unconfigured(context, self.configured_by)
        addresses = [address for address in self.control_plane if address not in unconfigured_addresses]
        members_by_node = {address: list_etcd_members(context, address) for address in addresses}
        clusters = {
            frozenset(member.id for member in members) for members in members_by_node.values() if members
        }
        # Nodes of one cluster may list different members while it grows, but some member is in all of their lists.
        if len(clusters) > 1 and not frozenset.intersection(*clusters):
            sizes = "; ".join(
                f"{address} lists {len(members)} members"
                for address, members in members_by_node.items()
                if members
            )
            raise StepFailed(
                f"found two separate etcd clusters: {sizes}. Reset the nodes of the unwanted cluster, then resume",
                "needs-you",
            )
        if clusters:
            return Found.with_details(members=max(len(members) for members in members_by_node.values()))
        states = {address: read_etcd_state(context, address) for address in addresses}
        if all(state == "Preparing" for state in states.values()):
            return Absent("etcd is not bootstrapped yet")
        raise StepFailed("etcd lists no members but is not awaiting bootstrap: " + str(states), "retry")

    def perform(self, context: OperationContext) -> Result:
        with change_talos(context, self.address, self.step.title) as client:
            try:
                client.bootstrap()
            except TalosError as error:
                if error.code != "ALREADY_EXISTS":
                    raise
        return context.wait_until(
            lambda: self._check_bootstrapped(context),
            context.target.timeouts.etcd_voters,
            "waiting for etcd to start",
        )

    def _check_bootstrapped(self, context: OperationContext) -> Probe:
        members = list_etcd_members(context, self.address)
        return Found.with_details(members=len(members)) if members else Absent("no etcd member is listed yet")

    def absence_proves_no_effect(self, context: OperationContext) -> bool:
        # The probe returns Absent only if every control-plane node is awaiting bootstrap and lists no members.
        # The retry also goes to the same node.
        return True


@dataclass(kw_only=True)
class WaitForEtcdVoters(WaitOperation):
    """Wait until all control-plane nodes are voters of one etcd cluster. Learners are promoted one at a time.

    Attributes
    ----------
    control_plane
        The addresses of the expected voters.
    reached_by
        The steps that provide the credentials for the Talos API.
    without
        The name and the address of a node that must no longer be a member.
    """

    name = "talos.etcd-voters"
    traits = Trait.WAITS_FOR_CONTROL_PLANE
    timeout_name = "etcd_voters"
    systems = ("talos",)

    control_plane: list[str]
    configured_by: dict[str, str] = field(default_factory=dict)
    reached_by: list[str] = field(default_factory=list)
    without: list[str] = field(default_factory=list)

    def check(self, context: OperationContext) -> Probe:
        context.require_present(*self.reached_by)
        if unconfigured_addresses := _list_unconfigured(context, self.configured_by):
            return Absent(f"{', '.join(unconfigured_addresses)}: not configured yet")
        expected_count = len(self.control_plane)
        ids_by_node: dict[str, frozenset[int]] = {}
        for address in self.control_plane:
            members = list_etcd_members(context, address, require_response=True)
            # A member has no name before it has started for the first time.
            learners = [
                member.hostname or ", ".join(member.peer_urls) for member in members if member.is_learner
            ]
            if any(
                {member.hostname, *get_peer_hosts(member)}.intersection(self.without) for member in members
            ):
                return Absent(f"{self.without[0]} is still a member of etcd")
            if len(members) < expected_count:
                return Absent(
                    f"{address} lists {len(members)} of {expected_count} etcd members", _REPAIR_HINT
                )
            if learners:
                return Absent(f"{', '.join(learners)} is still an etcd learner", _REPAIR_HINT)
            ids_by_node[address] = frozenset(member.id for member in members)
        if len(set(ids_by_node.values())) > 1:
            return Absent("the control-plane nodes disagree on etcd membership")
        with probe_talos(context, next(iter(ids_by_node)), self.step.title) as client:
            leader = int(client.etcd_status().leader)
        return Found.with_details(voters=expected_count) if leader else Absent("etcd has no leader yet")


def diff_client_certificate_expiry(certificate: str) -> tuple[FieldDiff, ...]:
    """Return a renewal diff if a certificate has expired or expires within a month."""
    expiry_date = get_imminent_expiry(certificate)
    if not expiry_date:
        return ()
    expires = f"expires on {expiry_date}"
    return (FieldDiff("certificate", expires, "renewed", f"certificate {expires}"),)


@dataclass(kw_only=True)
class RemoveEtcdMember(Operation):
    """Remove an etcd member through the other control-plane nodes, since the member itself may be down.

    Attributes
    ----------
    machine, address
        The node whose member is removed.
    member_id
        Instead of those, the ID of a member that is not in the spec.
    control_plane
        The addresses of the other nodes.
    """

    name = "talos.member"
    systems = ("talos",)
    destroys = Destroys.NOTHING
    destroys_when_undone = Destroys.RAFT_MEMBER

    machine: str = ""
    address: str = ""
    member_id: str = setting(key="member", default="")
    control_plane: list[str]

    def list_machines(self) -> tuple[str, ...]:
        return (self.machine,) if self.machine else self.step.affected_components

    def declare(self) -> Declaration:
        return replace(super().declare(), address=self.address)

    def probe(self, context: OperationContext) -> Probe:
        _, member = self._find_member(context)
        if member is None:
            return Absent("not an etcd member")
        return Found.with_details(member=format_member_id(member))

    def _find_member(self, context: OperationContext) -> tuple[str, Any]:
        """Return the address of a node with quorum, and the step's member, or None if it is not listed.

        Raises
        ------
        StepFailed
            No other node lists any members, so etcd has no quorum.
        """
        for peer_address in self.control_plane:
            members = list_etcd_members(context, peer_address)
            if not members:
                continue
            if self.member_id:
                members_by_id = {format_member_id(member): member for member in members}
                return peer_address, members_by_id.get(self.member_id)
            # An empty name would match any member that has not started yet.
            return peer_address, find_member(members, self.machine or None, self.address)
        raise StepFailed(
            f"{self.step.title}: cannot list etcd members; quorum may be lost", "retry", unresponsive=True
        )

    def perform(self, context: OperationContext) -> Result:
        raise StepFailed(f"{self.step.title}: this step can only remove etcd members")

    def undo(self, context: OperationContext) -> Result:
        return self._remove_member(context, *self._find_member(context))

    def _remove_member(self, context: OperationContext, peer_address: str, member: Any) -> Result:
        if member is None:
            return Result()
        with change_talos(context, peer_address, self.step.title) as client:
            client.etcd_remove_member(member.id)
        return Result(details={"member": format_member_id(member)})


@dataclass(kw_only=True)
class RejoinEtcd(RemoveEtcdMember):
    """Wipe a non-voting node's etcd data and reboot it, so that it rejoins."""

    name = "talos.rejoin"
    restarts_machines = True
    repeatable = True
    destroys = Destroys.EPHEMERAL

    def permissions(self) -> set[Permission]:
        return set(DATA_READ_PERMISSIONS)

    def probe(self, context: OperationContext) -> Probe:
        _, member = self._find_member(context)
        if member is None or member.is_learner:
            return Absent("not an etcd member" if member is None else "still an etcd learner")
        return Found.with_details(member=format_member_id(member))

    def perform(self, context: OperationContext) -> Result:
        address = self.address
        if read_etcd_state(context, address) != "Preparing":  # Preparing means already wiped and joining
            peer_address, member = self._find_member(context)
            if member is not None and not member.is_learner:  # promoted since the probe
                return Result(details={"member": format_member_id(member)})
            # Remove the member first, so that it cannot be promoted between the check and the wipe.
            self._remove_member(context, peer_address, member)
            with change_talos(context, address, self.step.title) as client:
                client.reset(graceful=False, reboot=True, wipe=list_runtime_partitions(client))
        return self.wait_for_probe(context, context.target.timeouts.machine_running)


@dataclass(kw_only=True)
class FetchKubeconfig(Operation):
    """Fetch an admin kubeconfig from the control-plane node at `address`, and save it in the secret store."""

    name = "talos.kubeconfig"
    issues_credentials = "kubernetes"
    repeatable = True
    systems = ("talos",)
    destroys = Destroys.NOTHING

    address: str = setting(key="node")

    def name_resource(self) -> str:
        return "kubeconfig"

    def export(self, export: Export) -> None:
        export.commands.append(f"talosctl --talosconfig=talosconfig kubeconfig --nodes {self.address}")

    def probe(self, context: OperationContext) -> Probe:
        stored = context.secret_store.get(KUBECONFIG)
        if stored is None:
            return Absent()
        return Found(
            Result(stored_secret=KUBECONFIG),
            diff_client_certificate_expiry(Credentials.read(stored).certificate),
        )

    def perform(self, context: OperationContext) -> Result:
        def fetch() -> Probe:
            with translate_talos_errors(self.step.title), context.connections.talos(self.address) as client:
                context.secret_store.put(KUBECONFIG, client.kubeconfig(), replace=True)
            return Found(Result(stored_secret=KUBECONFIG))

        return self.poll(context, fetch, context.target.timeouts.kubernetes_api)


@dataclass(kw_only=True)
class WaitForMesh(WaitOperation):
    """Wait until every machine has a KubeSpan tunnel to every other machine.

    Attributes
    ----------
    machines
        The address of each machine, by name.
    reached_by
        The steps that provide the credentials for the Talos API.
    """

    name = "talos.mesh"
    timeout_name = "mesh"
    systems = ("talos",)

    machines: dict[str, str]
    configured_by: dict[str, str] = field(default_factory=dict)
    reached_by: list[str] = field(default_factory=list)

    def list_machines(self) -> tuple[str, ...]:
        return tuple(self.machines)

    def check(self, context: OperationContext) -> Probe:
        context.require_present(*self.reached_by)
        if unconfigured_addresses := _list_unconfigured(context, self.configured_by):
            return Absent(f"{', '.join(unconfigured_addresses)}: not configured yet")
        machines = self.machines
        incomplete: list[str] = []
        for name, address in machines.items():
            peer_count, _ = read_kubespan_status(context, address)
            if peer_count < len(machines) - 1:
                incomplete.append(f"{name} {peer_count}/{len(machines) - 1}")
        if incomplete:
            return Absent("KubeSpan peers up: " + ", ".join(incomplete))
        if stale_route := describe_stale_route(context, machines):
            return Absent(stale_route)
        return Found.with_details(tunnels=len(machines) * (len(machines) - 1))


def with_discovery_delay(context: OperationContext, steps: Iterable[Step]) -> OperationContext:
    """Return a context whose waits outlast a stale discovery record, if the steps join machines through KubeSpan."""
    for step in steps:
        if step.runs(WaitForMesh):
            machines = WaitForMesh.from_step(step).machines
            return context.with_changes(explain_delay=partial(describe_stale_route, machines=machines))
    return context
