"""Help text, former flag names, and the concise progress display."""

from __future__ import annotations

import re
import time
from collections.abc import Callable
from pathlib import Path

import pytest
from command_line import CliResult

from meshlab import reference
from meshlab.api.provisioning.options import build_request
from meshlab.model import InputError
from meshlab.provision.plan.plan import Plan
from meshlab.provision.request import PlanRequest
from meshlab.provision.run.progress import SLOW_THRESHOLD_RANGE_S, PhaseReporter
from meshlab.provision.state.records import Record, RecordKind
from support.blank_steps import make_blank_step


@pytest.mark.parametrize("command", ["", "apply", "pause", "latency", "incident", "emulate", "emulate up"])
def test_help_shows_no_python_types(meshlab: Callable[..., CliResult], command: str) -> None:
    text = meshlab(*command.split(), "--help").stdout
    assert "Usage:" in text and not re.search(r"<\w|x>=", text)


@pytest.mark.parametrize(
    ("option", "field", "value"),
    [
        ("wipe_ephemeral", "wipe_ephemeral", "master-1"),
        ("snapshot", "save", "vault"),
        ("repair_members", "repair_members", True),
        ("sync_clocks", "sync_clocks", True),
        ("migrate_seal", "migrate_seal", True),
    ],
)
def test_the_flag_and_the_keyword_select_the_same_operation(
    meshlab: Callable[..., CliResult],
    monkeypatch: pytest.MonkeyPatch,
    option: str,
    field: str,
    value: str | bool,
) -> None:
    requests = []

    def record(self: PlanRequest, *_: object) -> None:
        requests.append(self)
        raise KeyboardInterrupt

    monkeypatch.setattr(PlanRequest, "plan", record)
    monkeypatch.setattr("meshlab.commands.bringup.options.select_target", lambda topology, *_: topology)
    args = ["apply", "reference", "--" + option.replace("_", "-"), *([] if value is True else [value])]
    meshlab(*args)
    requests.append(build_request(reference(), {option: value}))
    assert requests == [PlanRequest(**{field: value})] * 2
    assert requests[0].format_command("reference").split() == ["meshlab", *args]


def test_snapshot_names_a_file_only_in_a_recovery() -> None:
    assert PlanRequest(recover="etcd", snapshot=Path("etcd")).snapshot == Path("etcd")
    with pytest.raises(InputError, match="--recover"):
        PlanRequest(snapshot=Path("etcd.db"))


def test_capacity_hides_distant_limits(meshlab: Callable[..., CliResult]) -> None:
    args = ("capacity", "reference", "--samples", "100")
    brief = meshlab(*args).stdout
    full = meshlab(*args, "--verbose").stdout
    assert "--verbose" in brief and len(brief.splitlines()) <= 25
    assert "endurance" in full and "endurance" not in brief


def make_phase_reporter(operation: str = "aws.vpc") -> tuple[PhaseReporter, list[str], list[str]]:
    steps = tuple(make_blank_step(operation, id=n, system="aws", title=f"Step {n}") for n in "ab")
    plan = Plan("Test", "bring-up", "hybrid", "embedded", "direct", steps)
    lines = []
    status = []
    return PhaseReporter(plan, (), lines.append, status.append, dict.fromkeys("ab", "Network")), lines, status


def test_a_healthy_run_prints_one_line_per_phase() -> None:
    reporter, lines, status = make_phase_reporter()
    reporter.handle_event(Record(1, "run", "a", RecordKind.PROGRESS, text="polling"))
    reporter.refresh(0.0)
    assert "Step a" in status[-1]
    reporter.handle_event(Record(2, "run", "a", RecordKind.RESULT, text=""))
    reporter.handle_event(Record(3, "run", "b", RecordKind.ADOPTED, text="exists"))
    reporter.refresh(float("inf"))
    reporter.flush()
    assert lines == ["2 of 2 steps  Network: done"]


def test_retries_are_reported_once_per_step() -> None:
    reporter, lines, _ = make_phase_reporter()
    for number, step in enumerate("aab"):
        reporter.handle_event(Record(number, "run", step, RecordKind.FAILED, text=f"timeout {number}"))
    assert [line[-1] for line in lines] == ["0", "2"]


def test_a_slow_step_reports_its_latest_reason_once() -> None:
    reporter, lines, _ = make_phase_reporter()
    for reason in ("first", "latest"):
        reporter.handle_event(Record(1, "run", "a", RecordKind.PROGRESS, text=reason))
    for now in [time.monotonic() + SLOW_THRESHOLD_RANGE_S[1]] * 2:
        reporter.refresh(now)
    assert len(lines) == 1 and lines[0].endswith("Step a: latest")


@pytest.mark.parametrize(
    ("operation", "kind", "text"),
    [
        *(
            ("aws.vpc", kind, "details")
            for kind in (RecordKind.FAILED, RecordKind.REFUSED, RecordKind.NEEDS_YOU, RecordKind.RESULT)
        ),
        ("aws.vpc", RecordKind.PROGRESS, "FAILED: a check"),
        ("kubernetes.pod-network", RecordKind.PROGRESS, "install cilium"),
    ],
)
def test_problems_results_and_manual_steps_always_show(operation: str, kind: RecordKind, text: str) -> None:
    reporter, lines, _ = make_phase_reporter(operation)
    reporter.handle_event(Record(1, "run", "a", kind, text=text))
    assert len(lines) == 1 and lines[0].endswith(text)
