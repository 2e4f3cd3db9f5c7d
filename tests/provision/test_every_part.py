"""Break each resource, machine and tunnel of a healthy cluster, and check that the plan identifies it."""

from __future__ import annotations

import random
import time
from collections.abc import Callable
from dataclasses import replace
from datetime import timedelta
from itertools import combinations

import pytest

from fakes.fake_world import kubeconfig
from fakes.healthy_cluster import Broken, HealthyCluster, authority, on_aws
from meshlab.live import kubernetes_streams
from meshlab.live.kubernetes import KubernetesError
from meshlab.live.secret import Secret
from meshlab.live.talos import pki
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.compare import compare
from meshlab.provision.guard.course import founded
from meshlab.provision.guard.guard import Guard
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.state.connections import KUBECONFIG, TALOS_SECRETS, TALOSCONFIG, VAULT_AUTHORITY
from meshlab.provision.state.records import Kind
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Waiting
from meshlab.provision.systems.kubernetes.secrets import VAULT_CERTIFICATE, _SecretObject
from meshlab.provision.systems.operations import operation_for
from meshlab.provision.systems.outcome import Absent, Found, Probe
from meshlab.provision.systems.talos import configuration
from meshlab.provision.systems.vault.keys import INIT_REPLY
from support.message_values import values
from support.provision.operation_context import context, journal_of

Look = Callable[[Broken], Plan]
ONCE = ("talos/bootstrap", "vault/init")
ON_A_POD = ("unseal", "certificate")


@pytest.fixture
def look(cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch) -> Look:
    """A function that plans against a fully provisioned cluster with the given faults."""
    plan = plan_bringup(cluster, target, looked=False)
    fake_cluster = HealthyCluster(plan, cluster)
    on_aws(fake_cluster, monkeypatch)
    monkeypatch.setattr(configuration, "config_differences", lambda *_: ())

    def probe_secret(operation: _SecretObject, context: Context) -> Probe:
        return Absent() if operation.step.id in fake_cluster.broken.gone else Found()

    monkeypatch.setattr(_SecretObject, "probe", probe_secret)
    base_context = context(target)
    reply = b'{"keys_base64": ["a2V5"], "root_token": "root"}'
    for name in (TALOS_SECRETS, TALOSCONFIG, INIT_REPLY):
        base_context.strongbox.put(name, Secret(reply, name=name))
    served = pki.issue(
        pki.new_authority("ecdsa"), usage="server", common_name="vault", lifetime=timedelta(days=9)
    )
    base_context.strongbox.put(VAULT_CERTIFICATE, Secret(f"{served.certificate}\0{served.key.reveal()}"))

    def read_certificate(api: object, namespace: str, pod: str, port: int) -> str:
        if fake_cluster.away(fake_cluster.pods[pod]):
            raise KubernetesError("no answer")
        return served.certificate

    def read_latest_snapshot(api: object, namespace: str, pod: str, *_: object) -> bytes:
        read_certificate(api, namespace, pod, 0)
        return f"{time.time():.0f} vault.snap".encode()

    monkeypatch.setattr(kubernetes_streams, "certificate", read_certificate)
    monkeypatch.setattr(kubernetes_streams, "run", read_latest_snapshot)
    base_context.strongbox.put(VAULT_AUTHORITY, Secret(f"{authority().certificate}\0"))
    base_context.strongbox.put(KUBECONFIG, kubeconfig(pki.new_authority("ecdsa")))
    with journal_of(target) as journal:
        journal.begin("earlier", "hash", "bring-up", 0)
        for step in plan:
            journal.add("earlier", step.id, Kind.RESULT)

    def compare_degraded(broken: Broken) -> Plan:
        fake_cluster.broken = broken
        with journal_of(target) as journal:
            return compare(plan, base_context.within(connections=fake_cluster), journal)

    return compare_degraded


def did(plan: Plan, *actions: Action) -> set[str]:
    return {name for name, action in plan.actions.items() if action in actions}


def waits(plan: Plan) -> set[str]:
    return {step.id for step in plan if step.intent == "ensure" and isinstance(operation_for(step), Waiting)}


def things(plan: Plan) -> list[str]:
    """Return the steps that create a resource which can be deleted on its own."""
    excluded = {*ONCE, *waits(plan), "talos/kubeconfig", "vault/autopilot"}
    excluded_prefixes = ("strongbox", "vault/unseal", "vault/certificate")
    return [
        step.id
        for step in plan
        if step.intent == "ensure" and step.id not in excluded and not step.id.startswith(excluded_prefixes)
    ]


def inside(plan: Plan, part: str) -> set[str]:
    """Return the steps that losing a resource also affects, such as a machine's configuration and Vault pod."""
    on_aws = {
        "aws/vpc": {"aws/vpc-dns", "aws/gateway", "aws/routes", "aws/endpoint"},
        "aws/gateway": {"aws/routes"},
    }
    if part in on_aws or part.startswith("aws/subnet"):
        return on_aws.get(part, {"aws/routes"})
    machine = part.removeprefix("aws/").removeprefix("talos/").removesuffix("-config")
    pods = {f"master-{n + 1}": {f"vault/{action}-vault-{n}" for action in ON_A_POD} for n in range(3)}
    machine_steps = (
        {f"talos/{machine}-config", f"aws/address-{machine}"} if part == f"aws/{machine}" else set()
    )
    return machine_steps | pods.get(machine, set())


def check(cluster: Topology, plan: Plan, gone: set[str], away: set[str]) -> None:
    """Assert that missing resources are recreated, and that only they and their dependents are affected."""
    dependants = set().union(
        *(inside(plan, resource) for resource in gone), *(inside(plan, f"aws/{machine}") for machine in away)
    )
    if len({name for name in dependants if name.startswith("vault/unseal")}) > 1:  # no pod can be active
        dependants |= {step.id for step in plan if step.system == "vault"}
    touched = did(plan, Action.CREATE, Action.CHANGE, Action.UNREACHABLE) - waits(plan)
    # Enabling DNS on an existing VPC is a change, not a creation.
    assert gone <= did(plan, Action.CREATE) | (did(plan, Action.CHANGE) & {"aws/vpc-dns"})
    assert touched <= gone | dependants
    assert not {*ONCE} & did(plan, Action.CREATE, Action.WAIT, Action.CHANGE)
    assert founded(plan, cluster) == {"etcd", "vault"}


def test_a_healthy_cluster_needs_nothing(look: Look) -> None:
    assert look(Broken()).empty


def test_every_single_thing_that_is_gone(look: Look, cluster: Topology) -> None:
    resources = things(look(Broken()))
    assert len(resources) > 45
    for resource in resources:
        check(cluster, look(Broken(gone=frozenset({resource}))), {resource}, set())


def test_every_single_machine_without_power(look: Look, cluster: Topology) -> None:
    for machine in cluster.machines:
        plan = look(Broken(dark=frozenset({machine.name})))
        assert not did(plan, Action.CREATE, Action.CHANGE)
        check(cluster, plan, set(), {machine.name})


def test_every_single_tunnel_that_is_cut(look: Look, cluster: Topology) -> None:
    for pair in combinations([machine.name for machine in cluster.machines], 2):
        plan = look(Broken(cut=frozenset({pair})))
        assert did(plan, Action.WAIT) == {"talos/mesh"} and {step.id for step in plan.changes} == {
            "talos/mesh"
        }


def test_every_single_pod_that_is_sealed(look: Look) -> None:
    for number in range(3):
        plan = look(Broken(sealed=frozenset({f"vault-{number}"})))
        assert did(plan, Action.CREATE) == {f"vault/unseal-vault-{number}"}
        assert did(plan, Action.WAIT, Action.UNREACHABLE) == {"vault/voters"}


def test_snapshots_that_have_stopped_are_drift(look: Look, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        kubernetes_streams, "run", lambda *_: f"{time.time() - 86400:.0f} vault.snap".encode()
    )
    plan = look(Broken())
    assert [step.id for step in plan.changes] == ["vault/saved"]
    assert values(plan.reasons["vault/saved"])[:2] == ["vault-0", "24.0"]


def test_many_pairs_of_things(look: Look, cluster: Topology) -> None:
    pairs = list(combinations(things(look(Broken())), 2))
    for pair in random.Random(1).sample(pairs, 60):
        check(cluster, look(Broken(gone=frozenset(pair))), set(pair), set())


def test_the_guard_rules_as_in_the_healthy_cluster_minus_the_part(look: Look, cluster: Topology) -> None:
    """A terminated instance must not disable the guard and let both surviving voters reboot."""
    plan = look(Broken(gone=frozenset({"aws/master-2"})))
    changes = {f"talos/master-{n}-config": Action.CHANGE for n in (1, 3)}
    renamed = replace(plan, actions={**plan.actions, **changes})
    refused = Guard(cluster, lambda: ["master-2"]).refusals(renamed)
    assert {refusal.step for refusal in refused} == set(changes)
