"""Test the observer's polling threads and samples file."""

from __future__ import annotations

import itertools
import json
import threading
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

from meshlab.incident.collect.observe.observer import Observer
from meshlab.incident.collect.observe.probes import NoResponseError, ProbePathError, ProbeRefusedError
from meshlab.incident.collect.observe.samples import ProbeSample, SampleLog, read_samples
from meshlab.model import InputError
from support.clock import WAIT_TIMEOUT_S, until


@dataclass
class FakeProbe:
    """A probe that returns or raises a fixed result, optionally waiting for `gate` first."""

    kind: str
    component: str
    result: Mapping[str, Any] | Exception = field(default_factory=dict)
    gate: threading.Event | None = None

    def ask(self) -> Mapping[str, Any]:
        if self.gate is not None:
            self.gate.wait(WAIT_TIMEOUT_S)
        if isinstance(self.result, Exception):
            raise self.result
        return self.result


def test_late_wakeup_is_recorded_as_overload(tmp_path: Path):
    ticks = itertools.count()

    class DelayedObserver(Observer):
        @property
        def now(self) -> float:
            return float(next(ticks))

    observer = DelayedObserver([], tmp_path / "s.jsonl")
    observer.start()
    until(lambda: observer.samples().items, "the observer writes down that it is late")
    observer.stop()
    first = observer.samples().items[0]
    assert (first.probe, first.component) == ("observer", "observer")
    assert first.answer["late_s"] > 0.5 and first.answer["load"] >= 0


def test_hung_probe_does_not_block_others(tmp_path: Path):
    gate = threading.Event()
    probes = [
        FakeProbe("machine", "master-1", gate=gate),
        *(FakeProbe("machine", f"worker-{n}", {"stage": "running"}) for n in range(5)),
    ]
    observer = Observer(probes, tmp_path / "s.jsonl", interval_s=0.05)
    observer.start()

    def has_enough_samples() -> bool:
        samples = observer.samples().group_by_component("machine")
        return all(len(samples.get(f"worker-{n}", ())) >= 4 for n in range(5))

    observer.watch(WAIT_TIMEOUT_S, until=has_enough_samples)
    observer.stop(timeout_s=0.2)
    until(
        lambda: (
            [thread.name for thread in observer._threads if thread.is_alive()] == ["observe-machine-master-1"]
        ),
        "all to end but the one that waits",
    )
    gate.set()
    assert has_enough_samples()
    assert "master-1" not in observer.samples().group_by_component("machine")


@pytest.mark.parametrize(
    ("error", "outcome"),
    [
        (NoResponseError("time-out"), "silent"),
        (ProbeRefusedError("no leader", {"code": 500}), "refused"),
        (ProbePathError("API away"), "no-path"),
        (RuntimeError("odd"), "refused"),
    ],
)
def test_probe_errors_map_to_outcomes(tmp_path: Path, error: Exception, outcome: str):
    with Observer([FakeProbe("vault", "master-1", error)], tmp_path / "s.jsonl", interval_s=0.05) as observer:
        observer.watch(WAIT_TIMEOUT_S, until=lambda: bool(observer.samples().items))
    sample = observer.samples().items[0]
    assert sample.outcome == outcome
    assert str(error) in sample.error


def test_sample_line_numbers_match_file(tmp_path: Path):
    with Observer(
        [FakeProbe("machine", f"m{n}") for n in range(4)], tmp_path / "s.jsonl", interval_s=0.02
    ) as observer:
        observer.watch(WAIT_TIMEOUT_S, until=lambda: len(observer.samples().items) > 20)
    lines = (tmp_path / "s.jsonl").read_text().splitlines()
    for sample in observer.samples().items:
        assert json.loads(lines[sample.line - 1])["component"] == sample.component


def test_truncated_last_line_is_ignored(tmp_path: Path):
    path = tmp_path / "s.jsonl"
    with SampleLog(path, epoch=1.0, interval=0.5) as log:
        log.append(ProbeSample("machine", "a", 0.0, 0.1, "answered"))
    path.write_text(path.read_text() + '{"probe":"machine","comp')
    assert len(read_samples(path).items) == 1


def test_malformed_line_error_has_line_number(tmp_path: Path):
    path = tmp_path / "s.jsonl"
    path.write_text('{"format":"meshlab-samples-1","epoch":1,"interval_s":1}\nnonsense\n{"ended_s":3}\n')
    with pytest.raises(InputError, match=r"s\.jsonl:2"):
        read_samples(path)


def test_file_without_header_is_rejected(tmp_path: Path):
    path = tmp_path / "x.jsonl"
    path.write_text("{}\n")
    with pytest.raises(InputError, match="not a file of samples"):
        read_samples(path)


def test_progress_lists_unresponsive_probes(tmp_path: Path):
    reports: list[str] = []
    with Observer(
        [FakeProbe("machine", "master-1", NoResponseError("x"))], tmp_path / "s.jsonl", interval_s=0.05
    ) as observer:
        observer.watch(
            WAIT_TIMEOUT_S,
            lambda done, total, unresponsive: reports.append(unresponsive),
            until=lambda: "machine of master-1" in reports,
        )
    assert "machine of master-1" in reports
