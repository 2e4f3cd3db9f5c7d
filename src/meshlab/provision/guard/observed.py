"""What is down and who votes now, asked of the live systems: the Talos API, etcd's own list, Vault's autopilot."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, TypeVar

from meshlab.live.errors import NoWay
from meshlab.live.target import Target
from meshlab.model import RaftGroup, Topology
from meshlab.model.snapshot import Outcome, Record
from meshlab.provision.guard.guard import Guard
from meshlab.provision.guard.membership import Members, Membership, raft_groups
from meshlab.provision.guard.rule import Verdict
from meshlab.provision.plan.plan import Plan
from meshlab.provision.state.connections import Connections
from meshlab.provision.systems.outcome import StepFailed
from meshlab.provision.systems.permissions import Right, on_kubernetes
from meshlab.provision.systems.session import opened
from meshlab.provision.systems.talos.calls import peer_hosts

if TYPE_CHECKING:
    from meshlab.live.vault import Autopilot

FRESH_S = 1.0
"""How long one look serves; steps that are judged at the same moment share it."""
LOOK_S = 3.0
TRIES = 4
"""How often a member that is up is asked; after that it counts as one without a part."""

T = TypeVar("T")


class Observed:
    """The members that are out of action now; each answer is at most a second old."""

    def __init__(self, topology: Topology, connections: Connections) -> None:
        self._topology = topology
        self._connections = connections
        self._seen: dict[str, tuple[float, Any]] = {}

    def down(self) -> frozenset[str]:
        """Gives the machines that do not answer on the Talos API with the cluster's credentials.

        Raises
        ------
        StepFailed
            What leads to them is away, so nobody can tell; it is worth asking again.
        """
        try:
            return self._fresh("machines", lambda: frozenset(self._connections.machines_down(self._topology)))
        except NoWay as error:
            raise StepFailed(
                f"the quorum guard cannot tell which machines are up: {error}", "retry", silent=True
            ) from None

    def members(self, group: RaftGroup) -> Members:
        """Gives who is in a raft group, as it says itself; as the spec has it where nobody can be asked."""
        look = self._etcd if group.engine == "etcd" else self._vault
        return self._fresh(group.name, lambda: look(group))

    def without_part(self, group: RaftGroup) -> frozenset[str]:
        """Gives the voters of the spec whose machine is up, but which have no vote in the group, or do not use it."""
        members = self.members(group)
        return (frozenset(group.voters) - members.voters - self.down()) | members.idle

    def _fresh(self, name: str, look: Callable[[], T]) -> T:
        at, found = self._seen.get(name, (float("-inf"), None))
        if time.monotonic() - at > FRESH_S:
            found = look()
            self._seen[name] = (time.monotonic(), found)
        result: T = found
        return result

    def _etcd(self, group: RaftGroup) -> Members:
        """Puts together what the members that are up list; where lists differ, every voter on one of them counts."""
        asked = sorted(set(group.voters) - self.down())
        answers = dict(
            zip(asked, _all(lambda name: _answered(self._asked, name) or _Etcd(), asked), strict=True)
        )
        listed = {m.id: m for answer in answers.values() for m in answer.members if not m.is_learner}
        if not listed:
            return Members(frozenset(group.voters), frozenset(asked))
        by_address = {self._topology.machine(name).address: name for name in group.voters}
        named = {number: _machine(member, by_address) for number, member in listed.items()}
        alarms = {(alarm.alarm, alarm.member_id) for answer in answers.values() for alarm in answer.alarms}
        corrupt = {named.get(member, "") for kind, member in alarms if kind == _CORRUPT}
        voters = frozenset(name for name in named.values() if name in group.voters)
        idle = {name for name, answer in answers.items() if not answer.serves} | corrupt
        return Members(
            voters,
            voters & idle,
            frozenset(named.values()) - voters,
            tuple(sorted({_ALARMS.get(kind, str(kind)) for kind, _ in alarms})),
        )

    def _asked(self, name: str) -> _Etcd | None:
        """Asks one control plane; None where it gives no answer.

        One whose disk stalls may answer for itself, and gives no alarms: those are asked through raft.
        """
        from meshlab.live.talos.errors import TalosError

        address = self._topology.machine(name).address
        try:
            with self._connections.talos(address, timeout_s=LOOK_S) as client:
                service = client.service_list().get("etcd")
                if service is None or service.state != "Running":
                    return _Etcd()
                members = client.etcd_member_list(query_local=True)
                serves = bool(service.health.healthy)
                return _Etcd(serves, members, client.etcd_alarms() if serves else [])
        except TalosError:
            return None

    def _vault(self, group: RaftGroup) -> Members:
        """Where the Kubernetes API cannot be asked where the pods are, only the machines count."""
        from meshlab.provision.manifests.vault import SET

        planned = Members.as_planned(group)
        listed = self._pods()
        if listed is None:
            return planned
        pods = {pod.name: pod.node for pod in listed if pod.name.startswith(f"{SET}-")}
        up = sorted(pod for pod, machine in pods.items() if machine in set(group.voters) - self.down())
        state = self._autopilot(up)
        healthy = {server.node for server in state.servers if server.healthy} if state else set()
        answers = _all(lambda pod: _answered(lambda name: self._unsealed(name, name in healthy), pod), up)
        serving = {pods[pod] for pod, serves in zip(up, answers, strict=True) if serves}
        idle = frozenset(group.voters) - self.down() - serving
        if state is None or not state.voters:
            return Members(planned.voters, idle)
        voters = frozenset(pods.get(pod, pod) for pod in state.voters)
        return Members(voters & planned.voters, idle & voters, voters - planned.voters)

    def _pods(self) -> list[Record] | None:
        """Lists Vault's pods. One lost answer must not hide a sealed one: a server that is there is asked again."""
        from meshlab.live.kubernetes import KubernetesError
        from meshlab.live.kubernetes_snapshot import list_kind
        from meshlab.provision.manifests.vault import NAMESPACE
        from meshlab.provision.state.secret_store import StrongboxError

        denied = "the quorum guard was denied access to Vault"
        try:
            api = self._connections.kubernetes
        except StrongboxError:
            return None
        except KubernetesError as error:  # the kubeconfig cannot be used
            raise StepFailed(f"{denied}: {error}", "needs-you") from None
        until = time.monotonic() + LOOK_S
        for _ in range(TRIES):
            # Without etcd, a list hangs until it times out on every API server; /readyz fails at once.
            if self._etcd_lost() and not api.ready():
                break
            snapshot = list_kind(api, "Pod", NAMESPACE)
            if snapshot.covers("Pod", NAMESPACE):
                return snapshot.of("Pod")
            if any(read.outcome is Outcome.DENIED for read in snapshot.reads):
                raise StepFailed(f"{denied}: {snapshot.why_unread('Pod', NAMESPACE)}", "needs-you")
            if time.monotonic() > until:
                break
        return None

    def _etcd_lost(self) -> bool:
        """Return whether etcd had no quorum when it was last checked. Makes no call."""
        seen = {name: found for name, (_, found) in self._seen.copy().items()}
        etcd = (seen.get(group.name) for group in raft_groups(self._topology) if group.engine == "etcd")
        return any(one and len(one.voters - one.idle - seen["machines"]) < one.quorum for one in etcd)

    def _unsealed(self, pod: str, healthy: bool) -> bool | None:
        """Tells whether a pod is open; None where it gives no answer.

        One that answers with an error of its own, as a standby of OpenBao between two seals, is as the leader sees it.
        """
        from meshlab.live.kubernetes import KubernetesError
        from meshlab.live.vault import VaultError

        try:
            with self._connections.vault(pod) as client:
                health = client.health()
        except VaultError as error:
            return healthy if error.kind == "failed" else None
        except KubernetesError:
            return None
        return health.initialized and not health.sealed

    def _autopilot(self, pods: Iterable[str]) -> Autopilot | None:
        """Gives autopilot's view; None where no pod can be asked with a token."""
        from meshlab.live.kubernetes import KubernetesError
        from meshlab.live.vault import VaultError
        from meshlab.provision.systems.vault import keys

        clients = self._connections.target.clients
        bound = clients is not None and clients.vault is not None
        if not bound and keys.INIT_REPLY not in self._connections.strongbox:
            return None
        token = keys.token(self._connections.target, self._connections.strongbox)
        for pod in pods:
            try:
                with self._connections.vault(pod, token) as client:
                    if bound or client.health().active:  # a standby forwards the request
                        return client.autopilot()
            except (VaultError, KubernetesError):
                continue
        return None


@dataclass(frozen=True)
class _Etcd:
    """What one control plane says of its etcd."""

    serves: bool = False
    members: list[Any] | tuple[()] = ()
    alarms: list[Any] | tuple[()] = ()


_ALARMS = {1: "NOSPACE", 2: "CORRUPT"}
_CORRUPT = 2


def _machine(member: Any, by_address: dict[str, str]) -> str:
    """Gives the machine of an etcd member by the address of its peers' port, else the name it goes by."""
    known = (by_address[host] for host in sorted(peer_hosts(member)) if host in by_address)
    return next(known, "") or str(member.hostname or " ".join(member.peer_urls))


def _answered(ask: Callable[[str], T | None], name: str) -> T | None:
    """Gives an answer. A question that gets none may be lost, and a member must not be taken for idle by that."""
    return next((answer for _ in range(TRIES) if (answer := ask(name)) is not None), None)


def _all(ask: Callable[[str], T], names: list[str]) -> list[T]:
    with ThreadPoolExecutor(len(names) or 1) as pool:
        return list(pool.map(ask, names))


def rights(plan: Plan, topology: Topology) -> set[Right]:
    """Gives what the guard's look at Vault takes; nothing where no step of the plan touches a voter of it."""
    from meshlab.provision.manifests.vault import NAMESPACE, pods
    from meshlab.provision.systems.vault.operations import SEEING_VOTERS, asking

    touched = Membership(topology).touched
    voters = [len(group.voters) for step in plan for group in touched(step) if group.engine != "etcd"]
    if not voters:
        return set()
    return on_kubernetes("list", "pods", NAMESPACE) | asking(pods(max(voters))) | SEEING_VOTERS


def guard_of(topology: Topology, connections: Connections) -> Guard:
    """Gives a guard that asks the live systems what is down; it asks only for steps that touch a voter."""
    observed = Observed(topology, connections)
    return Guard(topology, observed.down, observed.members)


@contextmanager
def live_guard(topology: Topology, target: Target) -> Iterator[Guard]:
    """Gives the guard of a cluster on a target, with connections of its own."""
    with opened(target, topology.name) as context:
        yield guard_of(topology, context.connections)


def verdicts(plan: Plan, topology: Topology, target: Target) -> dict[str, Verdict]:
    """Gives the guard's verdict on each step of a plan, by what is down now."""
    with live_guard(topology, target) as guard:
        return {verdict.step: verdict for verdict in guard.verdicts(plan)}
