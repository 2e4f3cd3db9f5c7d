"""Supply the quorum guard with the live state of machines and Raft groups.

The sources are the Talos API, etcd's member list and Vault's autopilot. A voter is called idle if its machine
is up but it does not participate in Raft, for example because it is sealed. It is unread if it gave no answer.
"""

import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, replace
from typing import Any

from meshlab.importers.snapshot import Outcome, Record
from meshlab.live.errors import NoRouteError
from meshlab.live.kubernetes import KubernetesError
from meshlab.live.kubernetes_snapshot import list_kind
from meshlab.live.talos.errors import TalosError
from meshlab.live.target import Target
from meshlab.live.vault import Autopilot, VaultError
from meshlab.model import RaftGroup, Topology
from meshlab.provision.guard.guard import Guard
from meshlab.provision.guard.membership import RaftMembers, VoterPlacement, list_guarded_groups
from meshlab.provision.guard.rule import GuardVerdict
from meshlab.provision.manifests.vault import NAMESPACE, STATEFUL_SET, list_pod_names
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.plan.plan import Plan
from meshlab.provision.state.connections import Connections
from meshlab.provision.state.secret_store import SecretStoreError
from meshlab.provision.systems.permissions import Permission, allow_kubernetes
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.talos.calls import get_peer_hosts
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.operations import READ_AUTOPILOT_PERMISSIONS, allow_port_forward

CACHE_TTL_S = 1.0
"""Steps that are checked at about the same time share one reading."""
PROBE_TIMEOUT_S = 3.0
MAX_ATTEMPTS = 4
"""A running member that fails to respond this many times counts as unread, and so as idle."""
_DOWN_MACHINES_KEY = "machines"


class MembershipObserver:
    """The live state of machines and Raft groups, cached for `CACHE_TTL_S`."""

    def __init__(self, topology: Topology, connections: Connections) -> None:
        self._topology = topology
        self._connections = connections
        # The monotonic read time and the value, by Raft group name or `_DOWN_MACHINES_KEY`.
        self._cache: dict[str, tuple[float, Any]] = {}

    def read_down_machines(self) -> frozenset[str]:
        """Return the machines that do not respond on the Talos API with the cluster's credentials.

        Raises
        ------
        StepFailed
            There is no route to the machines, so their state is unknown. The error is retryable.
        """
        try:
            return self._read_cached(
                _DOWN_MACHINES_KEY,
                lambda: frozenset(self._connections.find_unreachable_machines(self._topology)),
            )
        except NoRouteError as error:
            raise StepFailed(
                f"the quorum guard cannot tell which machines are up: {error}", "retry", unresponsive=True
            ) from None

    def read_members(self, group: RaftGroup) -> RaftMembers:
        """Return a Raft group's reported members, falling back to the spec if it cannot be queried."""
        read = self._read_etcd_members if group.engine == "etcd" else self._read_vault_members
        return self._read_cached(group.name, lambda: read(group))

    def _read_cached[T](self, name: str, read: Callable[[], T]) -> T:
        read_at, value = self._cache.get(name, (float("-inf"), None))
        if time.monotonic() - read_at > CACHE_TTL_S:
            value = read()
            self._cache[name] = (time.monotonic(), value)
        result: T = value
        return result

    def _read_etcd_members(self, group: RaftGroup) -> RaftMembers:
        """Merge the member lists of all reachable nodes. A voter on any list counts."""
        reachable_nodes = sorted(set(group.voters) - self.read_down_machines())
        reports = _query_concurrently(
            lambda name: _query_with_retries(self._query_etcd_node, name) or _EtcdReport(serves=None),
            reachable_nodes,
        )
        responses = dict(zip(reachable_nodes, reports, strict=True))
        unread = frozenset(
            name for name in group.voters if name not in responses or responses[name].serves is None
        )
        voters_by_id = {
            member.id: member
            for response in responses.values()
            for member in response.members
            if not member.is_learner
        }
        if not voters_by_id:
            # No node returned a member list: use the spec's voters, and count the reachable ones as idle.
            return RaftMembers(frozenset(group.voters), idle=frozenset(reachable_nodes), unread=unread)
        by_address = {self._topology.machine(name).address: name for name in group.voters}
        name_by_id = {
            member_id: _identify_member(member, by_address) for member_id, member in voters_by_id.items()
        }
        alarms = {
            (alarm.alarm, alarm.member_id) for response in responses.values() for alarm in response.alarms
        }
        corrupt_members = {
            name_by_id.get(member, "") for kind, member in alarms if kind == _CORRUPT_ALARM_CODE
        }
        voters = frozenset(name for name in name_by_id.values() if name in group.voters)
        idle_members = {name for name, response in responses.items() if not response.serves} | corrupt_members
        return RaftMembers(
            voters,
            idle=voters & idle_members,
            unknown_voters=frozenset(name_by_id.values()) - voters,
            alarms=tuple(sorted({_ALARM_NAMES.get(kind, str(kind)) for kind, _ in alarms})),
            unread=voters & unread,
        )

    def _query_etcd_node(self, name: str) -> _EtcdReport | None:
        """Query one control-plane node, or return None if it does not respond.

        A node with a stalled disk may answer local queries, but cannot list alarms, which go through Raft.
        """
        address = self._topology.machine(name).address
        serves = None
        try:
            with self._connections.talos(address, timeout_s=PROBE_TIMEOUT_S) as client:
                service = client.service_list().get("etcd")
                if service is None or service.state != "Running":
                    return _EtcdReport(serves=False)
                serves = bool(service.health.healthy)
                members = client.etcd_member_list(query_local=True)
                return _EtcdReport(serves, members, client.etcd_alarms() if serves else [])
        except TalosError:
            return _EtcdReport(serves=False) if serves is False else None

    def _read_vault_members(self, group: RaftGroup) -> RaftMembers:
        """Read Vault's voters. If its pods cannot be listed, assume that every running machine's voter serves."""
        spec_members = RaftMembers.from_spec(group)
        pod_records = self._list_vault_pods()
        if pod_records is None:
            return replace(spec_members, unread=self.read_down_machines() & spec_members.voters)
        machine_by_pod = {
            pod.name: pod.node for pod in pod_records if pod.name.startswith(f"{STATEFUL_SET}-")
        }
        reachable_pods = sorted(
            pod
            for pod, machine in machine_by_pod.items()
            if machine in set(group.voters) - self.read_down_machines()
        )
        autopilot = self._read_autopilot(reachable_pods)
        healthy_pods = {server.node for server in autopilot.servers if server.healthy} if autopilot else set()
        responses = _query_concurrently(
            lambda pod: _query_with_retries(lambda name: self._is_unsealed(name, name in healthy_pods), pod),
            reachable_pods,
        )
        serving_machines = {
            machine_by_pod[pod] for pod, serves in zip(reachable_pods, responses, strict=True) if serves
        }
        idle_voters = frozenset(group.voters) - self.read_down_machines() - serving_machines
        # A pod that does not respond is unread only if it is Ready. Otherwise it is known not to serve.
        ready_pods = {pod.name for pod in pod_records if pod.condition("Ready").get("status") == "True"}
        unread_pods = {pod for pod, serves in zip(reachable_pods, responses, strict=True) if serves is None}
        unread = self.read_down_machines() | {machine_by_pod[pod] for pod in unread_pods & ready_pods}
        if autopilot is None or not autopilot.voters:
            return RaftMembers(spec_members.voters, idle_voters, unread=unread & spec_members.voters)
        voters = frozenset(machine_by_pod.get(pod, pod) for pod in autopilot.voters)
        known = voters & spec_members.voters
        return RaftMembers(
            known, idle=idle_voters & voters, unknown_voters=voters - known, unread=unread & known
        )

    def _list_vault_pods(self) -> list[Record] | None:
        """List Vault's pods, with retries so that one lost response cannot hide a sealed pod."""
        denied = "the quorum guard was denied access to Vault"
        try:
            api = self._connections.kubernetes
        except SecretStoreError:
            return None
        except KubernetesError as error:  # the kubeconfig cannot be used
            raise StepFailed(f"{denied}: {error}", "needs-you") from None
        deadline = time.monotonic() + PROBE_TIMEOUT_S
        for _ in range(MAX_ATTEMPTS):
            # Without etcd, a list hangs until it times out on every API server; /readyz fails at once.
            if self._has_etcd_lost_quorum() and not api.ready():
                break
            snapshot = list_kind(api, "Pod", NAMESPACE)
            if snapshot.covers("Pod", NAMESPACE):
                return snapshot.get_records("Pod")
            if any(read.outcome is Outcome.DENIED for read in snapshot.reads):
                raise StepFailed(f"{denied}: {snapshot.why_unread('Pod', NAMESPACE)}", "needs-you")
            if time.monotonic() > deadline:
                break
        return None

    def _has_etcd_lost_quorum(self) -> bool:
        """Return whether etcd had no quorum when it was last checked. Makes no call."""
        cached = {name: value for name, (_, value) in self._cache.copy().items()}
        etcd = (
            cached.get(group.name) for group in list_guarded_groups(self._topology) if group.engine == "etcd"
        )
        return any(
            members and len(members.voters - members.idle - cached[_DOWN_MACHINES_KEY]) < members.quorum
            for members in etcd
        )

    def _is_unsealed(self, pod: str, healthy: bool) -> bool | None:
        """Return whether a pod is unsealed, or None if it does not respond.

        If it returns an internal error, as an OpenBao standby does during seal migration, use `healthy`: the
        leader's view of it.
        """
        try:
            with self._connections.vault(pod) as client:
                health = client.health()
        except VaultError as error:
            return healthy if error.kind == "failed" else None
        except KubernetesError:
            return None
        return health.initialized and not health.sealed

    def _read_autopilot(self, pods: Iterable[str]) -> Autopilot | None:
        """Return the autopilot state, or None if no pod can be queried with a token."""
        clients = self._connections.target.clients
        has_bound_client = clients is not None and clients.vault is not None
        if not has_bound_client and keys.INIT_REPLY not in self._connections.secret_store:
            return None
        try:
            token = keys.get_token(self._connections.target, self._connections.secret_store)
        except keys.TokenRejected:
            return None
        for pod in pods:
            try:
                with self._connections.vault(pod, token) as client:
                    if has_bound_client or client.health().active:  # a standby forwards the request
                        return client.autopilot()
            except VaultError, KubernetesError:
                continue
        return None


@dataclass(frozen=True)
class _EtcdReport:
    """The etcd health, members and alarms that one control-plane node reports."""

    serves: bool | None = False
    """None if the node gave no answer."""
    members: list[Any] | tuple[()] = ()
    alarms: list[Any] | tuple[()] = ()


_ALARM_NAMES = {1: "NOSPACE", 2: "CORRUPT"}
_CORRUPT_ALARM_CODE = 2


def _identify_member(member: Any, by_address: dict[str, str]) -> str:
    """Return an etcd member's machine by its peer address, else its hostname or peer URLs."""
    known = (by_address[host] for host in sorted(get_peer_hosts(member)) if host in by_address)
    return next(known, "") or str(member.hostname or " ".join(member.peer_urls))


def _query_with_retries[T](query: Callable[[str], T | None], name: str) -> T | None:
    """Return the first response, retrying so that a lost request does not mark a member as idle."""
    for _ in range(MAX_ATTEMPTS):
        response = query(name)
        if response is not None:
            return response
    return None


def _query_concurrently[T](query: Callable[[str], T], names: list[str]) -> list[T]:
    with ThreadPoolExecutor(len(names) or 1) as pool:
        return list(pool.map(query, names))


def get_guard_permissions(plan: Plan, topology: Topology) -> set[Permission]:
    """Return the permissions that the guard needs to inspect Vault, if the plan affects a Vault voter."""
    find_groups = VoterPlacement(topology).find_affected_groups
    voter_counts = [
        len(group.voters) for step in plan for group in find_groups(step) if group.engine != "etcd"
    ]
    if not voter_counts:
        return set()
    return (
        allow_kubernetes("list", "pods", NAMESPACE)
        | allow_port_forward(list_pod_names(max(voter_counts)))
        | READ_AUTOPILOT_PERMISSIONS
    )


def create_guard(topology: Topology, connections: Connections) -> Guard:
    """Return a guard that queries the live systems whenever a step affects a voter."""
    observer = MembershipObserver(topology, connections)
    return Guard(topology, observer.read_down_machines, observer.read_members)


@contextmanager
def open_live_guard(topology: Topology, target: Target) -> Iterator[Guard]:
    """Yield a live guard with its own connections."""
    with open_context(target, topology.name) as context:
        yield create_guard(topology, context.connections)


def evaluate_plan(plan: Plan, topology: Topology, target: Target) -> dict[str, GuardVerdict]:
    """Return the guard's verdict on each step, given the current outages."""
    with open_live_guard(topology, target) as guard:
        return {verdict.step: verdict for verdict in guard.verdicts(plan)}
