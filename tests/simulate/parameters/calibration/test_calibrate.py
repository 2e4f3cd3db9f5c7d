"""End-to-end tests of calibration and the ``meshlab calibrate`` command."""

from __future__ import annotations

import json
import sys
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest

from meshlab.commands import cli
from meshlab.model import Distribution, InputError, Interval, State, Timeline
from meshlab.model.spec import data_file, dump, load, parse, reference
from meshlab.simulate.parameters import Parameters
from meshlab.simulate.parameters.calibration.calibrate import apply_calibration, calibrate
from meshlab.simulate.parameters.calibration.histories import RecordedTimeline
from meshlab.simulate.parameters.calibration_file import Calibration
from meshlab.simulate.run.run import simulate
from meshlab.simulate.scenario.scenario import Fault, Scenario
from support.histograms import count_into_buckets

EPOCH = 1_760_000_000.0
SPEC = str(data_file("reference.yaml"))


def make_reboot_timeline(machine: str = "master-1", boot_s: float = 45.0) -> Timeline:
    intervals = (
        Interval(machine, State.UP, 0.0, 100.0),
        Interval(machine, State.BOOTING, 100.0, 100.0 + boot_s, "rebooted"),
        Interval(machine, State.UP, 100.0 + boot_s, 300.0, "back"),
        Interval("vault", State.UP, 0.0, 100.0),
        Interval("vault", State.NO_LEADER, 100.0, 111.0, "the active pod is gone"),
        Interval("vault", State.UP, 111.0, 300.0, "another is active"),
    )
    return Timeline("executed", 300.0, intervals, epoch=EPOCH)


def make_fsync_scrape(machine_median: float = 0.002) -> str:
    rng = np.random.default_rng(4)
    values = np.asarray(Distribution.lognormal(machine_median, 0.5).sample(rng, 3000))
    histogram = count_into_buckets(values, tuple(0.001 * 2**k for k in range(14)))
    rows, cumulative = [f"# scraped at: {EPOCH}"], 0
    for upper, count in zip((*histogram.edges[1:-1], "+Inf"), histogram.counts, strict=True):
        cumulative += count
        rows.append(f'etcd_disk_wal_fsync_duration_seconds_bucket{{le="{upper}"}} {cumulative}')
    return "\n".join([*rows, f"etcd_disk_wal_fsync_duration_seconds_sum {histogram.total}"]) + "\n"


def run_cli(*arguments: str) -> None:
    cli.app(list(arguments), standalone_mode=False)


def write_evidence(folder: Path) -> Path:
    folder.mkdir()
    (folder / "run.json").write_text(make_reboot_timeline().to_json(), encoding="utf-8")
    (folder / "master-2.prom").write_text(make_fsync_scrape(), encoding="utf-8")
    return folder


def test_command_writes_values_with_sources(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    evidence_dir = write_evidence(tmp_path / "measured")
    out = tmp_path / "out.yaml"
    run_cli("calibrate", SPEC, "--from", str(evidence_dir), "-o", str(out), "--json")
    document = json.loads(capsys.readouterr().out)
    assert document["read"] == [str(evidence_dir)]
    fits = {fit["name"]: fit for fit in document["fits"]}
    assert {"machine.master-1.boot", "machine.master-2.fsync", "raft.vault.leaderless"} <= fits.keys()
    fsync = fits["machine.master-2.fsync"]
    assert fsync["replaced"]["value"] == "lognormal 0.00066 0.33"
    assert fsync["evidence"] == [
        {
            "file": str(evidence_dir / "master-2.prom"),
            "line": 2,
            "what": "etcd_disk_wal_fsync_duration_seconds",
            "count": 3000,
            "date": "2025-10-09",
        }
    ]
    assert fsync["interval"]["low"] < 0.002 < fsync["interval"]["high"]
    spec = load(out)
    assert (
        spec.machine("master-2").fsync.source.startswith("[M] median")
        and "master-2.prom:2" in spec.machine("master-2").fsync.source
    )
    assert spec.machine("master-3") == reference().machine("master-3")
    table = Parameters.for_topology(spec).with_file(out.with_suffix(".calibration.json"))
    assert table["machine.master-1.boot"].source.startswith("[M] median")
    assert "run.json" in table["raft.vault.leaderless"].source


def test_reloaded_spec_simulates_identically(tmp_path: Path) -> None:
    calibration = calibrate(reference(), histories=[RecordedTimeline(make_reboot_timeline(), "run.json")])
    spec = parse(dump(apply_calibration(reference(), calibration)))
    reloaded = parse(dump(spec))
    assert dump(spec) == dump(reloaded) and spec == reloaded
    path = tmp_path / "c.json"
    path.write_text(calibration.to_json(), encoding="utf-8")
    in_memory = Parameters.for_topology(spec).with_rows(calibration.rows())
    from_file = Parameters.for_topology(reloaded).with_file(path)
    assert in_memory == from_file
    scenario = Scenario("reboot", 900.0, (Fault.restart("master-1", at=60.0),))
    first = simulate(spec, scenario, replicates=4, parameters=in_memory)
    assert first.timelines == simulate(reloaded, scenario, replicates=4, parameters=from_file).timelines
    before = simulate(reference(), scenario, replicates=4)
    assert first.timelines != before.timelines


def test_calibration_round_trips_exactly() -> None:
    calibration = calibrate(reference(), histories=[RecordedTimeline(make_reboot_timeline(), "run.json")])
    reloaded = Calibration.parse(calibration.to_json())
    assert reloaded.to_json() == calibration.to_json() and reloaded.rows() == calibration.rows()


def test_spec_records_reliability_with_source() -> None:
    year = 31_557_600.0
    intervals = (
        Interval("us-east-1--dc-1", State.UP, 0.0, 1e6),
        Interval("us-east-1--dc-1", State.DOWN, 1e6, 1e6 + 600.0, "nothing gets through"),
        Interval("us-east-1--dc-1", State.UP, 1e6 + 600.0, year, "healed"),
    )
    timeline = Timeline("observed", year, intervals, epoch=EPOCH)
    calibration = calibrate(reference(), histories=[RecordedTimeline(timeline, "year.json")])
    link = parse(dump(apply_calibration(reference(), calibration)))["us-east-1--dc-1"]
    original = reference()["us-east-1--dc-1"]
    assert link.reliability is not None and original.reliability is not None
    assert link.reliability.rate != original.reliability.rate
    assert link.reliability.low < link.reliability.rate < link.reliability.high
    assert "year.json" in link.source and "year.json" in link.reliability.repair.source


def test_unattributed_or_missing_input_is_rejected(tmp_path: Path) -> None:
    path = tmp_path / "metrics.prom"
    path.write_text(make_fsync_scrape(), encoding="utf-8")
    with pytest.raises(InputError, match=r"which machine.*--from master-1="):
        run_cli("calibrate", SPEC, "--from", str(path))
    run_cli("calibrate", SPEC, "--from", f"master-3={path}", "-o", str(tmp_path / "c.json"))
    assert "machine.master-3.fsync" in Calibration.parse((tmp_path / "c.json").read_text())
    with pytest.raises(InputError, match="no measurements"):
        run_cli("calibrate", SPEC)
    with pytest.raises(InputError, match="no such file"):
        run_cli("calibrate", SPEC, "--from", str(tmp_path / "none"))
    with pytest.raises(InputError, match=r"\.json or \.yaml"):
        run_cli("calibrate", SPEC, "--from", str(path), "-o", "x.csv")
    (tmp_path / "empty").mkdir()
    with pytest.raises(InputError, match="empty: no measurements"):
        run_cli("calibrate", SPEC, "--from", str(tmp_path / "empty"))


def test_journal_durations_exclude_retried_steps(tmp_path: Path) -> None:
    from meshlab.commands.validation.calibration import load_measurements
    from meshlab.provision.plan.plan import Plan
    from meshlab.provision.plan.step import Effect, Step
    from meshlab.provision.state.journal import Journal
    from meshlab.provision.state.records import RecordKind
    from meshlab.provision.state.workspace import Workspace

    def step(name: str, *effects: Effect) -> Step:
        return Step(
            id=f"talos/{name}", system="talos", title=name, why="", operation="talos.reboot", effects=effects,
            duration=Distribution.lognormal(90.0, 0.35, "facts 5.3 [E]"),
        )  # fmt: skip

    steps = (step("one", Effect("master-1", State.BOOTING)), step("two"))
    plan = Plan(
        name="p", purpose="maintenance", cluster="hybrid", target="embedded", mode="direct", life=0, serial=0,
        steps=steps, actions={}, reasons={},
    )  # fmt: skip
    workspace = Workspace(tmp_path)
    folder = workspace.run(plan.run)
    folder.path.mkdir(parents=True)
    plan.save(folder.plan)
    now = [EPOCH]
    with Journal(workspace.journal, clock=lambda: now[0]) as journal:
        journal.acquire_lease(lambda stands_until: 0.0)
        for name, kind, time in (
            ("talos/one", RecordKind.INTENT, 0.0),
            ("talos/one", RecordKind.RESULT, 62.0),
            ("talos/two", RecordKind.INTENT, 70.0),
            ("talos/two", RecordKind.FAILED, 80.0),
            ("talos/two", RecordKind.INTENT, 90.0),
            ("talos/two", RecordKind.RESULT, 99.0),
        ):
            now[0] = EPOCH + time
            journal.add(plan.run, name, kind)
    inputs = load_measurements([str(folder.path)], reference())
    assert [(s.kind, s.end - s.start, s.line) for s in inputs.steps] == [("talos.reboot", 62.0, 2)]
    fitted = calibrate(reference(), histories=inputs.histories, steps=inputs.steps)
    assert fitted["step.talos.reboot"].replaced is not None
    assert 60.0 < fitted["step.talos.reboot"].value.a < 90.0
    boot = fitted["machine.master-1.boot"]
    assert 62.0 < boot.value.a < 90.0 and boot.evidence[0].file.endswith("journal.sqlite")


def test_invalid_calibration_file_is_rejected(tmp_path: Path) -> None:
    path = tmp_path / "x.json"
    for text, message in (("{", "x.json:1: not JSON"), ("{}", "`format` must be 'meshlab-calibration-1'")):
        path.write_text(text, encoding="utf-8")
        with pytest.raises(InputError, match=message):
            Parameters.defaults().with_file(path)
    calibration = calibrate(
        reference(), histories=[RecordedTimeline(make_reboot_timeline(), "run.json")]
    ).to_dict()
    path.write_text(json.dumps(calibration | {"fits": [{}]}), encoding="utf-8")
    with pytest.raises(InputError, match="is damaged"):
        Parameters.defaults().with_file(path)
    csv = tmp_path / "own.csv"
    csv.write_text(
        "name,value,unit,low,high,source,meaning\nvault.mount,gamma 0.4 2.0,s,0.1,1,[M] drill,\n",
        encoding="utf-8",
    )
    assert Parameters.defaults().with_file(csv)["vault.mount"].value == replace(
        Distribution.gamma(0.4, 2.0), source="[M] drill"
    )


def test_importing_the_command_loads_no_heavy_package() -> None:
    import subprocess

    code = (
        "import sys, meshlab.commands.validation.calibration, meshlab.simulate.parameters.calibration.calibrate; "
        "print(sorted({'numpy', 'scipy', 'pandas', 'prometheus_client'} & sys.modules.keys()))"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert done.stdout.strip() == "[]"


def test_calibration_recovers_simulated_boot_time() -> None:
    """Simulate 40 s boots where the spec has 90 s, then fit the resulting timelines."""
    table = Parameters.defaults().with_value(
        "machine.master-1.boot", Distribution.lognormal(40.0, 0.2), "[E] test"
    )
    scenario = Scenario("reboot", 900.0, (Fault.restart("master-1", at=60.0),))
    timelines = simulate(reference(), scenario, replicates=25, parameters=table, seed=5).timelines
    histories = [
        RecordedTimeline(replace(t, origin="executed", epoch=EPOCH + 1e4 * i), f"{i}.json")
        for i, t in enumerate(timelines)
    ]
    boot = calibrate(reference(), histories=histories)["machine.master-1.boot"]
    assert boot.count == 25
    assert boot.value.a == pytest.approx(40.0, rel=0.15)  # 3.7 standard errors of 25 boots
    assert boot.value.b == pytest.approx(0.2, rel=0.6)


def test_incident_folder_is_accepted_as_evidence(tmp_path: Path) -> None:
    from meshlab.commands.validation.calibration import load_measurements

    folder = tmp_path / "night"
    folder.mkdir()
    about = {"about": {"target": "embedded", "profile": "embedded"}}
    (folder / "incident.json").write_text(json.dumps(about), encoding="utf-8")
    (folder / "timeline.json").write_text(
        replace(make_reboot_timeline(), origin="observed").to_json(), encoding="utf-8"
    )
    (folder / "rows.json").write_text("[]", encoding="utf-8")  # Other incident files are ignored.
    inputs = load_measurements([str(folder)], reference())
    assert inputs.embedded_sources == [str(folder)] and not inputs.live_sources
    (history,) = inputs.histories
    assert history.file == str(folder / "timeline.json") and history.date == "2025-10-09"


def test_two_scrapes_of_a_machine_are_subtracted(tmp_path: Path) -> None:
    from meshlab.commands.validation.calibration import load_measurements

    early = tmp_path / "master-1.prom"
    late = tmp_path / "master-1-later.prom"
    early.write_text("# scraped at: 1000\nprocess_start_time_seconds 500\nx_total 5\n", encoding="utf-8")
    late.write_text("# scraped at: 1060\nprocess_start_time_seconds 500\nx_total 9\n", encoding="utf-8")
    (difference,) = load_measurements([str(early), str(late)], reference()).scrapes
    assert (
        difference.machine == "master-1"
        and difference.exposure == 60.0
        and difference.get_value("x_total") == 4.0
    )
    with pytest.raises(InputError, match=r"master-1.prom: .*taken 60 s before .*master-1-later.prom"):
        load_measurements([str(late), str(early)], reference())


def test_emulated_and_live_evidence_stay_separate(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    folders = []
    for name, epoch in (("embedded", EPOCH), ("live", EPOCH + 1e5)):
        folder = tmp_path / name
        folder.mkdir()
        (folder / "incident.json").write_text(json.dumps({"about": {"profile": name}}), encoding="utf-8")
        timeline = replace(make_reboot_timeline(boot_s=1.0), origin="executed", epoch=epoch)
        (folder / "timeline.json").write_text(timeline.to_json(), encoding="utf-8")
        folders.append(str(folder))
    run_cli("calibrate", SPEC, "--from", folders[0], "--json")
    output = capsys.readouterr()
    document = json.loads(output.out)
    boot = next(fit for fit in document["fits"] if fit["name"] == "machine.master-1.boot")
    assert boot["replaced"]["value"] == "triangular 0.5 1.5 4.0" and document["measured_on"] == "embedded"
    assert "emulated cluster" in output.err
    with pytest.raises(InputError, match=r"embedded: .*emulated cluster .*live .*real"):
        run_cli("calibrate", SPEC, "--from", folders[0], "--from", folders[1])
