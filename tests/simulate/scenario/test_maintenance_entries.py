"""Drains and rolling operations in scenario files."""

from __future__ import annotations

import pytest

from meshlab.model import InputError
from meshlab.model.spec import reference
from meshlab.simulate.run.run import simulate
from meshlab.simulate.scenario.dump import dump_scenario
from meshlab.simulate.scenario.file import parse_scenario
from meshlab.simulate.scenario.scenario import Fault, Scenario

WORKERS = ("worker-1", "worker-2", "worker-3")


def parse_entry(entry: str) -> Scenario:
    return parse_scenario(f"horizon: 1h\nfaults:\n  - {{at: 1m, {entry}}}\n", reference())


@pytest.mark.parametrize(
    ("entry", "faults"),
    [
        ("drain: worker-1", [Fault.drain("worker-1", 60)]),
        ("drain: $worker, for: 10m, timeout: 90s", [Fault.drain("worker-1", 60, 600, 90)]),
        ("drain: $worker.all, stagger: 1m", [Fault.drain(name, 60 * n) for n, name in enumerate(WORKERS, 1)]),
        ("rolling-reboot: workers", [Fault.rolling_reboot("workers", at=60)]),
        ("rolling-reboot: $worker.all, parallel: 2", [Fault.rolling_reboot(*WORKERS, at=60, parallel=2)]),
        (
            "rolling-upgrade: [us-east-1a, $worker.all], timeout: 5m, on-timeout: reboot, delay: 30s",
            [
                Fault.rolling_upgrade(
                    "us-east-1a", *WORKERS, at=60, timeout=300, on_timeout="reboot", delay=30
                )
            ],
        ),
    ],
)
def test_entries_are_parsed_and_round_trip(entry: str, faults: list[Fault]) -> None:
    scenario = parse_entry(entry)
    assert list(scenario.faults) == faults
    assert parse_scenario(dump_scenario(scenario), reference()) == scenario


@pytest.mark.parametrize(
    ("entry", "word"),
    [
        ("drain: workers", "machine"),
        ("drain: [worker-1, worker-2]", "exactly one"),
        ("drain: worker-1, timeout: 0s", "timeout"),
        ("drain: worker-1, timeout: soon", "timeout"),
        ("drain: worker-1, parallel: 2", "parallel"),
        ("rolling-reboot: etcd", "machines"),
        ("rolling-reboot: wroker-1", "worker-1"),
        ("rolling-reboot: []", "no machines"),
        ("rolling-reboot: null", "list of names"),
        ("rolling-reboot: [[worker-1], {a: b}]", "list of names"),
        ("rolling-reboot: workers, for: 5m", "for"),
        ("rolling-reboot: $worker.all, stagger: 5m", "stagger"),
        ("rolling-reboot: workers, parallel: 0", "parallel"),
        ("rolling-reboot: workers, parallel: 1.5", "parallel"),
        ("rolling-reboot: workers, parallel: true", "parallel"),
        ("rolling-reboot: workers, parallel: [2]", "parallel"),
        ("rolling-reboot: workers, delay: -1m", "delay"),
        ("rolling-upgrade: workers, on-timeout: reboot", "timeout"),
        ("rolling-upgrade: workers, timeout: 5m, on-timeout: wait", "on-timeout"),
    ],
)
def test_a_bad_entry_is_refused_with_its_line(entry: str, word: str) -> None:
    with pytest.raises(InputError, match=word) as error:
        parse_entry(entry)
    assert {problem.line for problem in error.value.problems} == {3}


def test_an_option_is_located_on_its_own_line() -> None:
    text = "horizon: 1h\nfaults:\n  - at: 1m\n    rolling-upgrade: workers\n    parallel: all\n"
    with pytest.raises(InputError) as error:
        parse_scenario(text, reference())
    assert [problem.line for problem in error.value.problems] == [5]


@pytest.mark.parametrize(
    "fault",
    [
        Fault.rolling_reboot(at=0),
        Fault.rolling_reboot("workers", at=0, parallel=0),
        Fault.drain("worker-1", 0, timeout=float("nan")),
    ],
)
def test_faults_built_in_python_are_checked(fault: Fault) -> None:
    with pytest.raises(InputError):
        simulate(reference(), Scenario("test", 60, [fault]), replicates=1)
