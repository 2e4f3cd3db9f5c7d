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
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.outcome import Absent, Found
from meshlab.provision.systems.chains.sync_status import (
    SAMPLE_INTERVAL_S,
    ChainSyncStatus,
    measure_sync_status,
)
from meshlab.provision.systems.chains.verification import check_chain_nodes
from meshlab.provision.systems.interface import VerificationSubject
from meshlab.provision.systems.kubernetes.secrets import SolanaIdentity
from meshlab.provision.systems.operations import create_operation
from support.clock import ManualClock
from support.message_values import extract_absent_values, extract_values
from support.provision.operation_context import make_context
from support.provision.planned_timeline import build_planned_timeline

DAY = 86400.0


class FakeTronApi:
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

    def request(self, method: str, path: str, **options: Any) -> dict[str, Any]:
        if path.endswith("/wallet/getnodeinfo"):
            return {"currentConnectCount": 8}
        assert (method, path.rpartition("proxy")[2]) == ("GET", "/wallet/getnowblock")
        moment = time.time() - self.behind
        self.behind -= self.gains
        return {"block_header": {"raw_data": {"number": int(moment) // 3, "timestamp": moment * 1000}}}


def with_api(target: Target, api: FakeTronApi) -> Any:
    return make_context(target).with_changes(connections=SimpleNamespace(kubernetes=api))


def test_solana_identity_is_generated_once(cluster: Topology, target: Target) -> None:
    plan = plan_bringup(cluster, target, compare_live=False)
    operation = create_operation(plan["kubernetes/solana-identity"])
    assert isinstance(operation, SolanaIdentity)
    ctx = make_context(target)
    content = operation.ensure_content(ctx)
    pair = bytes(json.loads(content["identity.json"]))
    key = Ed25519PrivateKey.from_private_bytes(pair[:32])
    assert key.public_key().public_bytes_raw() == pair[32:]
    assert operation.ensure_content(ctx) == content


def test_terminating_pod_is_not_serving(cluster: Topology, target: Target) -> None:
    api = FakeTronApi()
    api.metadata["deletionTimestamp"] = "2026-05-02T03:00:00Z"
    serves = create_operation(plan_bringup(cluster, target, compare_live=False)["chains/tron"])
    assert serves.probe(with_api(target, api)) == Absent("tron-0 is terminating")


def test_bring_up_does_not_wait_for_sync(cluster: Topology, target: Target) -> None:
    step = plan_bringup(cluster, target, compare_live=False)["chains/tron"]
    check = create_operation(step).check  # type: ignore[attr-defined]
    assert isinstance(check(with_api(target, FakeTronApi(behind=900 * DAY))), Found)
    outcome = check(with_api(target, FakeTronApi(started=False)))
    assert isinstance(outcome, Absent)
    assert outcome.reason == "tron-0 is not serving yet; tron: back-off 10s restarting failed container"


def test_pod_on_unready_node_is_not_serving(cluster: Topology, target: Target) -> None:
    api = FakeTronApi()
    api.powered = False
    check = create_operation(plan_bringup(cluster, target, compare_live=False)["chains/tron"]).check  # type: ignore[attr-defined]
    assert extract_absent_values(check(with_api(target, api))) == ["tron-0", "worker-3"]


def test_initial_sync_passes_verification(target: Target, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("meshlab.provision.systems.chains.sync_status.SAMPLE_INTERVAL_S", 0.02)
    parts = {"chains": [{"role": "tron", "pod": "tron-0", "machine": "worker-3"}]}
    served, _ = check_chain_nodes(
        with_api(target, FakeTronApi(behind=900 * DAY)), VerificationSubject([], parts)
    )
    assert served.holds
    assert "900 d behind" in served.measured


def test_remaining_time_follows_from_sync_rate() -> None:
    clock = ManualClock()
    api: Any = FakeTronApi(behind=10 * DAY, gains=DAY)
    status = measure_sync_status(api, {"tron-0": "tron"}, sleep=clock.sleep, clock=clock.now)["tron-0"]
    assert status.lag_s == pytest.approx(9 * DAY, abs=60)
    # It gains one day per sample interval and is nine days behind.
    assert status.remaining_s == pytest.approx(9 * SAMPLE_INTERVAL_S, rel=0.01)
    assert extract_values(status.describe()) == ["9", "45"]
    assert status.state == "catching up"


def test_growing_lag_has_no_estimate() -> None:
    api: Any = FakeTronApi(behind=10 * DAY, gains=-DAY)
    status = measure_sync_status(api, {"tron-0": "tron"}, sleep=lambda _: None)["tron-0"]
    assert status.remaining_s is None and status.state == "falling behind"
    assert extract_values(status.describe()) == ["11"]


def test_synced_or_unreachable_node_is_not_resampled() -> None:
    def fail_on_sleep(_: float) -> None:
        raise AssertionError("a second sample is not needed")

    api: Any = FakeTronApi(behind=3)
    assert measure_sync_status(api, {"tron-0": "tron"}, sleep=fail_on_sleep)["tron-0"].is_synced

    def refuse(*_: object, **__: object) -> None:
        raise KubernetesError("error trying to reach service", 503)

    api.request = refuse
    assert measure_sync_status(api, {"tron-0": "tron"}, sleep=fail_on_sleep)["tron-0"] == ChainSyncStatus(
        None, role="tron"
    )


def test_real_bring_up_ends_with_chains_syncing(cluster: Topology, tmp_path: Path) -> None:
    plan = plan_bringup(cluster, Target("live", tmp_path), compare_live=False)
    history = build_planned_timeline(plan, cluster)
    assert {history.get_intervals(name)[-1].state for name in CHAINS} == {State.SYNCING}
    timeout_s = Target("live", tmp_path).timeouts.chains_ready
    assert all(plan[f"chains/{name}"].duration.quantile(0.99) < timeout_s for name in CHAINS)


def test_unsupported_client_is_rejected(cluster: Topology, target: Target) -> None:
    node = next(workload for workload in cluster.workloads if workload.role == "ethereum")
    assert isinstance(node, Workload)
    other = cluster.with_component(replace(node, image="hyperledger/besu:25.11.0"))
    with pytest.raises(CannotPlan, match=r"unsupported .*besu.* geth"):
        plan_bringup(other, target, compare_live=False)
