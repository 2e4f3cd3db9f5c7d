"""An archive is checked when planning, and again before the data that it replaces is erased."""

from __future__ import annotations

import base64
import random
import re
import socket
from contextlib import nullcontext
from datetime import date
from types import SimpleNamespace

import pytest

import meshlab
from fakes.chain_api import ChainRun, FakeChainApi
from fakes.chain_objects import deploy, list_objects, own, plan_chains, plan_resync
from meshlab.live import initial_data
from meshlab.live.initial_data import RemoteArchive, inspect_archive
from meshlab.live.target import Target
from meshlab.model.spec import dump
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.maintenance import resync
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.run.approval_summary import format_cautions
from meshlab.provision.state.records import RecordKind
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.kubernetes.steps import APPLY_DURATION
from meshlab.provision.systems.monitoring import add_monitoring_steps
from support.archive_server import build_archive, format_checksum, serve_archive
from support.provision.operation_context import open_journal

ARCHIVE = build_archive({"database/1.sst": random.Random(1).randbytes(4000)})
LITE = "LiteFullNode_output-directory.tgz"
SECRETS = re.compile("operator|hunter2|signed|FullNode")
MACHINE = "worker-3"
WAIT, STOP, ERASE, HEAD = (f"chains/{name}tron" for name in ("", "stop-", "erase-", "head-"))
HOUR = 3600
REFERENCE = meshlab.reference()

pytestmark = pytest.mark.long


@pytest.fixture
def server(monkeypatch):
    monkeypatch.setenv("no_proxy", "*")
    with serve_archive(ARCHIVE) as server:
        yield server


def with_archive(server, name="FullNode.tgz", cluster=REFERENCE, **fields):
    url = f"{server.url}/{name}"
    return cluster.update("tron", initial_data={"url": url, "checksum": format_checksum(ARCHIVE)}, **fields)


def state_size(server, size):
    server.headers["Content-Range"] = f"bytes 0-511/{size}"


def get_median_h(plan, step):
    return plan[step].duration.quantile(0.5) / HOUR


@pytest.mark.parametrize("supports_range", [True, False])
@pytest.mark.parametrize("states_size", [True, False])
def test_size_and_date_are_read_with_the_login_of_the_download(server, supports_range, states_size):
    server.supports_range, server.states_size = supports_range, states_size
    server.headers["Last-Modified"] = "Sun, 01 Nov 2026 08:00:00 GMT"
    remote = inspect_archive(f"{server.url.replace('//', '//operator:hunter2@')}/FullNode.tgz?token=signed$$")
    assert remote == RemoteArchive(len(ARCHIVE) if states_size else None, date(2026, 11, 1), "FullNode.tgz")
    [(_, headers)] = server.checks
    assert headers["Authorization"] == f"Basic {base64.b64encode(b'operator:hunter2').decode()}"


@pytest.mark.parametrize("text", ["soon", "Sun, 45 Nov 2026 08:00:00 GMT", "1 Nov 99999999999 08:00"])
def test_invalid_headers_are_unknown_values(server, text):
    server.headers = {"Last-Modified": text, "Content-Range": text}
    assert inspect_archive(server.url) == RemoteArchive(file_name="archive")


@pytest.mark.parametrize("is_listening", [True, False])
def test_a_server_that_does_not_answer_leaves_the_archive_unchecked(server, monkeypatch, is_listening):
    monkeypatch.setattr(initial_data, "REQUEST_TIMEOUT_S", 0.05)
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        if is_listening:
            listener.listen()
        remote = inspect_archive(f"http://operator:hunter2@127.0.0.1:{listener.getsockname()[1]}/?signed")
    assert remote.error and not remote.is_missing and not SECRETS.search(repr(remote))


@pytest.fixture(params=["lite", "served as lite", "too large", "zip"])
def unsuitable(request, server):
    """A cluster whose archive exists, but does not suit its Tron replica."""
    if request.param == "served as lite":
        server.headers["Content-Disposition"] = f"attachment; filename={LITE}"
    elif request.param == "too large":
        state_size(server, int(REFERENCE["tron"].storage) + 2**20)
    elif request.param == "zip":
        server.content = b"PK\x03\x04" * 999
    return with_archive(server, LITE) if request.param == "lite" else with_archive(server)


def test_an_unsuitable_archive_is_refused_for_a_new_replica_and_for_a_resync(unsuitable):
    with pytest.raises(CannotPlan, match="initial-data") as new:
        plan_chains(unsuitable.topology, is_live=True)
    with pytest.raises(CannotPlan, match="initial-data") as existing:
        plan_resync(unsuitable, deploy(REFERENCE.topology), MACHINE, is_live=True)
    assert not SECRETS.search(f"{new.value} {existing.value}")


def test_the_advised_mode_and_storage_are_accepted(server):
    state_size(server, 2 * 10**11)
    with pytest.raises(CannotPlan, match="mode: lite"):
        plan_chains(with_archive(server, LITE, storage="100GB").topology, is_live=True)
    with pytest.raises(CannotPlan, match="Raise `storage`"):
        plan_chains(with_archive(server, LITE, storage="100GB", mode="lite").topology, is_live=True)
    assert plan_chains(with_archive(server, LITE, storage="400GB", mode="lite").topology, is_live=True)


def test_a_replica_that_may_have_data_is_not_refused(unsuitable):
    topology = unsuitable.topology
    for options in (
        {"chains": deploy(topology, unready=[MACHINE])},
        {"chains": own([], read_error="no answer")},
        {"completed_steps": frozenset({"kubernetes/tron-statefulset"})},
    ):
        assert "initial-data" in plan_chains(topology, is_live=True, **options)[WAIT].caution


@pytest.mark.parametrize("is_ready", [True, False])
def test_a_running_replica_does_not_need_its_archive(server, is_ready):
    server.check_fault = 404
    cluster = with_archive(server)
    chains = deploy(cluster.topology, unready=[] if is_ready else [MACHINE])
    chains.get("tron").pod["status"]["phase"] = "Running"
    plan = plan_chains(cluster.update("tron", image="java-tron:next").topology, chains, is_live=True)
    assert not server.checks and not plan[WAIT].caution and get_median_h(plan, WAIT) < 1


@pytest.mark.parametrize(
    ("fault", "text"), [(404, "does not exist"), (403, "not be checked"), (b"<html>" * 99, "not be checked")]
)
def test_a_bring_up_warns_about_an_archive_that_it_cannot_read(server, fault, text):
    server.check_fault = fault
    cautions = "\n".join(format_cautions(plan_chains(with_archive(server).topology, is_live=True)))
    assert text in cautions and not SECRETS.search(cautions)


def test_a_live_plan_makes_one_request_and_an_offline_plan_none(server):
    cluster = with_archive(server, cluster=meshlab.load("hardened"))
    plan = plan_bringup(cluster.topology, Target.live(), fresh=True, compare_live=False)
    assert any("could not be checked (this plan is offline)" in line for line in format_cautions(plan))
    plan_chains(cluster.topology, is_live=True, report_only=True)
    assert not server.checks and get_median_h(plan, "chains/tron-0") > 10
    plan = plan_chains(cluster.topology, is_live=True)
    assert len(server.checks) == 1 and not any("not be checked" in line for line in format_cautions(plan))


def test_an_offline_plan_names_a_lite_archive_without_refusing_it(server):
    assert "mode: lite" in plan_chains(with_archive(server, LITE).topology)[WAIT].caution


def test_estimates_follow_the_size_and_the_age(server):
    cluster, chains = with_archive(server), deploy(REFERENCE.topology)

    def estimate_h(size, modified):
        state_size(server, size)
        server.headers["Last-Modified"] = f"{modified} 2026 08:00:00 GMT"
        on_new_machine = cluster.remove("ethereum").update("tron", machines=["worker-2"])
        moved = plan_chains(on_new_machine.topology, is_live=True)
        return get_median_h(moved, WAIT), get_median_h(
            plan_resync(cluster, chains, MACHINE, is_live=True), HEAD
        )

    small, large, old = (
        estimate_h(10**12, "30 Nov"),
        estimate_h(2 * 10**12, "30 Nov"),
        estimate_h(10**12, "31 Oct"),
    )
    assert large[0] - small[0] == pytest.approx(10**12 / 63e6 / HOUR)
    # Tron makes a block every 3 s, and a replica replays 4.6 per second.
    assert old[1] - small[1] == pytest.approx(30 * 24 / (3 * 4.6 - 1))
    assert old[0] == small[0] < small[1]


def test_a_move_counts_the_download_once(server):
    state_size(server, 10**12)
    hardened = with_archive(server, cluster=meshlab.load("hardened"))
    before = hardened.update("tron", replicas=1, machines=hardened["tron"].machines[:1])
    after = before.update("tron", machines=hardened["tron"].machines[1:])
    plan = plan_chains(after.topology, deploy(before.topology), is_live=True)
    [wait] = (step.id for step in plan if step.operation == "chains.serves" and "tron" in step.id)
    assert get_median_h(plan, wait) > 4 > get_median_h(plan, wait.replace("/", "/head-")) > 2


@pytest.mark.parametrize("is_deployed", [True, False])
def test_alerts_do_not_wait_for_a_download(server, is_deployed):
    cluster = with_archive(server, cluster=meshlab.load("hardened"))
    chains = deploy(cluster.topology, unready=cluster["tron"].machines) if is_deployed else None
    api = SimpleNamespace(
        ready=lambda: True, path=lambda *_: "", read=lambda _: None, find=lambda *_: {}, list=lambda *_: []
    )
    context = SimpleNamespace(connections=SimpleNamespace(systems=["kubernetes"], kubernetes=api))

    def add_monitoring(builder):
        builder.add("chains/later", "kubernetes.api", "", "", APPLY_DURATION, "chains/tron-0")
        add_monitoring_steps(builder, context)

    plan = plan_chains(cluster.topology, chains, then=add_monitoring, is_live=True)
    [rules] = (step.id for step in plan if "PrometheusRule" in step.id)
    assert {"kubernetes/tron-0-statefulset", "chains/ethereum-0"} <= plan.ancestors(rules)
    assert not {"chains/tron-0", "chains/tron-1"} & plan.ancestors(rules)


class Resync(ChainRun):
    """An approved resync of the only Tron replica."""

    def __init__(self, target, journal, deployed, spec):
        objects = list_objects(deployed.topology)
        plan = plan_resync(spec, own(objects), MACHINE, is_live=True)
        super().__init__(plan, FakeChainApi(objects), target, journal)

    @property
    def writes(self):
        return [STOP if verb == "merge" else ERASE for verb, _, _ in self.api.writes]


@pytest.fixture(params=["deployed archive", "new archive"])
def start_resync(request, server, target):
    spec = with_archive(server)
    deployed = spec if request.param == "deployed archive" else with_archive(server, "old.tgz")
    with open_journal(target) as journal:
        yield lambda: Resync(target, journal, deployed, spec)


def test_a_resync_is_not_planned_without_its_archive(server, start_resync):
    server.check_fault = 404
    with pytest.raises(CannotPlan, match="404"):
        start_resync()


@pytest.mark.parametrize("step", [STOP, ERASE])
@pytest.mark.parametrize("fault", [404, 403, 503, b"<html>", b"PK" * 999])
def test_an_archive_that_expires_after_planning_stops_the_run(server, start_resync, step, fault):
    run = start_resync()
    server.check_fault = fault
    with pytest.raises(StepFailed, match="initial-data") as failure:
        run.perform(step)
    assert failure.value.reaction == "needs-you" and not run.writes and not SECRETS.search(str(failure.value))
    server.check_fault = None
    run.perform(step)
    assert run.writes == [step]
    assert {path for path, _ in server.checks} == {"/archive/FullNode.tgz"}


def test_the_advised_words_waive_only_a_check_that_cannot_run(server, start_resync):
    server.check_fault = 403
    run = start_resync()
    with pytest.raises(StepFailed) as failure:
        run.perform(ERASE)
    words = str(failure.value).rpartition("phrase: ")[2]
    assert words in run.plan[STOP].caution and not run.writes
    run.approve(words)
    run.perform(ERASE)
    server.check_fault = 404
    with pytest.raises(StepFailed, match="404"):
        run.perform(ERASE)
    assert run.writes == [ERASE]


def test_the_advised_proxy_is_used(server, monkeypatch):
    monkeypatch.delenv("no_proxy")
    monkeypatch.delenv("NO_PROXY", raising=False)
    monkeypatch.setenv("http_proxy", server.url.removesuffix("/archive"))
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        assert inspect_archive(f"http://127.0.0.1:{closed.getsockname()[1]}/a").size == len(ARCHIVE)


def test_a_replica_that_a_failed_check_left_stopped_is_started_by_a_plain_plan(server):
    server.check_fault = 404
    cluster = with_archive(server)
    objects = [item for item in list_objects(cluster.topology) if item["kind"] != "Pod"]
    own(objects).get("tron").stateful_set["spec"]["replicas"] = 0
    plan = plan_chains(cluster.topology, own(objects), is_live=True)
    assert plan["kubernetes/tron-statefulset"].settings["manifest"]["spec"]["replicas"] == 1


def test_a_resync_from_peers_ignores_the_archive_that_the_spec_has_dropped(server, target):
    server.check_fault = 404
    with open_journal(target) as journal:
        run = Resync(target, journal, with_archive(server), REFERENCE)
        run.perform(ERASE)
    assert run.writes == [ERASE] and not server.checks


@pytest.mark.parametrize(
    ("name", "is_erased", "is_resumed"),
    [("a.tgz", False, True), ("b.tgz", False, False), ("b.tgz", True, True)],
)
def test_a_corrected_archive_replaces_a_resync_that_has_erased_nothing(
    server, target, name, is_erased, is_resumed
):
    spec = with_archive(server, "a.tgz")
    with open_journal(target) as journal:
        plan = Resync(target, journal, spec, spec).plan
        for step in (STOP, ERASE) if is_erased else (STOP,):
            journal.add(plan.run, step, RecordKind.RESULT)
    files = Workspace.locate(target, plan.cluster).run(plan.run)
    files.path.mkdir(parents=True)
    plan.save(files.plan)
    files.topology.write_text(dump(spec.topology))
    # A new plan reads the cluster, and finds none.
    with nullcontext() if is_resumed else pytest.raises(CannotPlan, match="has no data"):
        assert (
            resync.plan_resync(with_archive(server, name).topology, target, f"tron@{MACHINE}").run == plan.run
        )
