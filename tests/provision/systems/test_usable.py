"""A verified cluster is usable: leases, system pods, Talos readiness and probe pods."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from fakes.fake_world import plan_of
from fakes.kubelab import Lab, RealLab
from fakes.talos_site import Cluster, call
from meshlab.emulate.kubernetes.upstream.managers import MANAGER, SCHEDULER
from meshlab.emulate.pods.commands import Ran
from meshlab.live import yaml_text
from meshlab.live.kubernetes import KubernetesApi, connect
from meshlab.live.secret import Secret
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.export.policies import NAME, RBAC, policies
from meshlab.provision.manifests import probe
from meshlab.provision.plan.step import Step
from meshlab.provision.run.attach import Attached
from meshlab.provision.run.attempt import Attempt, ClaimsFailed
from meshlab.provision.run.drive import Pace, start_if_new
from meshlab.provision.state.approval import approve, consume, phrase
from meshlab.provision.systems import verify
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Subject
from meshlab.provision.systems.kubernetes import claims, probing
from meshlab.provision.systems.outcome import Found
from meshlab.provision.systems.talos.claims import machines_ready
from support import single_control_plane
from support.clock import until
from support.needs import on_path, required
from support.provision.operation_context import context, journal_of

pytestmark = pytest.mark.long
PODS = {"meshlab-probe-0": ["n1"], "meshlab-probe-1": ["n2"]}
NOTHING = Subject([], {})


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    with Lab(tmp_path_factory.mktemp("lab"), nodes=("n1", "n2")) as running:
        running.wait_nodes()
        yield running


@pytest.fixture
def api(lab: Lab) -> Iterator[KubernetesApi]:
    with connect(Secret(json.dumps(lab.kubeconfig()))) as connected:
        yield connected


@pytest.fixture
def step(cluster: Topology, tmp_path: Path) -> Step:
    planned = plan_bringup(cluster, Target("live", tmp_path), looked=False)[verify.STEP]
    return replace(planned, needs=(), settings={**planned.settings, "probe": PODS})


def using(target: Target, api: object) -> Context:
    return context(target).within(connections=SimpleNamespace(kubernetes=api))


def probed(step: Step, here: Context, *, approved: bool = True) -> dict[str, Any]:
    """Run or resume the verification step under the journal, with the probe checks only."""
    plan = plan_of(step)
    with journal_of(here.target) as journal, pytest.MonkeyPatch.context() as patch:
        patch.setattr(verify, "SYSTEMS", ())
        if approved:
            consume(approve(plan, phrase(plan), journal), plan, journal, plan.run)
        try:
            return Attempt(plan.run, step, here.within(journal=journal), journal, lambda *_: None).settle()
        except ClaimsFailed as failed:
            return failed.result


def statuses(result: dict[str, Any]) -> list[str]:
    by_name = {check["claim"]: check["status"] for check in verify.checks(result)}
    return [by_name[name] for name in (probing.SCHEDULED, probing.RESOLVES, probing.REACHES)]


def test_only_a_real_plan_has_probe_pods_and_it_announces_them(
    cluster: Topology, target: Target, tmp_path: Path
) -> None:
    real = plan_bringup(cluster, Target("live", tmp_path), looked=False)[verify.STEP]
    sites = [{cluster.machine(name).site for name in nodes} for nodes in real.settings["probe"].values()]
    assert sorted(site for pod_sites in sites for site in pod_sites) == sorted(
        {machine.site for machine in cluster.machines}
    )
    assert all(name in real.caution for name in (*real.settings["probe"], probe.IMAGE))
    emulated = replace(plan_bringup(cluster, target, looked=False)[verify.STEP], needs=())
    result = probed(emulated, using(target, None))
    assert result["holds"] and statuses(result) == ["not run"] * 3
    for text in (result["said"], verify.verdict({verify.STEP: result})):
        assert "3" in text and "not run" in text


def test_an_unapproved_run_makes_no_call(step: Step, target: Target) -> None:
    assert statuses(probed(step, using(target, None), approved=False)) == ["not run"] * 3


def test_the_exported_rights_suffice_and_fewer_mean_not_run(
    lab: Lab, api: KubernetesApi, step: Step, cluster: Topology, target: Target
) -> None:
    account = lab.kubeconfig(f"system:serviceaccount:kube-system:{NAME}", ())
    with connect(Secret(json.dumps(account))) as restricted:
        ctx = using(target, restricted)
        assert {
            check.status for check in (*claims.leases(ctx, NOTHING), *claims.system_pods(ctx, NOTHING))
        } == {"not run"}
        assert statuses(probed(step, ctx)) == ["not run"] * 3
        for manifest in yaml_text.load_all(policies(plan_of(step), cluster, target.region)[RBAC]):
            if manifest["metadata"].get("namespace") in (None, "default", "kube-system"):
                api.apply(manifest)
        until(lambda: all(check.holds for check in claims.leases(ctx, NOTHING)), "the leases")
        assert all(check.ran for check in claims.system_pods(ctx, NOTHING))
        assert verify.verdict({verify.STEP: probed(step, ctx)}) == "verified"
    assert not api.list("v1", "Pod", probe.NAMESPACE)


@pytest.mark.parametrize(
    ("codes", "expected"),
    [
        ({"nslookup": 1}, ["passed", "failed", "passed"]),
        ({"nslookup": 127, "wget": 1}, ["passed", "not run", "failed"]),
    ],
)
def test_broken_dns_or_network_fails_and_leaves_no_pod(
    lab: Lab,
    api: KubernetesApi,
    step: Step,
    target: Target,
    monkeypatch: pytest.MonkeyPatch,
    codes: dict[str, int],
    expected: list[str],
) -> None:
    def run(pod: str, container: str, command: Sequence[str]) -> Ran:
        assert f"//{lab.runtime.address(pod)}:" not in command[-1], "a pod must call the other one"
        return Ran(max(codes.get(word, 0) for word in command))

    monkeypatch.setattr(lab.runtime, "run", run)
    result = probed(step, using(replace(target, patience=replace(target.patience, retries=1e-9)), api))
    assert statuses(result) == expected and not verify.verdict({verify.STEP: result})
    assert not api.list("v1", "Pod", probe.NAMESPACE)


def test_an_unschedulable_probe_fails_and_leaves_no_pod(
    api: KubernetesApi, step: Step, target: Target
) -> None:
    step = replace(step, settings={**step.settings, "probe": PODS | {"meshlab-probe-1": ["absent"]}})
    result = probed(step, using(replace(target, patience=replace(target.patience, pods_running=0.2)), api))
    assert statuses(result) == ["failed", "not run", "not run"] and not result["holds"]
    assert not api.list("v1", "Pod", probe.NAMESPACE)


class Killed(BaseException):
    """The runner is dead: none of its later writes reaches the cluster."""


@pytest.mark.parametrize("writes", [2, *(pytest.param(n, marks=pytest.mark.nightly) for n in (1, 3))])
def test_a_resumed_run_removes_the_pods_of_a_crashed_one(
    api: KubernetesApi, step: Step, target: Target, monkeypatch: pytest.MonkeyPatch, writes: int
) -> None:
    allowed = [True] * writes

    def crash_after_limit(write: Callable[..., object]) -> Callable[..., object]:
        def wrapped(*args: object, **keywords: object) -> object:
            if not allowed:
                raise Killed
            allowed.pop()
            return write(*args, **keywords)

        return wrapped

    with monkeypatch.context() as patch:
        for name in ("apply", "delete"):
            patch.setattr(api, name, crash_after_limit(getattr(api, name)))
        with pytest.raises(Killed):
            probed(step, using(target, api))
    assert api.list("v1", "Pod", probe.NAMESPACE)
    assert statuses(probed(step, using(target, api), approved=False)) == ["passed"] * 3
    assert not api.list("v1", "Pod", probe.NAMESPACE)


def test_a_pending_system_pod_fails_the_check(api: KubernetesApi, target: Target) -> None:
    def start(name: str, node: str) -> None:
        api.apply(probe.pod(name, [node]) | {"metadata": {"name": name, "namespace": "kube-system"}})

    ctx = using(target, api)
    assert next(claims.system_pods(ctx, NOTHING)).status == "failed", "there is no system pod at all"
    start("kube-proxy-1", "n1")
    until(lambda: next(claims.system_pods(ctx, NOTHING)).holds, "the pod")
    start("coredns-1", "absent")
    (check,) = claims.system_pods(ctx, NOTHING)
    assert check.status == "failed" and "coredns-1" in check.measured and "kube-proxy-1" not in check.measured


@pytest.mark.parametrize(
    "lease",
    [
        None,
        {"spec": {"holderIdentity": "m1_x", "leaseDurationSeconds": 0, "renewTime": "2999-01-01T00:00:00Z"}},
    ],
    ids=["missing", "not renewed"],
)
def test_a_lease_without_a_live_holder_fails(target: Target, lease: object) -> None:
    ctx = using(target, SimpleNamespace(find=lambda *_: lease))
    assert [check.status for check in claims.leases(ctx, NOTHING)] == ["failed", "failed"]


def test_a_node_that_talos_calls_unready_fails(cluster: Topology, target: Target, tmp_path: Path) -> None:
    async def scenario(site: Cluster, here: Context, step: Step) -> None:
        subject = Subject([{"name": "master-2", "address": step.settings["address"]}], {})
        await single_control_plane.looked(step, here, Found)
        (check,) = await call(list, machines_ready(here, subject))
        assert check.status == "failed" and "master-2" in check.measured and "etcd" in check.measured

    single_control_plane.told(
        tmp_path, target, plan_bringup(cluster, target, looked=False)["talos/master-2-config"], scenario
    )


@pytest.mark.vendor
def test_the_real_control_plane_admits_and_schedules_the_probes(target: Target, tmp_path: Path) -> None:
    programs = [Path(required(name)).name for name in ("kube-apiserver", MANAGER, SCHEDULER)]
    with (
        on_path(*programs),
        RealLab(tmp_path / "lab", nodes=("n1", "n2")) as lab,
        connect(Secret(json.dumps(lab.kubeconfig()))) as api,
    ):
        lab.kubectl("label", "namespace", probe.NAMESPACE, "pod-security.kubernetes.io/enforce=restricted")
        ctx = using(target, api)
        assert next(probing._checks(ctx, PODS)).holds
        probing.remove_probes(ctx, PODS)
        assert not api.list("v1", "Pod", probe.NAMESPACE)
        until(lambda: all(check.holds for check in claims.leases(ctx, NOTHING)), "the leases")
        lab.stop_managers()
        assert [check.status for check in claims.leases(ctx, NOTHING)] == ["failed", "failed"]


@pytest.mark.parametrize(
    ("specs", "excused"),
    [
        ([{"policyTypes": ["Ingress"]}], [probing.REACHES]),
        ([{"policyTypes": ["Egress"]}], [probing.RESOLVES, probing.REACHES]),
        ([{"policyTypes": ["Egress"]}, {"policyTypes": ["Egress"], "egress": [{}]}], []),
        ([{"policyTypes": ["Egress"], "podSelector": {"matchLabels": {"app": "other"}}}], []),
    ],
)
def test_only_a_policy_that_can_block_a_probe_excuses_its_failure(specs, excused) -> None:
    network_policies = [{"metadata": {"name": f"policy-{n}"}, "spec": spec} for n, spec in enumerate(specs)]
    checks = (probing.RESOLVES, probing.REACHES)
    assert [check for check in checks if probing.isolating_policies(network_policies, check)] == excused


@pytest.mark.parametrize("matches", [True, False])
def test_a_plan_without_changes_is_approved_by_its_own_phrase(
    matches, step, cluster, target, monkeypatch
) -> None:
    plan = plan_of(step)
    assert not plan.changes
    monkeypatch.setattr(Attached, "_carry", lambda _: None)
    offered = phrase(plan) if matches else "apply 00000000"
    assert start_if_new(Attached(plan, cluster, target), pytest.fail, Pace(), offered=offered)
    with journal_of(target) as journal:
        assert bool(journal.approved(plan.run)) == matches


def test_a_check_is_retried_after_a_slow_first_pass(target, monkeypatch) -> None:
    calls = []

    def slow(*_):
        calls.append(target.patience.retries + 1)
        yield verify.Claim("slow", "", len(calls) > 1)

    monkeypatch.setattr(verify, "SYSTEMS", [SimpleNamespace(claims=[slow])])
    monkeypatch.setattr(verify, "time", SimpleNamespace(monotonic=lambda: sum(calls)))
    assert [claim.holds for claim in verify.verify(using(target, None), NOTHING)] == [True]
