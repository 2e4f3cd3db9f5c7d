"""A failure or a refusal never exits with 0. With `--strict`, only a result that is complete and in order does."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest

from fakes.user_clients import state  # noqa: F401
from meshlab import load, reference
from meshlab.api.live.binding import Binding
from meshlab.api.live.cluster_status import ClusterStatus
from meshlab.api.live.drift import DriftReport, FieldComparison
from meshlab.api.live.managed_state import ManagedState
from meshlab.importers.snapshot import Coverage, Snapshot
from meshlab.importers.snapshot import Outcome as ReadOutcome
from meshlab.importers.snapshot.records import kubernetes_record
from meshlab.incident.summary.evidence import UnreadFile
from meshlab.live.clients import Clients
from meshlab.live.target import Target
from meshlab.model.chains.states import ReplicaState
from meshlab.model.spec import data_file
from meshlab.provision.guard.rule import GuardVerdict
from meshlab.provision.manifests.chains import build_labels
from meshlab.provision.plan.outcome import Result
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.plan.unchecked import Unchecked
from meshlab.provision.request import PlanRequest
from meshlab.provision.run.status import RunStatus
from meshlab.provision.run.stops import StopPoints
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.chains.sync_status import ChainSyncStatus
from meshlab.provision.systems.interface import VerificationResult
from meshlab.provision.systems.results import VerificationReport
from meshlab.provision.systems.verify import VERIFY_STEP_ID
from support.summaries import make_summary

pytestmark = pytest.mark.usefixtures("state")

SPEC = """
meshlab: v1
name: shop
sites: [{name: dc, network: 10.0.0.0/24}]
machines:
  - {name: worker-1, role: worker, site: dc, address: 10.0.0.1}
  - {name: worker-2, role: worker, site: dc, address: 10.0.0.2}
workloads: [{name: tron, role: tron, replicas: 2, machines: [worker-1, worker-2]}]
applications: [{name: nightly-report, controller: job}]
"""
DEAD_WORKER = Unchecked("machine", "worker-2", "no response")
KINDS = ("Node", "Pod", "Deployment", "StatefulSet", "DaemonSet", "ReplicaSet", "ReplicationController")


@pytest.fixture
def read_codes(meshlab, tmp_path, monkeypatch):
    """Return the exit codes of a command without and with `--strict`, whose JSON documents must be equal."""
    (tmp_path / "cluster.yaml").write_text(SPEC)
    monkeypatch.chdir(tmp_path)
    target = Target("offline", tmp_path, clients=Clients())  # without clients, nothing can be contacted
    monkeypatch.setattr("meshlab.commands.bringup.options.resolve_target", lambda *_, **__: target)

    def run(*arguments):
        plain = meshlab(*arguments, "--json")
        strict = meshlab(*arguments, "--json", "--strict")
        assert strict.document == plain.document
        return plain.returncode, strict.returncode

    return run


@pytest.fixture(scope="module")
def plan() -> Plan:
    """A plan of two steps that are up to date. The second needs the first."""
    steps = reference().plan(mode="direct").plan
    first = replace(steps["aws/vpc"], needs=(), reads=())
    second = replace(steps["aws/vpc-dns"], needs=(first.id,), reads=())
    return with_actions(Plan("Update", "maintenance", "shop", "offline", "direct", (first, second)))


def with_actions(plan, first=Action.UNCHANGED, second=Action.UNCHANGED):
    return replace(plan, actions={"aws/vpc": first, "aws/vpc-dns": second})


def make_run(plan, outcome, *, alive=False, held=False, **fields):
    states = {"aws/vpc": "done", "aws/vpc-dns": "done" if outcome is Outcome.DONE else "waiting"}
    return RunStatus(plan, outcome, states, "", alive, held, "", **fields)


def make_snapshot(*, crashing="", unread=""):
    """Return two Ready nodes with one replica each. `crashing` names a node, and `unread` a kind."""
    objects = []
    for number, node in enumerate(("worker-1", "worker-2")):
        is_ready = node != crashing
        container_state = {"running": {}} if is_ready else {"waiting": {"reason": "CrashLoopBackOff"}}
        pod = {
            "metadata": {"name": f"tron-{number}-0", "namespace": "chains", "labels": build_labels("tron")},
            "spec": {"nodeName": node},
            "status": {
                "phase": "Running",
                "conditions": [{"type": "Ready", "status": str(is_ready)}],
                "containerStatuses": [{"name": "tron", "ready": is_ready, "state": container_state}],
            },
        }
        ready = {"conditions": [{"type": "Ready", "status": "True"}]}
        objects += [("Pod", pod), ("Node", {"metadata": {"name": node}, "status": ready})]
    records = [kubernetes_record(kind, item, "test") for kind, item in objects if kind != unread]
    reads = [Coverage(kind, ReadOutcome.DENIED if kind == unread else ReadOutcome.READ) for kind in KINDS]
    return Snapshot(records, reads)


@pytest.fixture
def read_status_codes(read_codes, monkeypatch):
    def run(*options, snapshot=None, **fields):
        def read_status(binding, topology):
            return ClusterStatus(topology, snapshot or make_snapshot(), ManagedState(**fields))

        monkeypatch.setattr(Binding, "status", read_status)
        monkeypatch.setattr("meshlab.commands.bringup.status._format_resume_hint", lambda *_: "")
        return read_codes("status", "cluster.yaml", *options)

    return run


def test_status_passes_with_an_idle_job_and_a_warning_about_the_future(read_status_codes):
    due = {"ends": "2999-01-01", "renewed_from": "2000-01-01"}
    assert read_status_codes(vault_certificate_dates=due) == (0, 0)


@pytest.mark.parametrize("options", [[], ["--check"]])
def test_status_fails_on_a_crashing_replica_although_the_chain_serves(read_status_codes, options):
    assert read_status_codes(*options, snapshot=make_snapshot(crashing="worker-2")) == (0, 1)


@pytest.mark.parametrize("kind", ["Pod", "Deployment"])
def test_status_does_not_pass_what_it_could_not_read(read_status_codes, kind):
    assert read_status_codes(snapshot=make_snapshot(unread=kind)) == (0, 3)


def test_status_check_keeps_its_code_for_an_unreadable_service(read_status_codes):
    assert read_status_codes("--check", snapshot=make_snapshot(unread="Pod")) == (1, 1)


@pytest.mark.parametrize(
    ("fields", "code"),
    [
        ({"chain_sync": {"tron-0-0": ChainSyncStatus(1.0, role="tron", height=7)}}, 0),
        ({"chain_sync": {"tron-0-0": ChainSyncStatus(3600.0, role="tron", height=7)}}, 1),
        ({"chain_sync": {"tron-0-0": ChainSyncStatus(None, state=ReplicaState.DOWN)}}, 1),
        ({"chain_sync": {"tron-0-0": ChainSyncStatus(None)}}, 3),
        ({"missing_disks": {"worker-1": ["nvme1n1"]}}, 1),
        ({"missing_disks": {"worker-1": ["nvme1n1"]}, "notes": ("unread",)}, 1),
        ({"notes": ("unread",)}, 3),
        ({"state_problem": "behind"}, 3),
        ({"is_revision_unchecked": True}, 3),
        ({"remote_run": "a run of bob"}, 3),
    ],
)
def test_status_judges_the_managed_state(read_status_codes, fields, code):
    assert read_status_codes(**fields) == (0, code)


@pytest.mark.parametrize(
    ("outcome", "fields", "codes"),
    [
        (Outcome.DONE, {}, (0, 0)),
        (Outcome.SUPERSEDED, {}, (0, 0)),
        (Outcome.RUNNING, {"alive": True}, (0, 0)),
        (Outcome.RUNNING, {}, (1, 1)),
        (Outcome.HELD, {"held": True}, (0, 1)),
        (Outcome.HELD, {"stops": StopPoints("aws/vpc")}, (0, 1)),
        (Outcome.FAILED, {}, (1, 1)),
        (Outcome.FAILED, {"held": True}, (1, 1)),
        (Outcome.NEEDS_YOU, {}, (1, 1)),
        (Outcome.REFUSED, {}, (1, 1)),
        (Outcome.CHECK_FAILED, {}, (1, 1)),
    ],
)
def test_status_and_plan_fail_on_a_run_that_has_stopped(
    read_status_codes, read_plan_codes, plan, outcome, fields, codes
):
    run = make_run(plan, outcome, **fields)
    assert read_status_codes(run=run) == codes
    assert read_plan_codes(plan, latest_run=run) == codes


@pytest.fixture
def read_plan_codes(read_codes, monkeypatch):
    def run(plan, *options, verdicts=(), latest_run=None):
        by_step = {verdict.step: verdict for verdict in verdicts}
        monkeypatch.setattr(PlanRequest, "plan", lambda *_: plan)
        monkeypatch.setattr("meshlab.provision.guard.live_membership.evaluate_plan", lambda *_: by_step)
        monkeypatch.setattr("meshlab.provision.run.status.read_run_status", lambda *_: latest_run)
        return read_codes("plan", "cluster.yaml", *options)

    return run


@pytest.mark.parametrize("options", [[], ["--reboot", "worker-1"], ["--destroy"]])
def test_refused_plan_has_the_code_of_a_refused_apply(read_plan_codes, plan, options):
    verdict = GuardVerdict("aws/vpc", "refused", "no quorum", "etcd")
    refused = replace(with_actions(plan, Action.CHANGE), unchecked=(DEAD_WORKER,))
    assert read_plan_codes(refused, *options, verdicts=[verdict]) == (2, 2)


@pytest.mark.parametrize(
    ("actions", "code"),
    [
        ((Action.UNCHANGED, Action.UNCHANGED), 0),
        ((Action.CHANGE, Action.WAIT), 0),
        ((Action.UNCHANGED, Action.WAIT), 1),
        ((Action.WAIT, Action.CHANGE), 1),
        ((Action.UNREACHABLE, Action.WAIT), 3),
    ],
)
def test_plan_passes_changes_but_no_wait_that_they_cannot_end(read_plan_codes, plan, actions, code):
    assert read_plan_codes(with_actions(plan, *actions)) == (0, code)


@pytest.mark.parametrize(
    "fields", [{"unchecked": (DEAD_WORKER,)}, {"unlooked": ("aws/vpc",)}, {"is_revision_unchecked": True}]
)
def test_plan_does_not_pass_what_it_could_not_compare(read_plan_codes, plan, fields):
    assert read_plan_codes(replace(plan, **fields)) == (0, 3)


def test_plan_that_replaces_a_failed_run_has_not_failed_itself(read_plan_codes, plan):
    rollback = replace(plan, serial=plan.serial + 1)
    assert read_plan_codes(rollback, latest_run=make_run(plan, Outcome.FAILED)) == (0, 1)


@pytest.mark.parametrize(
    ("options", "keywords"), [([], {}), (["--reboot", "master-1"], {"reboot": "master-1"})]
)
def test_plan_without_a_cluster_is_the_preview_of_python(meshlab, options, keywords):
    result = meshlab("plan", "reference", *options, "--json", "--strict")
    assert (result.returncode, result.document["approve"]) == (3, None)
    assert result.document["hash"] == reference().plan(**keywords).plan.hash


def test_preview_that_the_guard_refuses_fails(meshlab, tmp_path):
    load("starter").remove("cp-3").save(tmp_path / "two.yaml")
    assert meshlab("plan", str(tmp_path / "two.yaml"), "--reboot", "worker-1").returncode == 0
    assert meshlab("plan", str(tmp_path / "two.yaml"), "--reboot", "cp-1").returncode == 2


@pytest.mark.parametrize(
    "arguments", [["plan", "reference", "--policy"], ["triage", "--propose", "missing.log"]]
)
def test_a_form_that_checks_nothing_refuses_the_option(meshlab, read_codes, arguments):
    problems = meshlab(*arguments, "--strict", "--json").document["problems"]
    assert [problem["file"] for problem in problems] == ["--strict"]


@pytest.fixture(params=["apply", "destroy"])
def read_run_codes(request, read_codes, monkeypatch):
    def run(run_status, results):
        handle = SimpleNamespace(
            plan=run_status.plan,
            read_status=lambda: run_status,
            results=lambda: results,
            timeline=lambda: SimpleNamespace(to_dict=dict),
            interruptions=list,
        )
        monkeypatch.setattr(PlanRequest, "plan", lambda *_: run_status.plan)
        monkeypatch.setattr("meshlab.commands.bringup.plans._execute_plan", lambda *_, **__: handle)
        monkeypatch.setattr("meshlab.provision.run.user_steps.list_steps_after_run", lambda run: [])
        return read_codes(request.param, "cluster.yaml")

    return run


@pytest.mark.parametrize(
    ("check", "code"),
    [
        (VerificationResult("alerts are loaded", "", True, required=False), 0),
        (VerificationResult("alerts are loaded", "", False, required=False), 1),
        (VerificationResult.skipped("alerts are loaded", "denied"), 3),
    ],
)
def test_finished_run_passes_only_if_its_optional_checks_do(read_run_codes, plan, check, code):
    results = {VERIFY_STEP_ID: VerificationReport(passed=True, optional=(check.to_dict(),))}
    assert read_run_codes(make_run(plan, Outcome.DONE), results) == (0, code)


def test_finished_run_does_not_pass_what_it_left_out(read_run_codes, plan):
    assert read_run_codes(make_run(replace(plan, unchecked=(DEAD_WORKER,)), Outcome.DONE), {}) == (0, 3)
    assert read_run_codes(make_run(plan, Outcome.DONE), {"aws/vpc": Result(unchecked_reason="denied")}) == (
        0,
        3,
    )


def test_run_passes_at_its_stop_point_but_not_if_someone_paused_it(read_run_codes, plan):
    assert read_run_codes(make_run(plan, Outcome.HELD, stops=StopPoints("aws/vpc")), {}) == (0, 0)
    assert read_run_codes(make_run(plan, Outcome.HELD, held=True), {}) == (1, 1)


def test_drift_from_a_kubeconfig_counts_every_unchecked_system(read_codes, tmp_path, monkeypatch):
    report = DriftReport("shop", [FieldComparison("worker-1", "version", "1.14", None, "talos")], ())
    target = Target("offline", tmp_path, clients=Clients())
    monkeypatch.setattr("meshlab.commands.bringup.drift.select_target", lambda *_: target)
    monkeypatch.setattr("meshlab.commands.bringup.drift.read_state", lambda *_: make_snapshot())
    monkeypatch.setattr("meshlab.api.live.drift.detect_drift", lambda *_, **__: report)
    assert read_codes("drift", "cluster.yaml", "--kubeconfig", "unused") == (0, 3)


@pytest.mark.parametrize(("unread", "code"), [("", 0), ("Deployment", 3)])
def test_snapshot_is_saved_but_does_not_pass_with_a_denied_read(meshlab, tmp_path, monkeypatch, unread, code):
    binding = SimpleNamespace(systems=["kubernetes"])
    monkeypatch.setattr("meshlab.commands.snapshot.bind_context", lambda *_, **__: (None, binding))
    monkeypatch.setattr(
        "meshlab.api.live.discovery.snapshot_running_cluster", lambda *_: make_snapshot(unread=unread)
    )
    for name, options, expected in (("plain.zip", [], 0), ("strict.zip", ["--strict"], code)):
        result = meshlab("snapshot", "-o", str(tmp_path / name), *options)
        assert (result.returncode, (tmp_path / name).exists()) == (expected, True)


@pytest.mark.parametrize(
    ("ongoing", "unread", "code"),
    [(False, [], 0), (True, [], 1), (None, [], 3), (False, [UnreadFile("a", "is empty")], 3)],
)
def test_triage_judges_the_end_of_the_evidence(read_codes, monkeypatch, ongoing, unread, code):
    summary = make_summary(ongoing=ongoing, unread=unread)
    monkeypatch.setattr("meshlab.incident.loading.open_incident", lambda *_, **__: (None, summary))
    assert read_codes("triage", ".") == (0, code)


@pytest.mark.long
@pytest.mark.parametrize(
    ("design", "edit", "codes"),
    [
        ("starter", ("", ""), (0, 0)),
        ("hardened", ("6443, sources: [", "6443, sources: [0.0.0.0/0, "), (2, 2)),
        ("hardened", ("role: tron", "role: tron\n    chain-network: nile"), (0, 3)),
    ],
    ids=["sound", "refused", "unknown-storage"],
)
def test_check_does_not_pass_what_the_base_could_not_answer_either(read_codes, tmp_path, design, edit, codes):
    (tmp_path / "both.yaml").write_text(data_file(f"{design}.yaml").read_text().replace(*edit))
    assert read_codes("check", "both.yaml", "--against", "both.yaml", "--on", "2027-01-01") == codes
