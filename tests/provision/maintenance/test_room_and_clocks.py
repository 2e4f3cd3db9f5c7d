"""EPHEMERAL wipes and clock fixes are planned only if they help and lose no data."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from meshlab.commands.bringup.asked import Asked
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.observed_state import Situation
from meshlab.provision.plan.draft import CannotPlan
from meshlab.provision.state.connections import Connections
from meshlab.provision.systems.talos.calls import Roll
from meshlab.provision.systems.talos.maintenance.node_health import Troubles

MASTERS = ("10.20.1.11", "10.20.2.11", "10.20.3.11")
FULL = Troubles({"/var": 0.95, "/var/mnt/vault": 0.1}, 0.0)
ROOM = Asked(make_room="master-1")
CLOCKS = Asked(mend_clocks=True)


def volume(path: str, node: str = "") -> dict[str, Any]:
    selector = {"matchExpressions": [{"key": "kubernetes.io/hostname", "values": [node]}]}
    pinned = {"nodeAffinity": {"required": {"nodeSelectorTerms": [selector]}}} if node else {}
    return {"metadata": {"name": "data"}, "spec": {"local" if node else "hostPath": {"path": path}, **pinned}}


def given(
    patched: pytest.MonkeyPatch, first: Troubles | None, volumes: Any = (), voters: tuple[str, ...] = MASTERS
) -> None:
    patched.setattr(Situation, "troubles", {"master-1": first} if first else {})
    patched.setattr(Situation, "silent", frozenset())
    patched.setattr(Situation, "etcd", Roll(MASTERS[1], voters, voters, ()))
    patched.setattr(
        Connections, "kubernetes", SimpleNamespace(list=lambda *_: list(volumes), ready=lambda: False)
    )


def test_a_master_is_emptied_after_a_copy_and_taken_out_by_the_others(
    cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    given(monkeypatch, FULL, [volume("/var/mnt/vault", "master-1"), volume("/var/local/db", "master-2")])
    plan = ROOM.plan(cluster, target)
    save, _, wipe = plan.steps[:3]
    assert save.settings["address"] == MASTERS[1] and save.id in plan.ancestors(wipe.id)
    assert list(wipe.settings["control_plane"]) == list(MASTERS[1:])
    assert "vault/voters-after-master-1" in plan.descendants(wipe.id) and Asked.of(plan, cluster) == ROOM


def test_a_clock_is_seen_to_be_right_before_anything_goes_on(
    cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    given(monkeypatch, Troubles({}, -573.0))
    plan = CLOCKS.plan(cluster, target)
    assert [step.operation for step in plan][1:4] == ["talos.reboot", "talos.clock", "talos.etcd-voters"]
    assert Asked.of(plan, cluster) == CLOCKS


@pytest.mark.parametrize(
    ("plan_request", "state", "message"),
    [
        (ROOM, (None,), "master-1 is unreachable"),
        (ROOM, (Troubles({"/var": 0.4}, 0.0),), "no wipe .* master-1 .* 40%"),
        (ROOM, (Troubles({"/var": 0.4, "/var/mnt/vault": 1.0}, 0.0),), "/var/mnt/vault is full"),
        (ROOM, (FULL, [volume("/var/mnt/vault-2", "master-1")]), "PersistentVolumes data"),
        (ROOM, (FULL, [volume("/var/anywhere")]), "PersistentVolumes data"),
        (ROOM, (FULL, (), MASTERS[:2]), "fewer than two other voters"),
        (
            Asked(mend_members=True),
            (FULL, [volume("/var/db", "master-1")], MASTERS[1:]),
            "PersistentVolumes data",
        ),
        (CLOCKS, (Troubles({}, None),), "NTP is unreachable.* UDP 123"),
        (CLOCKS, (Troubles({}, 0.2),), "nothing to fix.* unreachable: master-2, "),
    ],
)
def test_where_it_would_not_help_or_would_lose_something_the_plan_says_why(
    plan_request: Asked,
    state: Any,
    message: str,
    cluster: Topology,
    target: Target,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    given(monkeypatch, *state)
    with pytest.raises(CannotPlan, match=message):
        plan_request.plan(cluster, target)


def test_through_omni_a_machine_is_retired_instead(
    cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    given(monkeypatch, FULL)
    with pytest.raises(CannotPlan, match="--retire master-1"):
        ROOM.plan(cluster, replace(target, mode="omni"))
