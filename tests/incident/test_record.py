"""Tests of recording, saving and loading incident folders."""

from __future__ import annotations

import math
from dataclasses import replace

import pytest

from fakes.watching import UP, master_1_dies, raw_folder
from meshlab.incident.collect.observe.connections import Connections
from meshlab.incident.collect.observe.probes import Silent
from meshlab.incident.collect.observe.samples import read_samples
from meshlab.incident.pipeline import of_watch, read_incident
from meshlab.incident.record import Incident, begin, from_samples
from meshlab.incident.watch import NOT_CALM, watch_through
from meshlab.model import InputError


def test_an_incident_comes_back_as_it_was_saved(tmp_path, cluster):
    incident = replace(from_samples(master_1_dies(), cluster, "night"), notes="paged at 03:12")
    incident.save(tmp_path / "night")
    loaded = Incident.load(tmp_path / "night")
    assert loaded.timeline == incident.timeline
    assert loaded.topology.components == incident.topology.components
    assert (loaded.name, loaded.notes, loaded.folder) == ("night", "paged at 03:12", tmp_path / "night")


def test_raw_files_become_an_incident_with_the_logs_in_its_timeline(tmp_path, cluster):
    incident = of_watch(raw_folder(tmp_path), cluster, "raw")
    assert incident.timeline.downtime("vault") > 5
    assert [row.evidence for row in incident.rows] == ["logs/etcd-master-2.log:1"]
    assert incident.timeline.of("master-1")[1].evidence[0].startswith("samples.jsonl:")


def interrupted(*_: object) -> None:
    raise KeyboardInterrupt


def test_ctrl_c_ends_a_watch_and_what_was_seen_is_kept(tmp_path, cluster):
    incident = watch_through(
        Connections(cluster), tmp_path / "w", math.inf, gather=False, progress=interrupted
    )
    loaded = Incident.load(tmp_path / "w")
    assert loaded.timeline == incident.timeline
    assert loaded.timeline.horizon < 60


class Wakes:
    """A probe that times out until the progress callback has reported it as unresponsive `times` times."""

    kind = "machine"
    component = "master-1"

    def __init__(self, times: float) -> None:
        self.times = times
        self.told = 0

    def ask(self) -> dict[str, object]:
        if self.told < self.times:
            raise Silent("no answer")
        return dict(UP[1])

    def progress(self, now: float, end: float, silent: str) -> None:
        self.told += bool(silent)


@pytest.mark.parametrize(
    ("times", "within_s", "outcome"), [(2, math.inf, "answered"), (math.inf, 0.0, "silent")]
)
def test_a_watch_that_should_begin_calm_is_begun_anew_but_not_for_ever(
    tmp_path, cluster, monkeypatch, times, within_s, outcome
):
    probe = Wakes(times)
    created = []
    monkeypatch.setattr(Connections, "probes", lambda _: created.append(probe) or (probe,))
    monkeypatch.setattr("meshlab.incident.watch.CALM_WITHIN_S", within_s)
    incident = watch_through(
        Connections(cluster),
        tmp_path,
        math.inf,
        calm_s=math.inf,
        until=lambda timeline: probe.told >= 2 and bool(timeline.of("master-1")),
        gather=False,
        progress=probe.progress,
    )
    samples = read_samples(tmp_path / "samples.jsonl").of("machine")["master-1"]
    assert {sample.outcome for sample in samples} == {outcome} and created == [probe]
    assert (incident.notes == NOT_CALM) is (outcome == "silent")


def test_a_watch_that_was_killed_is_read_from_its_samples(tmp_path, cluster):
    folder = raw_folder(tmp_path)
    with pytest.raises(InputError, match=r"cut short.*--spec SPEC"):
        read_incident(folder)
    begin(folder, cluster, "night", {"profile": "embedded"})
    incident = read_incident(folder)
    assert incident.timeline == of_watch(folder, cluster).timeline
    assert (incident.name, incident.about["profile"]) == ("night", "embedded")
    assert "cut short" in incident.not_collected[0]


def test_a_folder_that_is_no_incident_is_named(tmp_path):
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
def test_a_damaged_file_of_an_incident_is_named(name, content, words, tmp_path, cluster):
    from_samples(master_1_dies(), cluster, "night").save(tmp_path)
    (tmp_path / name).write_bytes(content)
    with pytest.raises(InputError, match=words):
        Incident.load(tmp_path)
