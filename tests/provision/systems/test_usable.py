"""A verified cluster is usable: leases, system pods, Talos readiness and probe pods."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from fakes.fake_operations import make_plan
from fakes.kubelab import KubeLab, RealKubeLab
from fakes.talos_site import TalosTestSite, call
from meshlab.emulate.kubernetes.upstream.managers import MANAGER, SCHEDULER
from meshlab.emulate.pods.commands import ExecResult
from meshlab.live import yaml_text
from meshlab.live.kubernetes import KubernetesApi, connect
from meshlab.live.secret import Secret
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.export.policies import RBAC_FILE, RBAC_NAME, export_policies
from meshlab.provision.manifests import probe
from meshlab.provision.plan.outcome import Found, Result
from meshlab.provision.plan.step import Step
from meshlab.provision.run.attach import RunHandle
from meshlab.provision.run.attempt import StepAttempt, VerificationFailed
from meshlab.provision.run.start import PauseOptions, start_if_new
from meshlab.provision.state.approval import approve, consume, format_approval_phrase
from meshlab.provision.systems import verify
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import VerificationSubject
from meshlab.provision.systems.kubernetes import pod_network, probe_pods, verification
from meshlab.provision.systems.talos.verification import check_machines_ready
from support import single_control_plane
from support.clock import until
from support.needs import on_path, require_program
from support.provision.operation_context import make_context, open_journal

pytestmark = pytest.mark.long
PODS = {"meshlab-probe-0": ["n1"], "meshlab-probe-1": ["n2"]}
EMPTY_SUBJECT = VerificationSubject([], {})


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[KubeLab]:
    with KubeLab(tmp_path_factory.mktemp("lab"), nodes=("n1", "n2")) as running:
        running.wait_nodes()
        yield running


@pytest.fixture
def api(lab: KubeLab) -> Iterator[KubernetesApi]:
    with connect(Secret(json.dumps(lab.kubeconfig()))) as connected:
        yield connected


@pytest.fixture
def step(cluster: Topology, tmp_path: Path) -> Step:
    planned = plan_bringup(cluster, Target("live", tmp_path), compare_live=False)[verify.VERIFY_STEP_ID]
    return replace(planned, needs=(), settings={**planned.settings, "probe": PODS, "pod_network": {}})


def make_api_context(target: Target, api: object) -> OperationContext:
    return make_context(target).with_changes(connections=SimpleNamespace(kubernetes=api))


def run_probe_checks(step: Step, ctx: OperationContext, *, approved: bool = True) -> Result:
    """Run or resume the verification step under the journal, with the probe checks only."""
    plan = make_plan(step)
    with open_journal(ctx.target) as journal, pytest.MonkeyPatch.context() as patch:
        patch.setattr(verify, "SYSTEMS", ())
        if approved:
            consume(approve(plan, format_approval_phrase(plan), journal), plan, journal, plan.run)
        try:
            return StepAttempt(
                plan.run, step, ctx.with_changes(journal=journal), journal, lambda *_: None
            ).execute()
        except VerificationFailed as failed:
            return failed.result


def get_probe_statuses(result: Result) -> list[str]:
    by_name = {check["claim"]: check["status"] for check in verify.list_checks(result)}
    return [
        by_name[name]
        for name in (probe_pods.SCHEDULING_CHECK, probe_pods.DNS_CHECK, probe_pods.CONNECTIVITY_CHECK)
    ]


def test_only_real_plans_announce_probe_pods(cluster: Topology, target: Target, tmp_path: Path) -> None:
    real = plan_bringup(cluster, Target("live", tmp_path), compare_live=False)[verify.VERIFY_STEP_ID]
    sites = [{cluster.machine(name).site for name in nodes} for nodes in real.settings["probe"].values()]
    assert sorted(site for pod_sites in sites for site in pod_sites) == sorted(
        {machine.site for machine in cluster.machines}
    )
    assert all(name in real.caution for name in (*real.settings["probe"], probe.IMAGE))
    emulated = replace(plan_bringup(cluster, target, compare_live=False)[verify.VERIFY_STEP_ID], needs=())
    result = run_probe_checks(emulated, make_api_context(target, None))
    assert result.passed and get_probe_statuses(result) == ["not run"] * 3
    for text in (result.message, verify.format_verdict({verify.VERIFY_STEP_ID: result})):
        assert "6" in text and "not run" in text


def test_an_unapproved_run_makes_no_call(step: Step, target: Target) -> None:
    assert (
        get_probe_statuses(run_probe_checks(step, make_api_context(target, None), approved=False))
        == ["not run"] * 3
    )


def test_checks_run_only_with_exported_permissions(
    lab: KubeLab,
    api: KubernetesApi,
    step: Step,
    cluster: Topology,
    target: Target,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def enforce_policies(pod: str, container: str, command: Sequence[str]) -> ExecResult:
        return ExecResult(
            int(
                "//127.0.0.1:" not in command[-1]
                and bool(api.list(*pod_network.POLICY_KIND, probe.NAMESPACE))
            )
        )

    step = replace(step, settings={**step.settings, "pod_network": {"enforces_policies": True}})
    account = lab.kubeconfig(f"system:serviceaccount:kube-system:{RBAC_NAME}", ())
    with connect(Secret(json.dumps(account))) as restricted:
        ctx = make_api_context(target, restricted)
        assert {
            check.status
            for check in (
                *verification.check_leader_leases(ctx, EMPTY_SUBJECT),
                *verification.check_system_pods(ctx, EMPTY_SUBJECT),
            )
        } == {"not run"}
        assert get_probe_statuses(run_probe_checks(step, ctx)) == ["not run"] * 3
        for manifest in yaml_text.load_all(
            export_policies(make_plan(step), cluster, target.region)[RBAC_FILE]
        ):
            if manifest["metadata"].get("namespace") in (None, "default", "kube-system"):
                api.apply(manifest)
        until(
            lambda: all(check.holds for check in verification.check_leader_leases(ctx, EMPTY_SUBJECT)),
            "the leases",
        )
        assert all(check.ran for check in verification.check_system_pods(ctx, EMPTY_SUBJECT))
        monkeypatch.setattr(lab.runtime, "run", enforce_policies)
        assert verify.format_verdict({verify.VERIFY_STEP_ID: run_probe_checks(step, ctx)}) == "verified"
    assert not api.list(*pod_network.POLICY_KIND, probe.NAMESPACE)
    assert not api.list("v1", "Pod", probe.NAMESPACE)


@pytest.mark.parametrize(
    ("codes", "expected"),
    [
        ({"nslookup": 1}, ["passed", "failed", "passed"]),
        ({"nslookup": 127, "wget": 1}, ["passed", "not run", "failed"]),
    ],
)
def test_broken_dns_or_network_fails_and_leaves_no_pod(
    lab: KubeLab,
    api: KubernetesApi,
    step: Step,
    target: Target,
    monkeypatch: pytest.MonkeyPatch,
    codes: dict[str, int],
    expected: list[str],
) -> None:
    def run(pod: str, container: str, command: Sequence[str]) -> ExecResult:
        assert f"//{lab.runtime.address(pod)}:" not in command[-1], "a pod must call the other one"
        return ExecResult(max(codes.get(word, 0) for word in command))

    monkeypatch.setattr(lab.runtime, "run", run)
    result = run_probe_checks(
        step, make_api_context(replace(target, timeouts=replace(target.timeouts, retries=1e-9)), api)
    )
    assert get_probe_statuses(result) == expected and not verify.format_verdict(
        {verify.VERIFY_STEP_ID: result}
    )
    assert not api.list("v1", "Pod", probe.NAMESPACE)


@pytest.mark.parametrize(
    ("talos", "mtu", "verdict"),
    [
        ("v1.14.1", 1370, "verified"),
        ("v1.14.1", 1450, "verified except for 1 check not run"),
        ("v1.13.9", 1450, "verified except for 1 check that failed"),
    ],
)
def test_a_wrong_mtu_waits_for_the_user_if_talos_can_set_it(
    lab, api, step, cluster, target, monkeypatch, talos, mtu, verdict
):
    topology = replace(cluster, versions=replace(cluster.versions, talos=talos, flannel_policies=False))
    settings = plan_bringup(topology, target, compare_live=False)[step.id].settings
    monkeypatch.setattr(lab.runtime, "run", lambda *_: ExecResult(output=f"{mtu}\n".encode()))
    result = run_probe_checks(
        replace(step, settings={**settings, "probe": PODS}), make_api_context(target, api)
    )
    assert verify.format_verdict({step.id: result}) == verdict


@pytest.mark.parametrize(("name", "rules"), [(probe.POLICY, {}), ("allow-all", {"ingress": [{}]})])
def test_a_conflicting_policy_is_left_alone(api, target, name, rules):
    metadata = {"name": name, "namespace": probe.NAMESPACE}
    api.apply(probe.build_policy() | {"metadata": metadata, "spec": {"podSelector": {}, **rules}})
    before = api.list(*pod_network.POLICY_KIND, probe.NAMESPACE)
    try:
        expected = pod_network.ExpectedPodNetwork(enforces_policies=True)
        *_, check = probe_pods.run_probes(make_api_context(target, api), PODS, expected=expected)
        assert check.status == "not run" and name in check.measured
        assert api.list(*pod_network.POLICY_KIND, probe.NAMESPACE) == before
    finally:
        api.delete(*pod_network.POLICY_KIND, name, probe.NAMESPACE)


@pytest.mark.parametrize("synced", [False, True])
def test_flannel_policies_need_their_container(cluster, target, synced):
    topology = replace(cluster, versions=replace(cluster.versions, flannel_policies=True))
    expectations = plan_bringup(topology, target, compare_live=False)[verify.VERIFY_STEP_ID].settings["parts"]
    containers = [{"name": name} for name in ("kube-flannel", "kube-network-policies")[: 1 + synced]]
    flannel = {
        "metadata": {"name": "kube-flannel"},
        "spec": {"template": {"spec": {"containers": containers}}},
    }
    ctx = make_api_context(target, SimpleNamespace(list=lambda *_: [flannel]))
    (check,) = verification.check_flannel_policies(ctx, VerificationSubject([], expectations))
    assert (check.holds, check.is_blocking) == (synced, not synced)


def test_an_unschedulable_probe_fails_and_leaves_no_pod(
    api: KubernetesApi, step: Step, target: Target
) -> None:
    step = replace(step, settings={**step.settings, "probe": PODS | {"meshlab-probe-1": ["absent"]}})
    result = run_probe_checks(
        step, make_api_context(replace(target, timeouts=replace(target.timeouts, pods_running=0.2)), api)
    )
    assert get_probe_statuses(result) == ["failed", "not run", "not run"] and not result.passed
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
            run_probe_checks(step, make_api_context(target, api))
    assert api.list("v1", "Pod", probe.NAMESPACE)
    assert (
        get_probe_statuses(run_probe_checks(step, make_api_context(target, api), approved=False))
        == ["passed"] * 3
    )
    assert not api.list("v1", "Pod", probe.NAMESPACE)


def test_a_pending_system_pod_fails_the_check(api: KubernetesApi, target: Target) -> None:
    def start(name: str, node: str) -> None:
        api.apply(probe.build_pod(name, [node]) | {"metadata": {"name": name, "namespace": "kube-system"}})

    ctx = make_api_context(target, api)
    assert next(verification.check_system_pods(ctx, EMPTY_SUBJECT)).status == "failed", (
        "there is no system pod at all"
    )
    start("kube-proxy-1", "n1")
    until(lambda: next(verification.check_system_pods(ctx, EMPTY_SUBJECT)).holds, "the pod")
    start("coredns-1", "absent")
    (check,) = verification.check_system_pods(ctx, EMPTY_SUBJECT)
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
    ctx = make_api_context(target, SimpleNamespace(find=lambda *_: lease))
    assert [check.status for check in verification.check_leader_leases(ctx, EMPTY_SUBJECT)] == [
        "failed",
        "failed",
    ]


def test_a_node_that_talos_calls_unready_fails(cluster: Topology, target: Target, tmp_path: Path) -> None:
    async def scenario(site: TalosTestSite, ctx: OperationContext, step: Step) -> None:
        subject = VerificationSubject([{"name": "master-2", "address": step.settings["address"]}], {})
        await single_control_plane.wait_for_probe(step, ctx, Found)
        (check,) = await call(list, check_machines_ready(ctx, subject))
        assert check.status == "failed" and "master-2" in check.measured and "etcd" in check.measured

    single_control_plane.run_on_control_plane(
        tmp_path, target, plan_bringup(cluster, target, compare_live=False)["talos/master-2-config"], scenario
    )


@pytest.mark.vendor
def test_the_real_control_plane_admits_and_schedules_the_probes(target: Target, tmp_path: Path) -> None:
    programs = [Path(require_program(name)).name for name in ("kube-apiserver", MANAGER, SCHEDULER)]
    with (
        on_path(*programs),
        RealKubeLab(tmp_path / "lab", nodes=("n1", "n2")) as lab,
        connect(Secret(json.dumps(lab.kubeconfig()))) as api,
    ):
        lab.kubectl("label", "namespace", probe.NAMESPACE, "pod-security.kubernetes.io/enforce=restricted")
        ctx = make_api_context(target, api)
        assert next(probe_pods._run_checks(ctx, PODS, probe.IMAGE, pod_network.ExpectedPodNetwork())).holds
        probe_pods.remove_probes(ctx, PODS)
        assert not api.list("v1", "Pod", probe.NAMESPACE)
        until(
            lambda: all(check.holds for check in verification.check_leader_leases(ctx, EMPTY_SUBJECT)),
            "the leases",
        )
        lab.stop_managers()
        assert [check.status for check in verification.check_leader_leases(ctx, EMPTY_SUBJECT)] == [
            "failed",
            "failed",
        ]


@pytest.mark.parametrize(
    ("specs", "excused"),
    [
        ([{"policyTypes": ["Ingress"]}], [probe_pods.CONNECTIVITY_CHECK]),
        ([{"policyTypes": ["Egress"]}], [probe_pods.DNS_CHECK, probe_pods.CONNECTIVITY_CHECK]),
        ([{"policyTypes": ["Egress"]}, {"policyTypes": ["Egress"], "egress": [{}]}], []),
        ([{"policyTypes": ["Egress"], "podSelector": {"matchLabels": {"app": "other"}}}], []),
    ],
)
def test_only_blocking_policy_excuses_probe_failure(specs, excused) -> None:
    network_policies = [{"metadata": {"name": f"policy-{n}"}, "spec": spec} for n, spec in enumerate(specs)]
    checks = (probe_pods.DNS_CHECK, probe_pods.CONNECTIVITY_CHECK)
    assert [
        check for check in checks if probe_pods.find_isolating_policies(network_policies, check)
    ] == excused


@pytest.mark.parametrize("matches", [True, False])
def test_a_plan_without_changes_is_approved_by_its_own_phrase(
    matches, step, cluster, target, monkeypatch
) -> None:
    plan = make_plan(step)
    assert not plan.changes
    monkeypatch.setattr(RunHandle, "_ensure_runner", lambda _: None)
    offered = format_approval_phrase(plan) if matches else "apply 00000000"
    assert start_if_new(RunHandle(plan, cluster, target), pytest.fail, PauseOptions(), offered_phrase=offered)
    with open_journal(target) as journal:
        assert bool(journal.is_approved(plan.run)) == matches


def test_a_check_is_retried_after_a_slow_first_pass(target, monkeypatch) -> None:
    calls = []

    def slow(*_):
        calls.append(target.timeouts.retries + 1)
        yield verify.VerificationResult("slow", "", len(calls) > 1)

    monkeypatch.setattr(verify, "SYSTEMS", [SimpleNamespace(checks=[slow])])
    monkeypatch.setattr(verify, "time", SimpleNamespace(monotonic=lambda: sum(calls)))
    assert [claim.holds for claim in verify.verify(make_api_context(target, None), EMPTY_SUBJECT)] == [True]
