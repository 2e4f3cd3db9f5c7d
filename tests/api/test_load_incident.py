"""`meshlab.load_incident` and drills, as a notebook uses them."""

from __future__ import annotations

import gc
import shutil
import tempfile
from pathlib import Path

import pandas as pd
import pytest
from matplotlib.figure import Figure

import meshlab
from fakes.fake_operations import make_fast_target
from fakes.probe_samples import write_leader_failure
from meshlab.api.incidents.drill import Drill, drill
from meshlab.incident.record import begin_recording
from meshlab.live.target import Target
from meshlab.model import InputError, MeshlabError
from meshlab.model.spec import data_file

EXAMPLE = data_file("examples/slow-disk")
ROUTINE = '{"level":"info","ts":"2026-03-10T03:10:04.003Z","caller":"mvcc/index.go:214","msg":"compact tree index"}\n'


@pytest.fixture(scope="module")
def example():
    return meshlab.load_incident("slow-disk")


def stat_files(folder):
    return {path: (path.stat().st_mtime_ns, path.stat().st_size) for path in folder.rglob("*")}


def load_text(folder, text):
    (folder / "etcd.log").write_text(text)
    return meshlab.load_incident(folder / "etcd.log")


def write_unfinished_recording(folder):
    folder.mkdir()
    write_leader_failure(folder)
    begin_recording(folder, meshlab.reference(), "night", {})
    return folder


def test_the_example_is_diagnosed_with_its_evidence(example):
    causes = example.causes()
    assert causes.loc[1, ["kind", "components"]].tolist() == ["slow-disk", "cp-1"]
    assert causes["probability"].sum() == pytest.approx(1)
    cited = {f"{row.file}:{row.line}" for row in example.logs(cause=1).itertuples()}
    assert cited >= set(causes.loc[1, "evidence"].split(", "))
    assert example.to_frame().set_index("kind").loc["election", "duration_s"] == pytest.approx(1.5, abs=0.1)
    assert example.outages().to_frame().loc["etcd", "observed_at_least_s"] == pytest.approx(1.5, abs=0.1)
    assert example.actions().to_frame()["kind"].tolist() == ["now", "never"]
    assert len(repr(example)) < 2000


def test_every_line_has_its_original_text_file_and_number(example):
    written = {
        (path.relative_to(EXAMPLE).as_posix(), number): text
        for path in EXAMPLE.rglob("*.*")
        for number, text in enumerate(path.read_text().splitlines(), 1)
    }
    logs = example.logs()
    assert {(row.file, row.line): row.text for row in logs.itertuples()} == written
    assert logs["time"].dropna().is_monotonic_increasing
    assert logs["time"].iloc[0] == pd.Timestamp("2026-03-10 03:10:04.003Z")


def test_filters(example):
    logs = example.logs()
    assert len(example.logs(level="warning")) == (logs["level"] >= "warning").sum() > 0
    assert set(example.logs(component=["cp-[23]", "worker-1"])["component"]) == {"cp-2", "cp-3", "worker-1"}
    assert example.logs(contains="BECAME LEADER")["component"].tolist() == ["cp-2"]
    assert len(example.logs(since="2026-03-10 03:15", until="2026-03-10T04:16+01:00")) == 6
    nothing = example.logs(program="kubelet", parsed=False)
    assert nothing.empty and nothing.dtypes.astype(str).equals(logs.dtypes.astype(str))


def test_all_unparsed_lines_are_listed_and_secrets_are_masked(tmp_path):
    token = "hvs." + "CAESIJ7x" * 8
    incident = load_text(tmp_path, ROUTINE.replace('index"', f'{token}"') + f"we tried {token}\n" * 1100)
    assert incident.logs(parsed=False)["line"].tolist() == list(range(2, 1102))
    assert incident.files().loc["etcd.log", "unparsed_lines"] == 1100
    assert token not in incident.logs().to_csv() + incident.report(tmp_path / "r.html").read_text()


def test_an_archive_is_left_alone_and_the_working_copy_is_removed(tmp_path, monkeypatch):
    bundle = shutil.make_archive(str(tmp_path / "user" / "support"), "zip", EXAMPLE)
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    before = stat_files(tmp_path)
    incident = meshlab.load_incident(bundle)
    assert incident.causes().loc[1, "components"] == "cp-1"
    del incident
    gc.collect()
    assert stat_files(tmp_path) == before


def test_a_store_is_reopened_or_parsed_again_without_being_changed(example, tmp_path):
    store = tmp_path / "store"
    meshlab.load_incident("slow-disk", store=store)
    before = stat_files(store)
    reopened = meshlab.load_incident(store)
    later = meshlab.load_incident(store, since="2026-03-10 03:18")
    pd.testing.assert_frame_equal(reopened.causes(), example.causes())
    pd.testing.assert_frame_equal(later.logs(), example.logs())
    assert later.to_frame().empty
    assert "](store/sources/cp-1/" in reopened.report(tmp_path / "r.md").read_text()
    assert stat_files(store) == before


def test_a_cluster_that_does_not_match_the_logs_is_pointed_out():
    cluster = meshlab.reference()
    aliases = {f"cp-{n}": f"master-{n}" for n in (1, 2, 3)}
    assert any("aliases=" in note for note in meshlab.load_incident("slow-disk", cluster).notes)
    mapped = meshlab.load_incident("slow-disk", cluster, aliases=aliases)
    assert mapped.causes().loc[1, "components"] == "master-1"
    assert not any("aliases=" in note for note in mapped.notes)


def test_logs_of_a_few_known_machines_need_no_aliases():
    assert not any("aliases=" in note for note in meshlab.load_incident("lost-replica", "hardened").notes)


@pytest.mark.parametrize(
    ("text", "kinds"), [(ROUTINE, {"unknown", "no-fault"}), ("a shopping list\n", set())]
)
def test_healthy_or_unrecognised_input_names_no_fault(tmp_path, text, kinds):
    incident = load_text(tmp_path, text)
    assert set(incident.causes()["kind"]) == kinds
    assert "%" not in repr(incident)
    assert incident.to_frame().empty and incident.actions().to_frame().empty and incident.logs(cause=1).empty
    assert incident.logs()["text"].tolist() == [text.strip()]
    assert not incident.plot().axes[0].patches


def test_empty_input_is_an_error(tmp_path):
    with pytest.raises(InputError, match="empty"):
        meshlab.load_incident(tmp_path)
    with pytest.raises(InputError, match="empty"):
        load_text(tmp_path, "")


@pytest.mark.parametrize(
    ("call", "pattern"),
    [
        (lambda _: meshlab.load_incident("slow-dsk"), "'slow-disk'"),
        (lambda _: meshlab.load_incident([EXAMPLE, EXAMPLE / "cp-11"]), "cp-11"),
        (lambda _: meshlab.load_incident([]), "^source"),
        (lambda _: meshlab.load_incident(EXAMPLE, timezone="Mars"), "^timezone"),
        (lambda _: meshlab.load_incident(EXAMPLE, since="2026-04-01"), "^since"),
        (lambda incident: incident.logs(component="wroker-1"), "'worker-1'"),
        (lambda incident: incident.logs(level="warn"), "'warning'"),
        (lambda incident: incident.logs(since="yesterday"), "^since"),
        (lambda incident: incident.logs(cause=0), "^cause"),
        (lambda incident: incident.report("report.pdf"), r"\.html"),
        (lambda incident: incident.widget("episode"), "'episodes'"),
        (lambda incident: incident.select(9), "^episode"),
        (lambda incident: incident.select(1, at="2026-03-10"), "^episode"),
        (lambda incident: incident.select(at="noon"), "^at"),
        (lambda _: meshlab.load_incident(EXAMPLE, rules=[]), "^rules"),
    ],
)
def test_errors_name_the_argument_or_the_nearest_value(example, call, pattern):
    with pytest.raises(MeshlabError, match=pattern):
        call(example)


def test_plot_widget_and_markdown(example, tmp_path):
    ax = Figure().subplots()
    assert example.plot(ax) is ax
    assert len(ax.containers) == len(example.to_frame())
    assert "slow fdatasync" in example.widget().widget().children[-1].value
    path = example.report(tmp_path / "new" / "report.md")
    assert isinstance(path, Path) and {file.name for file in path.parent.glob("[!.]*")} == {
        "report.md",
        "report-appendix.md",
        "report-figure.png",
    }
    assert "Time to detect" in path._repr_html_()
    assert "etcd.log:" in path.read_text() and "sources/" not in path.read_text()


def test_a_file_name_need_not_be_a_valid_cluster_name(tmp_path):
    (tmp_path / "_März (1).log").write_text(ROUTINE)
    assert "März (1)" in meshlab.load_incident(tmp_path / "*.log").report(tmp_path / "r.html").read_text()


def test_file_names_are_escaped(tmp_path):
    (tmp_path / "<img src=x>.log").touch()
    html = meshlab.load_incident([EXAMPLE, tmp_path])._repr_html_()
    assert "&lt;img" in html and "<img" not in html


@pytest.mark.long
@pytest.mark.nightly
def test_a_recording_is_explained_without_being_changed(tmp_path):
    folder = write_unfinished_recording(tmp_path / "night")
    before = stat_files(folder)
    incident = meshlab.load_incident(folder)
    assert incident.causes().loc[1, "components"] == "master-1"
    assert incident.outages().to_frame().loc["vault", ["observed_s", "predicted_p50_s"]].min() > 5
    assert incident.widget().predicted is not None
    ax = Figure().subplots()
    assert incident.plot(ax).patches
    assert "data:image/png" in incident.report(tmp_path / "r.html").read_text()
    assert 'type="range"' in incident.export_replay(tmp_path / "p.html").read_text()
    assert stat_files(folder) == before


def test_a_drill_injects_one_fault_by_role_and_returns_the_recording(tmp_path, monkeypatch):
    injected = []
    written = {}

    def watch(topology, target, folder, *, progress, **_):
        for now in (1.0, 11.0, 12.0):
            progress(now, 75.0, "")
        written.update(stat_files(write_unfinished_recording(folder)))

    monkeypatch.setattr("meshlab.incident.watch.watch", watch)
    monkeypatch.setattr(Drill, "_replace_traffic", lambda *_: {})
    monkeypatch.setattr(Drill, "_post_fault", lambda _, body: injected.append(body))
    prepared = drill(
        meshlab.reference(),
        make_fast_target(tmp_path / "state"),
        machine="worker",
        fault="restart",
        folder=tmp_path / "d",
    )
    assert injected == []
    assert prepared.run().recorded
    assert injected == [{"fault": "restart", "component": "worker-1"}]
    assert stat_files(prepared.folder) == written


def test_a_drill_rejects_other_targets_and_bad_options(tmp_path):
    cluster = meshlab.reference()
    for target in (None, Target(name="live", directory=tmp_path)):
        with pytest.raises(MeshlabError, match="emulate"):
            drill(cluster, target)
    for options, pattern in [
        ({"machine": "wroker"}, "'worker'"),
        ({"fault": "restrat"}, "'restart'"),
        ({"duration": "5s"}, "baseline"),
    ]:
        with pytest.raises(MeshlabError, match=pattern):
            drill(cluster, make_fast_target(tmp_path / "state"), **options)


def test_the_outages_show_the_chains_that_were_down_and_fold_the_rest() -> None:
    incident = meshlab.load_incident(data_file("examples") / "lost-site", cluster=meshlab.load("hardened"))
    outages = incident.outages()
    visible, _, folded = outages._repr_html_().partition("<details>")
    for service, verdict in outages.to_frame()["verdict"].items():
        assert (service in outages.title) == (service in visible) == (verdict == "down")
        assert service in visible + folded
    assert "metrics.csv" in incident._repr_html_() and "Z,0,1," not in incident._repr_html_()
