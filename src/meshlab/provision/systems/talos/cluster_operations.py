"""Cluster-wide Talos operations: bootstrap etcd, manage its members, fetch the kubeconfig and wait for KubeSpan."""

from __future__ import annotations

from typing import Any

from meshlab.live.talos.system_volumes import list_runtime_partitions
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.state.connections import KUBECONFIG
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import Operation, WaitOperation
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.systems.permissions import DATA_READ_PERMISSIONS, Permission
from meshlab.provision.systems.talos.calls import (
    PROBE_TIMEOUT_S,
    find_member,
    format_member_id,
    get_peer_hosts,
    list_etcd_members,
    list_unconfigured,
    read_etcd_state,
    read_kubespan_status,
    translate_talos_errors,
)
from meshlab.provision.systems.talos.stale_peers import describe_stale_route

_REPAIR_HINT = "To repair etcd membership, run `meshlab apply --repair-members`"


class ReadyToBootstrap(WaitOperation):
    """Wait until every control-plane node is configured and its etcd is awaiting bootstrap or running."""

    name = "talos.ready-to-bootstrap"
    timeout_name = "machine_running"

    def check(self, context: OperationContext) -> Probe:
        if unconfigured_addresses := list_unconfigured(context, self.settings):
            return Absent(f"{', '.join(unconfigured_addresses)}: not configured yet")
        states = {address: read_etcd_state(context, address) for address in self.settings["control_plane"]}
        unready = {
            address: state for address, state in states.items() if state not in ("Preparing", "Running")
        }
        if unready:
            return Absent(f"etcd on {', '.join(unready)} is not ready: " + ", ".join(unready.values()))
        return Found({"etcd": states})


class BootstrapEtcd(Operation):
    """Bootstrap etcd on one node, exactly once.

    Talos does not prevent a second node from bootstrapping a second cluster. The plan therefore fixes the node,
    and every control-plane node must be awaiting bootstrap and list no members. After an unknown outcome, only
    the same node is retried. It returns ALREADY_EXISTS if the first call succeeded.
    """

    name = "talos.bootstrap"
    bootstraps_engine = "etcd"
    repeatable = True

    def probe(self, context: OperationContext) -> Probe:
        unconfigured_addresses = list_unconfigured(context, self.settings)
        addresses = [
            address for address in self.settings["control_plane"] if address not in unconfigured_addresses
        ]
        members_by_node = {address: list_etcd_members(context, address) for address in addresses}
        clusters = {
            frozenset(member.id for member in members) for members in members_by_node.values() if members
        }
        if len(clusters) > 1 and not frozenset.intersection(*clusters):
            raise StepFailed(
                "found two separate etcd clusters: "
                + "; ".join(
                    f"{address} lists {len(members)} members"
                    for address, members in members_by_node.items()
                    if members
                )
                + ". Reset the nodes of the unwanted cluster, then resume",
                "needs-you",
            )
        if clusters:
            return Found({"members": max(len(members) for members in members_by_node.values())})
        states = {address: read_etcd_state(context, address) for address in addresses}
        if all(state == "Preparing" for state in states.values()):
            return Absent("etcd is not bootstrapped yet")
        raise StepFailed("etcd lists no members but is not awaiting bootstrap: " + str(states), "retry")

    def find_unmet_preconditions(self, context: OperationContext) -> tuple[str, ...]:
        return ()

    def perform(self, context: OperationContext) -> Result:
        from meshlab.live.talos.errors import TalosError

        node = str(self.settings["node"])
        with (
            translate_talos_errors(self.step.title, mutating=True),
            context.connections.talos(node) as client,
        ):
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
        members = list_etcd_members(context, str(self.settings["node"]))
        return Found({"members": len(members)}) if members else Absent("no etcd member is listed yet")

    def absence_proves_no_effect(self, context: OperationContext) -> bool:
        # The probe returns Absent only if every control-plane node is awaiting bootstrap and lists no members.
        # The retry also goes to the same node.
        return True


class WaitForEtcdVoters(WaitOperation):
    """Wait until all control-plane nodes are voters of one etcd cluster. Learners are promoted one at a time.

    Settings: `control_plane`, their addresses; `without`, the name and address of a node that must not be a member.
    """

    name = "talos.etcd-voters"
    timeout_name = "etcd_voters"

    def check(self, context: OperationContext) -> Probe:
        # `reached_by` lists the steps that provide the credentials for these calls.
        context.require_present(*self.settings.get("reached_by", ()))
        if unconfigured_addresses := list_unconfigured(context, self.settings):
            return Absent(f"{', '.join(unconfigured_addresses)}: not configured yet")
        expected_count = len(self.settings["control_plane"])
        ids_by_node: dict[str, frozenset[int]] = {}
        for address in self.settings["control_plane"]:
            members = list_etcd_members(context, address, require_response=True)
            # A member has no name before it has started for the first time.
            learners = [
                member.hostname or ", ".join(member.peer_urls) for member in members if member.is_learner
            ]
            removed = list(self.settings.get("without", ()))
            if any({member.hostname, *get_peer_hosts(member)}.intersection(removed) for member in members):
                return Absent(f"{removed[0]} is still a member of etcd")
            if len(members) < expected_count:
                return Absent(
                    f"{address} lists {len(members)} of {expected_count} etcd members", _REPAIR_HINT
                )
            if learners:
                return Absent(f"{', '.join(learners)} is still an etcd learner", _REPAIR_HINT)
            ids_by_node[address] = frozenset(member.id for member in members)
        if len(set(ids_by_node.values())) > 1:
            return Absent("the control-plane nodes disagree on etcd membership")
        with (
            translate_talos_errors(self.step.title),
            context.connections.talos(next(iter(ids_by_node)), timeout_s=PROBE_TIMEOUT_S) as client,
        ):
            leader = int(client.etcd_status().leader)
        return Found({"voters": expected_count}) if leader else Absent("etcd has no leader yet")


def diff_client_certificate_expiry(certificate: str) -> tuple[FieldDiff, ...]:
    """Return a renewal diff if a certificate has expired or expires within a month."""
    from meshlab.live.talos.pki import get_imminent_expiry

    expiry_date = get_imminent_expiry(certificate)
    return (
        (
            FieldDiff(
                "certificate", f"expires on {expiry_date}", "renewed", f"certificate expires on {expiry_date}"
            ),
        )
        if expiry_date
        else ()
    )


class RemoveEtcdMember(Operation):
    """Remove an etcd member through the other control-plane nodes, since the member itself may be down.

    Settings: `control_plane`, the other nodes' addresses; either `machine` and `address`, or a `member` ID.
    """

    name = "talos.member"

    def probe(self, context: OperationContext) -> Probe:
        _, member = self._find_member(context)
        return (
            Found({"member": format_member_id(member)})
            if member is not None
            else Absent("not an etcd member")
        )

    def _find_member(self, context: OperationContext) -> tuple[str, Any]:
        """Return the address of a node with quorum, and the step's member, or None if it is not listed.

        Raises
        ------
        StepFailed
            No other node lists any members, so etcd has no quorum.
        """
        for peer_address in self.settings["control_plane"]:
            if members := list_etcd_members(context, peer_address):
                if member_id := self.settings.get("member"):
                    return peer_address, next(
                        (member for member in members if format_member_id(member) == member_id), None
                    )
                return peer_address, find_member(
                    members, self.settings.get("machine"), self.settings["address"]
                )
        raise StepFailed(
            f"{self.step.title}: cannot list etcd members; quorum may be lost", "retry", silent=True
        )

    def perform(self, context: OperationContext) -> Result:
        raise StepFailed(f"{self.step.title}: this step can only remove etcd members")

    def undo(self, context: OperationContext) -> Result:
        return self._remove_member(context, *self._find_member(context))

    def _remove_member(self, context: OperationContext, peer_address: str, member: Any) -> Result:
        if member is None:
            return {}
        with (
            translate_talos_errors(self.step.title, mutating=True),
            context.connections.talos(peer_address) as client,
        ):
            client.etcd_remove_member(member.id)
        return {"member": format_member_id(member)}


class RejoinEtcd(RemoveEtcdMember):
    """Wipe a non-voting node's etcd data so that it rejoins. Settings: `machine`, `address` and `control_plane`."""

    name = "talos.rejoin"
    repeatable = True

    def permissions(self) -> set[Permission]:
        return set(DATA_READ_PERMISSIONS)

    def probe(self, context: OperationContext) -> Probe:
        _, member = self._find_member(context)
        if member is None or member.is_learner:
            return Absent("not an etcd member" if member is None else "still an etcd learner")
        return Found({"member": format_member_id(member)})

    def perform(self, context: OperationContext) -> Result:
        address = str(self.settings["address"])
        if read_etcd_state(context, address) != "Preparing":  # Preparing means already wiped and joining
            peer_address, member = self._find_member(context)
            if member is not None and not member.is_learner:  # promoted since the probe
                return {"member": format_member_id(member)}
            # Remove the member first, so that it cannot be promoted between the check and the wipe.
            self._remove_member(context, peer_address, member)
            with (
                translate_talos_errors(self.step.title, mutating=True),
                context.connections.talos(address) as client,
            ):
                client.reset(graceful=False, reboot=True, wipe=list_runtime_partitions(client))
        timeout_s = context.target.timeouts.machine_running
        return context.wait_until(
            lambda: tolerate_transient_errors(lambda: self.probe(context)), timeout_s, self.step.title
        )


class FetchKubeconfig(Operation):
    """Fetch an admin kubeconfig and save it in the secret store."""

    name = "talos.kubeconfig"
    repeatable = True

    def probe(self, context: OperationContext) -> Probe:
        from meshlab.live.kubeconfig import Kubeconfig as Credentials

        stored = context.secret_store.get(KUBECONFIG)
        if stored is None:
            return Absent()
        return Found(
            # `kept` names the entry in the secret store.
            {"kept": KUBECONFIG},
            diff_client_certificate_expiry(Credentials.read(stored).certificate),
        )

    def perform(self, context: OperationContext) -> Result:
        def fetch() -> Probe:
            address = str(self.settings["node"])
            with translate_talos_errors(self.step.title), context.connections.talos(address) as client:
                context.secret_store.put(KUBECONFIG, client.kubeconfig(), replace=True)
            return Found({"kept": KUBECONFIG})

        return context.wait_until(
            lambda: tolerate_transient_errors(fetch), context.target.timeouts.kubernetes_api, self.step.title
        )


def tolerate_transient_errors(check: Any) -> Probe:
    """Call `check`, and turn a retryable failure into `Absent` so that the surrounding wait continues."""
    try:
        probe: Probe = check()
        return probe
    except StepFailed as error:
        if error.reaction in ("stop", "needs-you"):
            raise
        return Absent(str(error))


class WaitForMesh(WaitOperation):
    """Wait until every machine has a KubeSpan tunnel to every other machine."""

    name = "talos.mesh"
    timeout_name = "mesh"

    def check(self, context: OperationContext) -> Probe:
        context.require_present(*self.settings.get("reached_by", ()))
        if unconfigured_addresses := list_unconfigured(context, self.settings):
            return Absent(f"{', '.join(unconfigured_addresses)}: not configured yet")
        machines: dict[str, str] = dict(self.settings["machines"])
        incomplete: list[str] = []
        handshakes: list[float] = []
        for name, address in machines.items():
            peer_count, latest_handshake = read_kubespan_status(context, address)
            if peer_count < len(machines) - 1:
                incomplete.append(f"{name} {peer_count}/{len(machines) - 1}")
            handshakes.append(latest_handshake)
        if incomplete:
            return Absent("KubeSpan peers up: " + ", ".join(incomplete))
        if stale_route := describe_stale_route(context, machines):
            return Absent(stale_route)
        return Found({"tunnels": len(machines) * (len(machines) - 1)})


OPERATIONS = (
    ReadyToBootstrap,
    BootstrapEtcd,
    WaitForEtcdVoters,
    RemoveEtcdMember,
    RejoinEtcd,
    FetchKubeconfig,
    WaitForMesh,
)
