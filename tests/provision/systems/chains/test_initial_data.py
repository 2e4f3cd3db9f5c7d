"""Plans, waits and status reports of replicas that start from an archive, and the first sync of those that do not."""

from __future__ import annotations

import json
from dataclasses import replace
from types import SimpleNamespace

import pytest

import meshlab
from fakes.chain_objects import deploy, list_objects, plan_chains
from meshlab.live.initial_data import read_download
from meshlab.live.kubernetes import KubernetesError
from meshlab.model.chains.recovery import estimate_recovery
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.plan.plan import Action
from meshlab.provision.systems import context as context_module
from meshlab.provision.systems.chains import operations
from meshlab.provision.systems.chains.resync import describe_first_syncs
from meshlab.provision.systems.kubernetes import pod_failures
from meshlab.provision.systems.kubernetes.objects import diff_manifest
from meshlab.provision.systems.operations import create_operation
from support.provision.operation_context import make_context

ARCHIVE = {"url": "https://me:hunter2@files.example/tron.tgz?token=signed", "checksum": f"md5:{'0' * 32}"}
STEP = "kubernetes/tron-statefulset"
RUNNING = {"state": {"running": {}}}
DAY = 86400


@pytest.fixture(scope="module")
def plain():
    return meshlab.reference()


@pytest.fixture(scope="module")
def restored(plain):
    return plain.update("tron", initial_data=ARCHIVE)


def get_manifest(cluster):
    return plan_chains(cluster.topology)[STEP].settings["manifest"]


def exit_with(code):
    return {
        "state": {"waiting": {"reason": "CrashLoopBackOff"}},
        "lastState": {"terminated": {"exitCode": code}},
    }


def format_progress(done, problem=""):
    return f"downloaded {done} of 1000 bytes in 50 s{problem}\n"


class FakeApi:
    """A cluster whose Tron pod has the next of `stages` in each hour. After the last, it serves and imports blocks."""

    def __init__(self, cluster, stages):
        self.now = 0.0
        self._stages = stages
        self._objects = list_objects(cluster.topology)
        self._objects.append(
            {
                "kind": "Node",
                "metadata": {"name": "worker-3"},
                "status": {"conditions": [{"type": "Ready", "status": "True"}]},
            }
        )

    @property
    def _stage(self):
        return next(iter(self._stages[int(self.now // 3600) :]), None)

    @property
    def pod(self):
        pod = next(item for item in self._objects if item["metadata"]["name"] == "tron-0")
        status = {"phase": "Running"} | pod["status"]
        if self._stage:
            status = {
                "phase": "Pending",
                "initContainerStatuses": [{"name": "initial-data"} | self._stage[0]],
            }
        return pod | {"metadata": pod["metadata"] | {"namespace": "chains"}, "status": status}

    def list(self, version, kind, namespace="", **options):
        return [self.pod] if kind == "Pod" else [item for item in self._objects if item["kind"] == kind]

    def pod_logs(self, namespace, pod, *, container, **options):
        assert (pod, container) == ("tron-0", "initial-data")
        if isinstance(self._stage[1], Exception):
            raise self._stage[1]
        return self._stage[1]

    def request(self, method, path, **options):
        head = {"number": int(self.now) + 1, "timestamp": 10**14}
        return {"block_header": {"raw_data": head}, "currentConnectCount": 1}


@pytest.fixture(params=["first start", "rollout", "head"])
def wait(request, plain, restored, target, monkeypatch):
    """Return a function that runs one of the plan's waits on a simulated clock, and returns its progress reports."""
    plan = plan_chains(restored.topology, None if request.param == "first start" else deploy(plain.topology))
    step = plan["chains/head-tron" if request.param == "head" else "chains/tron"]
    target = replace(target, timeouts=replace(target.timeouts, chains_ready=4 * 3600.0, pods_running=300.0))

    def run(api):
        def sleep(seconds):
            api.now += 1200
            return False

        for module in (operations, context_module, pod_failures):
            monkeypatch.setattr(module, "time", SimpleNamespace(monotonic=lambda: api.now))
        reports = []
        context = make_context(target).with_changes(
            connections=SimpleNamespace(kubernetes=api),
            stop=SimpleNamespace(wait=sleep, is_set=lambda: False),
            report_progress=reports.append,
        )
        create_operation(step).perform(context)
        return reports

    return run


def test_a_download_that_makes_progress_outlasts_every_timeout(restored, wait):
    api = FakeApi(restored, [(RUNNING, format_progress(done)) for done in range(100, 1000, 100)])
    reports = wait(api)
    assert api.now >= 9 * 3600
    assert all(any(f"({percent}%)" in report for report in reports) for percent in (10, 90))


def test_a_download_without_progress_times_out(restored, wait):
    api = FakeApi(restored, [(RUNNING, format_progress(100, "; retrying after host: HTTP 503"))] * 9)
    with pytest.raises(StepFailed, match=r"no progress.*HTTP 503"):
        wait(api)
    assert 4 * 3600 < api.now < 5 * 3600


def test_a_missing_archive_ends_the_wait_like_any_crash_loop(restored, wait):
    api = FakeApi(restored, [(exit_with(1), "error: HTTP 404\n")] * 9)
    with pytest.raises(StepFailed, match="HTTP 404"):
        wait(api)
    assert api.now < 3600


def test_a_rejected_archive_ends_the_wait_at_once(restored, wait):
    api = FakeApi(restored, [(exit_with(3), "error: wrong checksum\n")])
    with pytest.raises(StepFailed, match="wrong checksum") as failure:
        wait(api)
    assert (api.now, failure.value.reaction) == (0, "needs-you")


@pytest.mark.parametrize(
    ("status", "log", "fields"),
    [
        (RUNNING, format_progress(200), {"downloaded_bytes": 200, "total_bytes": 1000, "remaining_s": 200}),
        (RUNNING, "downloaded 5 of unknown bytes in 1 s", {"downloaded_bytes": 5, "remaining_s": None}),
        (RUNNING, "", {"downloaded_bytes": None, "has_failed": False}),
        (RUNNING, KubernetesError("forbidden", 403), {"downloaded_bytes": None, "has_failed": False}),
        (
            exit_with(1),
            "error: HTTP 404\n",
            {"problem": "HTTP 404", "has_failed": True, "is_rejected": False},
        ),
        (exit_with(137), format_progress(200), {"downloaded_bytes": None, "has_failed": True}),
    ],
)
def test_a_download_is_read_from_the_last_log_line(restored, status, log, fields):
    api = FakeApi(restored, [(status, log)])
    download = read_download(api, api.pod)
    assert {name: getattr(download, name) for name in fields} == fields
    assert download.problem in download.describe()


def test_an_earlier_failure_of_a_finished_download_is_ignored(restored):
    api = FakeApi(restored, [(exit_with(1) | {"state": {"terminated": {"exitCode": 0}}}, "")])
    assert read_download(api, api.pod) is None


def test_the_container_can_write_only_to_the_data_volume(restored):
    mirrored = restored.update("versions", images={"initial-data": "mirror.example/python:3.14"})
    [container] = get_manifest(mirrored)["spec"]["template"]["spec"]["initContainers"]
    assert container["image"] == "mirror.example/python:3.14"
    assert container["volumeMounts"] == [{"name": "data", "mountPath": "/data"}]
    assert container["securityContext"]["readOnlyRootFilesystem"]


def test_every_change_of_the_archive_is_applied_without_showing_its_credentials(plain, restored):
    other = plain.update("tron", initial_data=ARCHIVE | {"url": "https://files.example/other.tgz"})
    for before, after in ((plain, restored), (other, restored), (restored, other), (restored, plain)):
        edits = [edit.to_dict() for edit in diff_manifest(get_manifest(after), get_manifest(before))]
        assert edits and "hunter2" not in json.dumps(edits) and "signed" not in json.dumps(edits)


def test_a_chain_without_archives_refuses_one(plain):
    with pytest.raises(CannotPlan, match="remove `initial-data`"):
        plan_chains(plain.update("solana", initial_data=ARCHIVE).topology)


def list_tron_notes(cluster, **plan_fields):
    plan = replace(plan_chains(cluster.topology), **plan_fields)
    return [note for note in describe_first_syncs(plan, cluster.topology) if note.startswith("tron")]


def test_only_a_new_replica_without_an_archive_gets_a_first_sync_estimate(plain, restored):
    [note] = list_tron_notes(plain)
    assert "65 d to 125 d" in note and "unknown" not in note
    assert not list_tron_notes(restored)
    assert not list_tron_notes(plain, actions={STEP: Action.CHANGE})


def test_an_archive_for_an_existing_replica_needs_a_resync(plain, restored):
    edits = tuple(diff_manifest(get_manifest(restored), get_manifest(plain)))
    [note] = list_tron_notes(restored, actions={STEP: Action.CHANGE}, edits={STEP: edits})
    assert "--resync tron@worker-3" in note


@pytest.mark.parametrize(
    ("change", "is_known"), [({}, True), ({"chain_network": "nile"}, False), ({"mode": "lite"}, True)]
)
def test_review_gives_the_first_sync_only_for_mainnet(plain, change, is_known):
    findings = plain.update("tron", **change).review().findings
    [message] = [
        item.message for item in findings if (item.rule, item.components) == ("chain-first-sync", ("tron",))
    ]
    assert "65 d to 125 d" in message and ("unknown" not in message) == is_known


def test_an_archive_makes_a_resync_unattended(restored):
    recovery = estimate_recovery(restored, restored["tron"])
    assert not recovery.is_manual and recovery.unattended.quantile(0.5) < DAY
