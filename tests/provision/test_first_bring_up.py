"""The checklist for a first bring-up: its page, the target file from `init`, and the states that `doctor` shows."""

from __future__ import annotations

import json
import re
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

import meshlab
from meshlab.api.provisioning.doctor import DoctorReport
from meshlab.api.scaffold import init_project
from meshlab.commands.screen import format_result
from meshlab.live.checks import CheckResult
from meshlab.live.clients import Clients
from meshlab.live.target import Target
from meshlab.live.target_lookup import TARGET_FILE, format_target_file, target_for
from meshlab.model.spec import data_file, parse
from meshlab.provision.doctor import first_bring_up
from meshlab.provision.doctor.checklist import Checklist
from meshlab.provision.doctor.first_bring_up import STEPS, Evidence, assess_steps, name_files
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.request import PlanRequest
from meshlab.provision.systems.verify import VERIFY_STEP_ID
from meshlab.views.terminal import SCREEN_LINES, count_screen_lines
from support.doc_snippets import ROOT

HARDENED = meshlab.load("hardened")
ARCHIVE = {"url": "https://files.example/tron.tgz", "checksum": "sha256:" + "ab12" * 16}


@pytest.fixture
def assess(tmp_path, monkeypatch):
    """Assess the steps from given results of checks. Nothing is contacted."""
    monkeypatch.setattr(first_bring_up, "review", lambda _: [])

    def run(results=(), cluster=HARDENED, mode="omni", completed=(), **settings):
        target = replace(Target("prod", tmp_path, region=cluster.topology.aws_region), **settings)
        builder = PlanBuilder(cluster.topology, target, mode=mode, completed_steps=frozenset(completed))
        checks = [CheckResult(name, status, "") for name, status in dict(results).items()]
        steps = assess_steps(Evidence(checks, builder, SimpleNamespace(secret_store=())))
        return {step.id: step for step in steps}

    return run


def test_the_page_lists_the_same_steps_and_commands():
    page = (ROOT / "docs" / "first-bring-up.md").read_text(encoding="utf-8")
    listed = re.findall(r"^(\d+)\. \*\*(.+):\*\* `(.+)`$", page, re.MULTILINE)
    assert listed == [(str(number), step.title, step.command) for number, step in enumerate(STEPS, 1)]


def test_the_target_file_has_the_region_of_the_spec(tmp_path):
    text = data_file("hardened.yaml").read_text(encoding="utf-8")
    topology = parse(text.replace(HARDENED.topology.aws_region, "eu-west-1"), "cluster.yaml")
    (tmp_path / TARGET_FILE).write_text(format_target_file(topology))
    written = target_for(str(tmp_path / TARGET_FILE), topology)
    assert (written.region, written.reach) == ("eu-west-1", target_for("live", topology).reach)


def test_a_target_without_a_region_has_that_of_the_spec(tmp_path):
    cluster = HARDENED.update(HARDENED.topology.aws_region, region="eu-west-1")
    (file := tmp_path / TARGET_FILE).write_text('{"name": "prod"}')
    for target in (file, Target.load(file), Target.live(), "live"):
        assert cluster.bind(target).binding.target.region == "eu-west-1"


def test_a_target_in_another_region_than_the_spec_creates_nothing_in_aws(tmp_path):
    target = Target("prod", tmp_path, region="ap-south-1", clients=Clients())
    with pytest.raises(CannotPlan, match=r"ap-south-1.*us-east-1"):
        PlanRequest().plan(HARDENED.topology, target, None, compare_live=False)
    assert PlanRequest(only="workloads").plan(HARDENED.topology, target, None, compare_live=False).steps
    assert PlanRequest(destroy=True).plan(HARDENED.topology, target, None, compare_live=False).steps


@pytest.mark.long
def test_init_writes_a_target_file_that_no_notebook_uses(tmp_path: Path):
    init_project(tmp_path, "hardened")
    assert Target.load(tmp_path / TARGET_FILE).region == HARDENED.topology.aws_region
    cells = [
        cell for file in tmp_path.glob("notebooks/*.ipynb") for cell in json.loads(file.read_text())["cells"]
    ]
    assert {cell["cell_type"] for cell in cells if TARGET_FILE in "".join(cell["source"])} == {"markdown"}
    with pytest.raises(meshlab.MeshlabError, match="bind"):
        meshlab.load(tmp_path / "cluster.yaml").doctor()


def test_no_step_is_done_without_evidence(assess):
    assert [name for name, step in assess().items() if step.state == "done"] == ["target"]


@pytest.mark.parametrize(
    ("step", "results", "state"),
    [
        ("aws-account", {"aws.identity": "pass", "aws.rights": "pass"}, "done"),
        ("aws-account", {"aws.identity": "pass", "aws.rights": "unknown"}, "not checked"),
        ("aws-account", {"aws.zones": "fail", "aws.rights": "unknown"}, "open"),
        ("omni-account", {"omni.access": "pass", "omni.role": "pass", "omni.backups": "fail"}, "done"),
        ("omni-account", {"omni.access": "pass", "omni.unchecked": "unknown"}, "not checked"),
        ("omni-account", {"omni.access": "fail"}, "open"),
        ("etcd-backups", {"omni.backups": "fail"}, "open"),
        ("etcd-backups", {"omni.backups": "pass"}, "done"),
        ("images", {"image.pull/a": "pass", "image.placeholder/b": "fail"}, "open"),
        ("media", {"omni.image/worker-1": "pass"}, "done"),
        ("servers", {"talos.reachable/worker-1": "pass", "talos.reachable/worker-2": "unknown"}, "open"),
        ("servers", {"talos.reachable/worker-1": "pass", "disk.install/worker-1": "pass"}, "done"),
    ],
)
def test_checks_decide_a_step(assess, step, results, state):
    assert assess(results)[step].state == state


def test_a_slow_chain_needs_an_archive_that_can_be_read(assess):
    cluster = HARDENED.update("tron", initial_data=ARCHIVE)
    readable = {"outside.initial-data/tron": "pass"}
    steps = [assess()["archives"], assess((), cluster)["archives"], assess(readable, cluster)["archives"]]
    assert [step.state for step in steps] == ["open", "not checked", "done"]
    assert "tron" in steps[0].reason


def test_another_region_leaves_the_target_open(assess):
    assert assess(region="ap-south-1")["target"].state == "open"


def test_a_finished_run_completes_its_steps(assess):
    steps = assess(completed=[VERIFY_STEP_ID])
    assert [steps[name].state for name in ("media", "apply", "sync")] == ["done", "done", "not checked"]


def test_each_mode_has_its_own_steps(assess):
    assert assess().keys() ^ assess(mode="direct").keys() == {*("omni-account", "etcd-backups", "media")}


def test_commands_name_the_files_of_the_user(assess):
    real = name_files(assess()["media"], "my spec.yaml", "eu.json")
    emulated = name_files(assess(real=False)["media"], "a.yaml", "embedded")
    assert real.command == "meshlab media 'my spec.yaml' --target eu.json"
    assert emulated.command == "meshlab media a.yaml"


def test_every_view_has_the_open_steps_and_their_commands(assess):
    steps = tuple(assess().values())
    report = DoctorReport(Checklist((CheckResult("spec.plan", "pass", "fine"),), steps))
    screen = format_result(report, verbose=False)
    assert count_screen_lines(screen) <= SCREEN_LINES
    for text in (screen, repr(report), report._repr_html_()):
        assert all(step.command in text for step in steps if step.state != "done")
    assert list(report.steps()["state"]) == [step.state for step in steps]


def test_the_page_explains_a_gap_in_the_numbers(assess):
    steps = tuple(assess().values())
    html = DoctorReport(Checklist((), (steps[0], *steps[2:])))._repr_html_()
    assert f"Not needed here: 2. {steps[1].title}" in html
