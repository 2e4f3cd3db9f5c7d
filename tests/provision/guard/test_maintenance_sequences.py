"""Check the guard on random sequences of real maintenance plans, with random failures and recoveries.

Each operation's impact is listed here independently of its step's effects, so undeclared effects are caught.
The oracle is the same as in `test_brute_force`.
"""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from random import Random

import pytest

from fakes.talos_site import shared_bundle
from meshlab.live.secret import Secret
from meshlab.live.target import Target
from meshlab.live.vault import Seal
from meshlab.model import RaftGroup, Topology
from meshlab.provision.guard.guard import Guard
from meshlab.provision.guard.membership import RaftMembers
from meshlab.provision.maintenance import defragment
from meshlab.provision.maintenance.clocks import plan_clock_sync
from meshlab.provision.maintenance.disk_space import plan_ephemeral_wipe
from meshlab.provision.maintenance.etcd_members import plan_member_repair
from meshlab.provision.maintenance.reboot import plan_reboot
from meshlab.provision.maintenance.retire import plan_retirement
from meshlab.provision.maintenance.rotation import ca
from meshlab.provision.maintenance.rotation.seal import PodSealState, add_migration_steps
from meshlab.provision.maintenance.rotation.shares import plan_rekey
from meshlab.provision.maintenance.snapshots import plan_snapshot
from meshlab.provision.maintenance.upgrade import plan_upgrade
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.planner import build_plan
from meshlab.provision.state.connections import TALOS_SECRETS
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.talos.calls import EtcdMembership
from meshlab.provision.systems.talos.maintenance.etcd_space import EtcdDatabaseUsage
from meshlab.provision.systems.talos.maintenance.node_health import NodeHealthReport
from meshlab.provision.systems.vault.keys import INIT_REPLY
from support.provision.guard_oracle import STALE_VOTER, is_allowed

SEQUENCES = 5_000 if os.environ.get("MESHLAB_CRASHES") == "all" else 200
"""Per cluster size. `make crash-matrix` runs 10,000 in total."""
BOTH = ("etcd", "vault")
ETCD = ("etcd",)
VAULT = ("vault",)
DISRUPTED_GROUPS = {
    "talos.reboot": BOTH,
    "talos.upgrade": BOTH,
    "talos.rejoin": BOTH,
    "talos.empty": BOTH,
    "kubernetes.drain": BOTH,  # a drain starts the machine's downtime
    "talos.defragment": ETCD,
    "vault.restart": VAULT,
    "vault.start-anew": VAULT,
}
"""The Raft groups that temporarily lose a member to each operation."""
WIPES = ("talos.config", "aws.instance")
"""Operations that erase the machine's data when their intent is ``remove``."""
States = dict[str, dict[str, str]]


def grow_control_plane(cluster: Topology, masters: int) -> Topology:
    """Add control-plane nodes and etcd voters. Vault stays on the first three."""
    first = cluster.machine("master-1")
    etcd = cluster["etcd"]
    for number in range(4, masters + 1):
        cluster = cluster.with_component(
            replace(first, name=f"master-{number}", address=f"10.20.1.{number}0")
        )
    names = tuple(machine.name for machine in cluster.control_plane)
    firewall = replace(cluster["control-plane-firewall"], machines=names)
    return cluster.with_component(replace(etcd, voters=names)).with_component(firewall)


def build_maintenance_plans(cluster: Topology, target: Target, patched: pytest.MonkeyPatch) -> Iterator[Plan]:
    names = [machine.name for machine in cluster.control_plane]
    addresses = tuple(machine.address for machine in cluster.control_plane)
    with open_context(target, cluster.name) as context:
        keys = Secret('{"keys": ["a"], "keys_base64": ["a"], "root_token": "a"}', name="keys")
        context.secret_store.update({TALOS_SECRETS: shared_bundle().to_yaml(), INIT_REPLY: keys})
    patched.setattr(
        defragment,
        "_read_usages",
        lambda *_: dict.fromkeys(names, EtcdDatabaseUsage(100, 10, nospace_alarm=True)),
    )
    patched.setattr(ca, "_require_known_cas", lambda *_: None)
    patched.setattr(ObservedState, "read_vault_pod", lambda _, pod: (get_pod_machine(pod), ""))
    patched.setattr(ObservedState, "unreachable_machines", frozenset())
    patched.setattr(ObservedState, "etcd", EtcdMembership(addresses[0], addresses, addresses, ()))
    yield from (plan_reboot(cluster, target, [name]) for name in names)
    yield plan_reboot(cluster, target, [*reversed(names), "worker-1"])
    yield from (
        plan_upgrade(cluster, target, software, compare_live=False) for software in ("talos", "kubernetes")
    )
    yield from (ca.plan_rotation(cluster, target, system) for system in ("talos", "kubernetes"))
    yield from (plan_snapshot(cluster, target, system) for system in ("etcd", "vault"))
    yield from (plan_retirement(cluster, target, [name]) for name in names[3:])
    yield defragment.plan_defragmentation(cluster, target)
    patched.setattr(ObservedState, "node_health", dict.fromkeys(names, NodeHealthReport({"/var": 0.9}, 60.0)))
    yield from (plan_clock_sync(cluster, target), plan_ephemeral_wipe(cluster, target, names[1]))
    yield plan_ephemeral_wipe(cluster, target, names[1], drain=False)
    yield plan_reboot(cluster, target, names, drain=False)
    yield plan_rekey(cluster, target, "3/5")
    vault = replace(cluster["vault-server"], seal="awskms", image="hashicorp/vault:2.0.4")
    pods = [
        PodSealState(f"vault-{n}", names[n], vault.image, Seal("shamir", False, False), is_leader=n == 0)
        for n in range(3)
    ]
    yield build_plan(
        cluster.with_component(vault),
        target,
        "Reseal",
        lambda builder, _: add_migration_steps(builder, vault, pods, in_progress=False),
    )
    patched.setattr(ObservedState, "etcd", EtcdMembership(addresses[0], addresses, addresses[:-1], ()))
    # A drain is refused before the wipe that follows it, so only undrained plans test the wipe often.
    yield from (plan_member_repair(cluster, target, drain=drain) for drain in (True, False))


def get_pod_machine(pod: str) -> str:
    return f"master-{int(pod[-1]) + 1}"


def get_expected_impact(step: Step, cluster: Topology) -> tuple[str, tuple[str, ...], bool]:
    """Return the machine that a step affects, the groups that lose it, and whether it is wiped."""
    wipes = step.intent == "remove" and step.operation in WIPES
    groups = BOTH if wipes else DISRUPTED_GROUPS.get(step.operation, ())
    settings = step.settings
    if not groups:
        return "", (), False
    if step.system == "vault":
        return get_pod_machine(settings.get("pod") or settings["pods"][0]), groups, wipes
    by_address = (machine.name for machine in cluster.machines if machine.address == settings.get("address"))
    return str(settings.get("node") or settings.get("part") or next(by_address)), groups, wipes


def apply_random_event(states: States, rng: Random) -> None:
    """Occasionally power off a machine, make a member idle or non-voting, or restore a machine."""
    if rng.random() > 0.08:
        return
    name = rng.choice(sorted(states["etcd"]))
    new_state = rng.choice(("dark", "idle", "no-voter", *["serves"] * 5))
    for group in BOTH if new_state in ("dark", "serves") else [rng.choice(BOTH)]:
        current = states[group].get(name)
        if current and (
            new_state == "serves" or (current != "dark" and (new_state, current) != ("dark", "no-voter"))
        ):
            states[group][name] = new_state


def list_voters(members: dict[str, str], has_unknown_voter: bool) -> frozenset[str]:
    return frozenset(name for name, state in members.items() if state != "no-voter") | (
        {STALE_VOTER} if has_unknown_voter else set()
    )


def build_guard(cluster: Topology, states: States, has_unknown_voter: bool) -> Guard:
    def members(group: RaftGroup) -> RaftMembers:
        member_states = states[group.name]
        idle = frozenset(name for name, state in member_states.items() if state == "idle")
        return RaftMembers(
            list_voters(member_states, False), idle, frozenset({STALE_VOTER} if has_unknown_voter else ())
        )

    return Guard(
        cluster,
        lambda: {
            n for member_states in states.values() for n, state in member_states.items() if state == "dark"
        },
        members,
    )


@pytest.mark.parametrize("masters", [3, 5])
def test_guard_matches_oracle_on_maintenance_sequences(
    masters: int, cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = grow_control_plane(cluster, masters)
    plans = list(build_maintenance_plans(cluster, target, monkeypatch))
    rng = Random(masters)
    seen = Counter[tuple[str, bool]]()
    for _ in range(SEQUENCES):
        states = {group.name: dict.fromkeys(group.voters, "serves") for group in cluster.raft_groups}
        has_unknown_voter = rng.random() < 0.1
        guard = build_guard(cluster, states, has_unknown_voter)
        for plan in rng.choices(plans, k=rng.randint(2, 5)):
            for step in plan:
                name, groups, wipes = get_expected_impact(step, cluster)
                for _ in range(5 if groups else 1):  # concentrate events just before disruptive steps
                    apply_random_event(states, rng)
                is_safe = all(
                    is_allowed(
                        states[group], list_voters(states[group], has_unknown_voter), frozenset({name}), wipes
                    )
                    for group in groups
                    if name in states[group]
                )
                assert (guard.check_step(step) is None) == is_safe, (
                    plan.name,
                    step.id,
                    states,
                    has_unknown_voter,
                )
                seen[step.operation, is_safe] += 1
                if not is_safe:
                    break
    assert {(operation, is_safe) for operation in DISRUPTED_GROUPS for is_safe in (True, False)} <= set(
        seen
    ), seen
    print(
        f"{seen.total()} steps, {sum(count for (_, is_safe), count in seen.items() if not is_safe)} refused"
    )
