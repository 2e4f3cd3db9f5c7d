"""Tests of recording, saving and loading incident folders."""

from __future__ import annotations

import math
from dataclasses import replace

import pytest

import meshlab
from fakes.probe_samples import UP, record_leader_failure, write_leader_failure
from meshlab.incident.collect.observe.connections import ObserverConnections
from meshlab.incident.collect.observe.probes import NoResponseError
from meshlab.incident.collect.observe.samples import read_samples
from meshlab.incident.pipeline import analyse_recording, read_incident
from meshlab.incident.record import Incident, begin_recording
from meshlab.incident.watch import UNHEALTHY_BASELINE_NOTE, record_cluster
from meshlab.model import InputError, Timeline
from support.sample_incidents import build_incident_from_samples


def test_incident_round_trips(tmp_path, cluster):
    incident = replace(
        build_incident_from_samples(record_leader_failure(), cluster, "night"), notes="paged at 03:12"
    )
    incident.save(tmp_path / "night")
    loaded = Incident.load(tmp_path / "night")
    assert loaded.timeline == incident.timeline
    assert loaded.topology.components == incident.topology.components
    assert (loaded.name, loaded.notes, loaded.folder) == ("night", "paged at 03:12", tmp_path / "night")


def test_recording_includes_log_rows(tmp_path, cluster):
    incident = analyse_recording(write_leader_failure(tmp_path), cluster, "raw")
    assert incident.timeline.downtime("vault") > 5
    assert [row.evidence for row in incident.rows] == ["logs/etcd-master-2.log:1"]
    assert incident.timeline.get_intervals("master-1")[1].evidence[0].startswith("samples.jsonl:")


def raise_interrupt(*_: object) -> None:
    raise KeyboardInterrupt


def test_ctrl_c_saves_recording(tmp_path, cluster):
    incident = record_cluster(
        ObserverConnections(cluster), tmp_path / "w", math.inf, gather=False, progress=raise_interrupt
    )
    loaded = Incident.load(tmp_path / "w")
    assert loaded.timeline == incident.timeline
    assert loaded.timeline.horizon < 60


class InitiallyUnresponsiveProbe:
    """A probe that times out until the progress callback has reported it as unresponsive `times` times."""

    kind = "machine"
    component = "master-1"

    def __init__(self, times: float) -> None:
        self.times = times
        self.report_count = 0

    def ask(self) -> dict[str, object]:
        if self.report_count < self.times:
            raise NoResponseError("no answer")
        return dict(UP[1])

    def progress(self, now: float, end: float, silent: str) -> None:
        self.report_count += bool(silent)


@pytest.mark.parametrize(
    ("times", "within_s", "outcome"), [(2, math.inf, "answered"), (math.inf, 0.0, "silent")]
)
def test_unhealthy_baseline_restarts_until_timeout(tmp_path, cluster, monkeypatch, times, within_s, outcome):
    probe = InitiallyUnresponsiveProbe(times)
    created = []
    monkeypatch.setattr(ObserverConnections, "build_probes", lambda _: created.append(probe) or (probe,))
    monkeypatch.setattr("meshlab.incident.watch.BASELINE_TIMEOUT_S", within_s)
    incident = record_cluster(
        ObserverConnections(cluster),
        tmp_path,
        math.inf,
        baseline_s=math.inf,
        until=lambda timeline: probe.report_count >= 2 and bool(timeline.get_intervals("master-1")),
        gather=False,
        progress=probe.progress,
    )
    samples = read_samples(tmp_path / "samples.jsonl").group_by_component("machine")["master-1"]
    assert {sample.outcome for sample in samples} == {outcome} and created == [probe]
    assert (incident.notes == UNHEALTHY_BASELINE_NOTE) is (outcome == "silent")


def test_interrupted_recording_is_readable(tmp_path, cluster):
    folder = write_leader_failure(tmp_path)
    with pytest.raises(InputError, match=r"cut short.*--spec SPEC"):
        read_incident(folder)
    begin_recording(folder, cluster, "night", {"profile": "embedded"})
    incident = read_incident(folder)
    assert incident.timeline == analyse_recording(folder, cluster).timeline
    assert (incident.name, incident.about["profile"]) == ("night", "embedded")
    assert "cut short" in incident.not_collected[0]


def test_non_incident_folder_is_rejected(tmp_path):
    with pytest.raises(InputError, match=r"incident\.json.*no such file"):
        Incident.load(tmp_path)
    (tmp_path / "incident.json").write_text("{}")
    with pytest.raises(InputError, match="not an incident"):
        Incident.load(tmp_path)


@pytest.mark.parametrize(
    ("name", "content", "words"),
    [
        ("rows.jsonl", b'{"t_lo": 1.0, "t_hi"', r"rows\.jsonl:1: not JSON"),
        ("rows.jsonl", b'{"foo": 1}\n', r"rows\.jsonl:1: not a row: it has no t_lo"),
        ("rows.jsonl", b"\x00\x01\xfe", r"rows\.jsonl:1: not JSON"),
        ("rows.jsonl", b"[" * 9_000, r"rows\.jsonl:1: nests deeper|rows\.jsonl:1: not JSON"),
        ("notes.md", b"first\nf\xfcr", r"notes\.md:2: not UTF-8 text"),
        ("timeline.json", b'{"origin": "observed", "horizon_s": NaN}', r"timeline\.json:1: not JSON: NaN"),
        (
            "timeline.json",
            b'{"origin": "observed", "horizon_s": 1.0, "epoch": 1e300, "intervals": []}',
            "epoch is not a valid",
        ),
        ("timeline.json", b'{"origin": "observed", "horizon_s": 1.0, "intervals": 7}', "not a timeline"),
        (
            "timeline.json",
            b'{"origin": "dreamt", "horizon_s": 1.0, "intervals": []}',
            "origin must be one of",
        ),
        ("incident.json", b"[" * 5_000, r"incident\.json:1"),
        ("incident.json", b'{"format": "meshlab-incident-1", "about": 7}', "`about`.*map"),
    ],
)
def test_corrupt_file_is_named_in_error(name, content, words, tmp_path, cluster):
    build_incident_from_samples(record_leader_failure(), cluster, "night").save(tmp_path)
    (tmp_path / name).write_bytes(content)
    with pytest.raises(InputError, match=words):
        Incident.load(tmp_path)


def test_talos_patches_stay_out_of_the_incident_folder(tmp_path):
    patch = {"machine": {"env": {"PROXY_PASSWORD": "correct-horse"}}}
    cluster = meshlab.reference().update("worker-1", patches=[patch])
    Incident("night", cluster, Timeline("observed", 0.0)).save(tmp_path)
    assert "correct-horse" not in (tmp_path / "topology.yaml").read_text()
