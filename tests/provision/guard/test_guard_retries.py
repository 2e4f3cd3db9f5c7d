"""Lost requests must not make the guard refuse a healthy cluster or overlook a sealed pod."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from types import SimpleNamespace
from typing import Any

import pytest

from meshlab.live.kubernetes import KubernetesError
from meshlab.live.talos.errors import TalosError
from meshlab.model import Topology
from meshlab.provision.guard.live_membership import MembershipObserver
from meshlab.provision.guard.membership import RaftMembers
from meshlab.provision.state.connections import Connections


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
