"""Lost requests must not make the guard refuse a healthy cluster or overlook a sealed pod."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from meshlab.live.errors import NoRouteError
from meshlab.live.kubernetes import KubernetesError
from meshlab.live.talos.errors import TalosError
from meshlab.model import Topology
from meshlab.provision.guard.live_membership import MembershipObserver, create_guard
from meshlab.provision.guard.membership import RaftMembers
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.state.connections import Connections
from support.provision.guard_plans import make_reboot_step


@pytest.mark.parametrize(
    ("code", "lost", "down"),
    [
        ("UNAVAILABLE", 4, False),
        ("UNAVAILABLE", 5, True),
        ("DEADLINE_EXCEEDED", 1, False),
        ("DEADLINE_EXCEEDED", 2, True),
    ],
)
def test_machine_is_down_after_five_errors_or_two_timeouts(
    cluster: Topology, code: str, lost: int, down: bool
) -> None:
    failures = iter(range(lost))

    @contextmanager
    def talos(address: str, **_: object) -> Iterator[object]:
        if address == cluster.machine("master-1").address and next(failures, None) is not None:
            raise TalosError(code, "lost", "Version")
        yield SimpleNamespace(version=str)

    connections: Any = SimpleNamespace(talosconfig=object(), talos=talos)
    assert Connections.find_unreachable_machines(connections, cluster) == down * ["master-1"]


def test_sealed_pod_is_found_after_failed_pod_list(cluster: Topology) -> None:
    failures = iter(range(2))

    def list_pods(*_: object) -> list[dict[str, Any]]:
        if next(failures, None) is not None:
            raise KubernetesError("try again later", 429, "TooManyRequests")
        pods = [
            {"metadata": {"name": f"vault-{n}"}, "spec": {"nodeName": f"master-{n + 1}"}} for n in range(3)
        ]
        return [{"items": pods}]

    @contextmanager
    def vault(pod: str) -> Iterator[object]:
        yield SimpleNamespace(health=lambda: SimpleNamespace(initialized=True, sealed=pod == "vault-1"))

    connections: Any = SimpleNamespace(
        find_unreachable_machines=lambda _: (),
        kubernetes=SimpleNamespace(pages=list_pods),
        vault=vault,
        secret_store=(),
    )
    connections.target = SimpleNamespace(clients=None)
    (group,) = [candidate for candidate in cluster.raft_groups if candidate.name == "vault"]
    assert MembershipObserver(cluster, connections).read_members(group).idle == {"master-2"}


@pytest.mark.parametrize(
    ("down", "idle", "ready", "lists"),
    [
        (["master-1"], [], False, 1),
        (["master-1", "master-2"], [], False, 0),
        (["master-1"], ["master-2"], False, 0),
        (["master-1", "master-2"], [], True, 1),
    ],
)
def test_pod_list_needs_etcd_quorum_or_ready_api(cluster, monkeypatch, down, idle, ready, lists):
    calls = []
    connections = SimpleNamespace(
        find_unreachable_machines=lambda _: down,
        kubernetes=SimpleNamespace(ready=lambda: ready, pages=lambda *call: calls.append(call) or []),
        target=SimpleNamespace(clients=None),
        secret_store=(),
    )
    observed = MembershipObserver(cluster, connections)
    monkeypatch.setattr(
        observed, "_read_etcd_members", lambda group: RaftMembers(frozenset(group.voters), frozenset(idle))
    )
    groups = {group.name: group for group in cluster.raft_groups}
    observed.read_down_machines()
    observed.read_members(groups["etcd"])
    observed.read_members(groups["vault"])
    assert len(calls) == lists


def connect_to_etcd(cluster: Topology, **conditions: str) -> Any:
    """Return connections to nodes that are ``silent``, ``slow`` (etcd times out), ``unhealthy`` or else well."""
    nodes = {node.address: node.name for node in cluster.control_plane}
    members = [
        SimpleNamespace(id=name, is_learner=False, peer_urls=[f"https://{address}:2380"])
        for address, name in nodes.items()
    ]

    @contextmanager
    def talos(address: str, **_: object) -> Iterator[object]:
        condition = conditions.get(nodes[address].replace("-", "_"))

        def list_members(**_: object) -> list[Any]:
            if condition:
                raise TalosError("DEADLINE_EXCEEDED", "timed out", "EtcdMemberList")
            return members

        service = SimpleNamespace(state="Running", health=SimpleNamespace(healthy=condition != "unhealthy"))
        yield SimpleNamespace(
            service_list=lambda: {"etcd": service}, etcd_member_list=list_members, etcd_alarms=list
        )

    silent = [name.replace("_", "-") for name, condition in conditions.items() if condition == "silent"]
    return SimpleNamespace(talos=talos, find_unreachable_machines=lambda _: silent)


@pytest.mark.parametrize(
    ("conditions", "expected"),
    [
        ({"master_3": "slow"}, None),
        ({"master_1": "silent", "master_2": "silent"}, "unknown"),
        ({"master_1": "slow", "master_2": "slow"}, "unknown"),
        ({"master_1": "slow", "master_2": "slow", "master_3": "slow"}, "unknown"),
        ({"master_1": "silent", "master_3": "slow"}, "unknown"),
        ({"master_1": "unhealthy", "master_2": "unhealthy"}, "lost quorum"),
        ({"master_1": "silent", "master_2": "unhealthy", "master_3": "unhealthy"}, None),
    ],
)
def test_only_answers_show_that_quorum_is_lost(cluster, conditions, expected):
    step = replace(make_reboot_step(Path(), "master-3"), only="etcd")

    refusal = create_guard(cluster, connect_to_etcd(cluster, **conditions)).check_step(step)

    found = [word for word in ("unknown", "lost quorum") if refusal and word in refusal.reason]
    assert (found, refusal is None) == ([expected] if expected else [], expected is None)


@pytest.mark.parametrize(("condition", "expected"), [("slow", "unknown"), ("unhealthy", "no quorum")])
def test_a_plan_tells_silence_from_quorum_loss(cluster, condition, expected):
    connections = connect_to_etcd(cluster, master_1=condition, master_2=condition, master_3=condition)

    with pytest.raises(CannotPlan, match=expected):
        ObservedState(cluster, SimpleNamespace(connections=connections)).require_etcd("take a snapshot")


def test_without_a_route_no_machine_counts_as_up(cluster):
    def find_unreachable_machines(_):
        raise NoRouteError("the jump host is down")

    observer = MembershipObserver(
        cluster, SimpleNamespace(find_unreachable_machines=find_unreachable_machines)
    )
    with pytest.raises(StepFailed) as failure:
        observer.read_down_machines()
    assert failure.value.reaction == "retry"


@pytest.mark.parametrize("denied", ["kubeconfig", "list"])
def test_vault_does_not_count_as_healthy_if_access_is_denied(cluster, denied):
    def refuse(*_):
        raise KubernetesError("forbidden", 403)

    class DeniedConnections:
        kubernetes = property(refuse) if denied == "kubeconfig" else SimpleNamespace(pages=refuse)

        def find_unreachable_machines(self, topology):
            return ()

    with pytest.raises(StepFailed) as failure:
        MembershipObserver(cluster, DeniedConnections()).read_members(cluster.raft_group("vault"))
    assert failure.value.reaction == "needs-you"
