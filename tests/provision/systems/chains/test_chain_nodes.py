"""Chain nodes: their secrets, the wait for RPC during bring-up, and their sync status."""

from __future__ import annotations

import json
import time
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from meshlab.live.kubernetes import KubernetesError
from meshlab.live.target import Target
from meshlab.model import State, Topology, Workload
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.manifests.chains import CHAINS
from meshlab.provision.plan.draft import CannotPlan
from meshlab.provision.run.histories import planned
from meshlab.provision.systems.chains.claims import chain_nodes
from meshlab.provision.systems.chains.following import BETWEEN_LOOKS_S, Following, following
from meshlab.provision.systems.interface import Subject
from meshlab.provision.systems.kubernetes.secrets import SolanaIdentity
from meshlab.provision.systems.operations import operation_for
from meshlab.provision.systems.outcome import Absent, Found
from support.clock import HandClock
from support.message_values import absent, values
from support.provision.operation_context import context

DAY = 86400.0


class Api:
    """A Kubernetes API with one Tron node, whose lag shrinks by `gains` seconds with each query."""

    def __init__(self, *, started: bool = True, behind: float = 0.0, gains: float = 0.0) -> None:
        self.started = started
        self.behind = behind
        self.gains = gains
        self.powered = True
        self.metadata = {"name": "tron-0"}
        self.waiting = {"reason": "CrashLoopBackOff", "message": "back-off 10s restarting failed container"}

    def list(self, version: str, kind: str, namespace: str = "") -> list[dict[str, Any]]:
        state = {"running": {}} if self.started else {"waiting": self.waiting}
        status = {"name": "tron", "started": self.started, "state": state}
        pod = {
            "metadata": self.metadata,
            "spec": {"nodeName": "worker-3", "containers": [{"name": "tron"}]},
            "status": {"phase": "Running", "containerStatuses": [status]},
        }
        ready = {"type": "Ready", "status": str(self.powered)}
        node = {"metadata": {"name": "worker-3"}, "status": {"conditions": [ready]}}
        return {"Pod": [pod], "Node": [node]}.get(kind, [])

    def request(self, method: str, path: str, **more: Any) -> dict[str, Any]:
        assert (method, path.rpartition("proxy")[2]) == ("GET", "/wallet/getnowblock")
        moment = time.time() - self.behind
        self.behind -= self.gains
        return {"block_header": {"raw_data": {"timestamp": moment * 1000}}}


def with_api(target: Target, api: Api) -> Any:
    return context(target).within(connections=SimpleNamespace(kubernetes=api))


def test_the_identity_of_a_solana_node_is_a_key_pair_made_once(cluster: Topology, target: Target) -> None:
    plan = plan_bringup(cluster, target, looked=False)
    operation = operation_for(plan["kubernetes/solana-identity"])
    assert isinstance(operation, SolanaIdentity)
    ctx = context(target)
    content = operation.content(ctx)
    pair = bytes(json.loads(content["identity.json"]))
    key = Ed25519PrivateKey.from_private_bytes(pair[:32])
    assert key.public_key().public_bytes_raw() == pair[32:]
    assert operation.content(ctx) == content


def test_a_node_that_is_ending_does_not_stand_for_the_one_that_follows_it(
    cluster: Topology, target: Target
) -> None:
    api = Api()
    api.metadata["deletionTimestamp"] = "2026-05-02T03:00:00Z"
    serves = operation_for(plan_bringup(cluster, target, looked=False)["chains/tron"])
    assert serves.probe(with_api(target, api)) == Absent("tron-0 is terminating")


def test_bring_up_goes_on_when_a_node_serves_however_far_behind_it_is(
    cluster: Topology, target: Target
) -> None:
    step = plan_bringup(cluster, target, looked=False)["chains/tron"]
    check = operation_for(step).look  # type: ignore[attr-defined]
    assert isinstance(check(with_api(target, Api(behind=900 * DAY))), Found)
    outcome = check(with_api(target, Api(started=False)))
    assert isinstance(outcome, Absent)
    assert outcome.reason == "tron-0 is not serving yet; tron: back-off 10s restarting failed container"


def test_a_node_on_a_machine_that_is_gone_does_not_serve_although_its_pod_says_so(
    cluster: Topology, target: Target
) -> None:
    api = Api()
    api.powered = False
    check = operation_for(plan_bringup(cluster, target, looked=False)["chains/tron"]).look  # type: ignore[attr-defined]
    assert absent(check(with_api(target, api))) == ["tron-0", "worker-3"]


def test_a_first_sync_is_told_and_fails_no_claim(cluster: Topology, target: Target) -> None:
    parts = {"chains": [{"role": "tron", "pod": "tron-0", "machine": "worker-3"}]}
    served, _ = chain_nodes(with_api(target, Api(behind=900 * DAY)), Subject([], parts))
    assert served.holds
    assert "900 d behind" in served.measured


def test_what_is_left_of_a_sync_follows_from_its_pace_between_two_looks() -> None:
    clock = HandClock()
    api: Any = Api(behind=10 * DAY, gains=DAY)
    status = following(api, {"tron-0": "tron"}, sleep=clock.sleep, clock=clock.now)["tron-0"]
    assert status.behind == pytest.approx(9 * DAY, abs=60)
    # It gains one day per sample interval and is nine days behind.
    assert status.left == pytest.approx(9 * BETWEEN_LOOKS_S, rel=0.01)
    assert values(status.told()) == ["9", "45"]


def test_a_node_that_falls_back_has_no_estimate() -> None:
    api: Any = Api(behind=10 * DAY, gains=-DAY)
    status = following(api, {"tron-0": "tron"}, sleep=lambda _: None)["tron-0"]
    assert status.left is None
    assert values(status.told()) == ["11"]


def test_a_node_in_step_is_asked_once_and_a_silent_one_says_nothing() -> None:
    def fail_on_sleep(_: float) -> None:
        raise AssertionError("a second sample is not needed")

    api: Any = Api(behind=3)
    assert following(api, {"tron-0": "tron"}, sleep=fail_on_sleep)["tron-0"].in_step

    def refuse(*_: object, **__: object) -> None:
        raise KubernetesError("error trying to reach service", 503)

    api.request = refuse
    assert following(api, {"tron-0": "tron"}, sleep=fail_on_sleep)["tron-0"] == Following(None)


def test_on_real_systems_a_bring_up_ends_with_chains_that_sync(cluster: Topology, tmp_path: Path) -> None:
    plan = plan_bringup(cluster, Target("live", tmp_path), looked=False)
    history = planned(plan, cluster)
    assert {history.of(name)[-1].state for name in CHAINS} == {State.SYNCING}
    timeout_s = Target("live", tmp_path).patience.chains_ready
    assert all(plan[f"chains/{name}"].duration.quantile(0.99) < timeout_s for name in CHAINS)


def test_a_client_that_is_not_known_here_is_refused_before_anything_is_made(
    cluster: Topology, target: Target
) -> None:
    node = next(workload for workload in cluster.workloads if workload.role == "ethereum")
    assert isinstance(node, Workload)
    other = cluster.with_component(replace(node, image="hyperledger/besu:25.11.0"))
    with pytest.raises(CannotPlan, match=r"unsupported .*besu.* client-go or geth"):
        plan_bringup(other, target, looked=False)
