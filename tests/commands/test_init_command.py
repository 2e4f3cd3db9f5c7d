"""Starting without a checkout: `meshlab init`, `meshlab lab` and bundled names in an empty folder."""

from __future__ import annotations

import io
import json
import os
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from command_line import CliResult

from meshlab import load as load_cluster
from meshlab import starter
from meshlab.capacity.usage.sample import SAMPLE_USAGE_NOTE
from meshlab.commands import getting_started
from meshlab.importers import import_design
from meshlab.model.spec import data_file, dump, load
from meshlab.model.spec.writing.write import to_spec_dict
from meshlab.review import review
from meshlab.review.interface import is_specified
from meshlab.simulate.scenario.file import load_scenario

DESIGN = str(Path(__file__).parents[1] / "data/design.md")
Run = Callable[..., CliResult]


@pytest.fixture(autouse=True)
def empty_folder(meshlab: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def read_folder() -> dict[Path, bytes | None]:
    return {path: path.read_bytes() if path.is_file() else None for path in Path().rglob("*")}


def strip_provenance(data: Any) -> Any:
    if isinstance(data, dict):
        return {key: strip_provenance(part) for key, part in data.items() if key not in ("gaps", "source")}
    return [strip_provenance(part) for part in data] if isinstance(data, list) else data


def test_init_creates_a_valid_starter_project(meshlab: Run) -> None:
    result = meshlab("init", "a b/prod", "--json").document
    folder = Path("a b/prod")
    assert {folder / name for name in result["created"]} == set(folder.rglob("?*.*"))
    assert list(result["skipped_scenarios"]) == ["asg-replaces-master", "solana-halt"]
    assert result["next"][0] == "cd 'a b/prod'"
    cluster = load(folder / "cluster.yaml")
    assert "error" not in {finding.severity for finding in review(cluster)}
    rated = (*cluster.sites, *cluster.zones, *cluster.machines, *cluster.links, cluster.orchestrator)
    assert all(component.reliability for component in rated)
    assert len([load_scenario(file, cluster) for file in folder.glob("scenarios/*")]) == 20


def test_notebooks_load_the_project_spec_and_have_no_outputs(meshlab: Run) -> None:
    meshlab("init")
    notebooks = sorted(Path("notebooks").iterdir())
    assert len(notebooks) == 10
    for file in notebooks:
        cells = json.loads(file.read_text(encoding="utf-8"))["cells"]
        assert not any(cell.get("outputs") or cell.get("execution_count") for cell in cells)
        assert ("cluster = meshlab.load()\n" in cells[1]["source"]) == file.name[0].isdigit(), file


def test_the_example_gets_request_rates_that_are_marked_as_examples(meshlab: Run) -> None:
    meshlab("init", "--from", "hardened")
    assert load_cluster().chains().to_frame()["load_after_loss"].tolist() == [0.6, 0.75, 0.4]
    rates = [line for line in Path("cluster.yaml").read_text().splitlines() if "requests-per-second" in line]
    assert len(rates) == 6 and all("example" in line for line in rates)
    assert meshlab("init", "--from", "hardened", "--json").document["created"] == []


def test_a_copied_spec_brings_the_files_that_it_names(meshlab: Run) -> None:
    meshlab("init", "old")
    Path("old/sample-usage.csv").rename("old/usage.csv")
    spec = Path("old/cluster.yaml")
    spec.write_text(spec.read_text().replace("sample-usage.csv", "usage.csv"))
    assert "usage.csv" in meshlab("init", "new", "--from", str(spec), "--json").document["created"]
    assert load_cluster("new/cluster.yaml").inputs.measurements


def test_condensed_import_keeps_values_and_assumptions(meshlab: Run) -> None:
    result = meshlab("init", "--from", DESIGN, "--json").document
    full = import_design(DESIGN).topology
    full = full.keep_versions(full.versions)  # A written spec states its versions.
    short = load("cluster.yaml")
    assert Path("cluster.yaml").read_text().count("\n") < dump(full).count("\n") / 4
    assert strip_provenance(to_spec_dict(short)) == strip_provenance(to_spec_dict(full))
    assert {"address", "fails", "memory", "loss", "talos"} <= set(result["assumed"])
    for component in full.machines + full.links + full.services + full.workloads:
        for field in result["assumed"]:
            assert is_specified(short[component.name], field) == is_specified(component, field), (
                component.name,
                field,
            )
    assert review(short) == review(full)


@pytest.mark.parametrize(
    "args", [". --from a.yaml b.yaml", "--from a.yaml b.yaml", "--from a.yaml --from b.yaml ."]
)
def test_several_files_are_merged(meshlab: Run, args: str) -> None:
    for name, control_plane in (("a", "true"), ("b", "false")):
        node = f"  - hostname: {name}\n    controlPlane: {control_plane}\n"
        Path(f"{name}.yaml").write_text(f"clusterName: home\nnodes:\n{node}")
    assert meshlab("init", *args.split()).returncode == 0
    assert [machine.name for machine in load("cluster.yaml").machines] == ["a", "b"]


def test_second_init_only_restores_missing_files(meshlab: Run) -> None:
    meshlab("init", "--from", "reference")
    assert Path("cluster.yaml").read_bytes() == data_file("reference.yaml").read_bytes()
    Path("scenarios/lose-zone.yaml").write_text("edited")
    before = read_folder()
    Path("scenarios/solana-halt.yaml").unlink()
    assert meshlab("init", "--json").document["created"] == ["scenarios/solana-halt.yaml"]
    assert meshlab("init", "--from", "starter").returncode == 2
    assert read_folder() == before


@pytest.mark.parametrize(
    ("args", "culprit"),
    [
        ("new --from missing.yaml", "missing.yaml"),
        ("new --from invalid.yaml", "invalid.yaml"),
        ("new --from reference starter", "reference.yaml"),
        ("new invalid.yaml", "invalid.yaml"),
        ("invalid.yaml", "invalid.yaml"),
        (".", "notebooks"),
    ],
)
def test_an_error_leaves_nothing_behind(meshlab: Run, args: str, culprit: str) -> None:
    Path("invalid.yaml").write_text("meshlab: v1\n")
    Path("notebooks").write_text("a file, found only after the spec and the scenarios are written")
    before = read_folder()
    result = meshlab("init", *args.split(), "--json")
    assert result.returncode == 2 and Path(result.document["problems"][0]["file"]).name == culprit
    assert read_folder() == before


def test_bundled_specs_load_by_name(meshlab: Run) -> None:
    Path("reference").mkdir()
    assert meshlab("review", "reference", "--json").document["findings"]
    for wrong in ("data/reference.yaml", "refrence"):
        assert "reference" in meshlab("review", wrong, "--json").document["problems"][0]["hint"]


@pytest.mark.parametrize(
    ("terminal", "reply", "starts"), [(True, "y", True), (True, "n", False), (False, "y", False)]
)
def test_lab_offers_to_create_a_project(
    meshlab: Run, monkeypatch: pytest.MonkeyPatch, terminal: bool, reply: str, starts: bool
) -> None:
    started = []
    monkeypatch.setattr(getting_started, "run_server", lambda command, _: started.append(command) or 0)
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    monkeypatch.setattr(sys, "stdin", io.StringIO(f"{reply}\n"))
    for stream in (sys.stdin, sys.stderr):
        monkeypatch.setattr(stream, "isatty", lambda: terminal)
    result = meshlab("lab")
    assert (result.returncode, bool(started), bool(read_folder())) == (0 if starts else 2, starts, starts)
    assert "meshlab init" in " ".join(result.stderr.split())


def test_the_starter_answers_with_a_date_a_plot_and_a_priced_fix(meshlab: Run) -> None:
    assert "sample-usage.csv" in meshlab("init", "--json").document["created"]
    cluster = load_cluster()
    assert cluster == starter() and cluster.inputs == starter().inputs
    assert cluster.inputs.notes == (SAMPLE_USAGE_NOTE,)  # and none about unused series
    sizing = cluster.size_workers()
    assert (sizing.status, sizing.to_frame()["usd_per_month"].iloc[0]) == ("ends", pytest.approx(150, abs=1))
    assert sizing.fixed.size_workers().status == "holds"
    assert "<img" in sizing._repr_html_() and SAMPLE_USAGE_NOTE in sizing._repr_html_()
    assert meshlab("capacity", "cluster.yaml", "--json").document["headroom"]["date"] == str(sizing.date)


def test_other_specs_get_no_sample_usage(meshlab: Run) -> None:
    assert "sample-usage.csv" not in meshlab("init", "--from", "reference", "--json").document["created"]


def test_sample_usage_does_not_break_a_spec_without_the_sample_applications(meshlab: Run) -> None:
    meshlab("init")
    cluster = load_cluster("cluster.yaml").remove("web", "api", "jobs", "db")
    inputs = cluster.with_inputs(usage="sample-usage.csv").inputs
    assert not inputs.measurements and len(inputs.notes) == 1
