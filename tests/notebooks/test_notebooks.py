"""Tests that committed notebooks match their sources, reproduce their outputs and contain no local data."""

from __future__ import annotations

import itertools
import json
import re
from pathlib import Path
from types import ModuleType
from typing import Any

import nbformat
import pytest

from meshlab.api.scaffold import init_project

pytestmark = pytest.mark.long


NAMES = (
    "01-capacity-planning",
    "02-guided-bring-up",
    "03-incident-post-mortem",
    "04-model-validation",
    "05-day-two",
)
PLANNING, BRING_UP, POST_MORTEM, VALIDATION, DAY_TWO = NAMES
STORY = (PLANNING, BRING_UP, DAY_TWO, POST_MORTEM)


def test_expected_notebooks_exist(script: ModuleType) -> None:
    assert tuple(script.list_names()) == NAMES


@pytest.mark.parametrize("name", NAMES)
def test_notebook_matches_source(script: ModuleType, name: str) -> None:
    committed = script.read_committed(name)
    assert committed is not None
    assert script.diff_sources(committed, script.from_source(name)) == []


@pytest.mark.parametrize("name", NAMES)
def test_saved_outputs_have_no_volatile_data(script: ModuleType, name: str) -> None:
    committed = script.read_committed(name)
    assert "widgets" not in committed.metadata
    assert any(cell.outputs for cell in committed.cells if cell.cell_type == "code")
    text = json.dumps(committed)
    assert script.WIDGET_VIEW not in text
    assert not re.search(r"/(work|root|home|tmp|Users)/", text), "a path of somebody's machine"
    text = json.dumps(select_offline_cells(script, script.read_committed(name)))
    assert not re.search(r"\b20\d\d-\d\d-\d\dT\d\d:", text), "a time of day"
    assert not [
        output
        for c in committed.cells
        if c.cell_type == "code"
        for output in c.outputs
        if output.output_type == "error"
    ]


@pytest.mark.parametrize("name", NAMES)
def test_display_cells_have_saved_html(script: ModuleType, name: str) -> None:
    """Readers must see the results without running the notebook."""
    for cell in script.read_committed(name).cells:
        if cell.cell_type != "code" or not ends_with_expression(cell.source):
            continue
        shown = [output for output in cell.outputs if output.get("data", {}).get("text/html", "").strip()]
        assert shown, f"{cell.id} of {name} shows nothing: {cell.source}"


def ends_with_expression(source: str) -> bool:
    """Return whether a cell's last line displays a value."""
    last = source.strip().splitlines()[-1]
    return not re.match(r"(import|from|assert|[\w, ]+ = |\w+ \w+ = )", last) and not last.startswith(
        (" ", ")", "]")
    )


@pytest.mark.parametrize("name", NAMES)
def test_images_have_alt_text(script: ModuleType, name: str) -> None:
    pictures = re.findall(
        r"<img [^>]*>", json.dumps(collect_outputs(script.read_committed(name))).replace('\\"', '"')
    )
    assert all(re.search(r'alt="[^"]{10,}"', picture) for picture in pictures)
    assert "image/png" not in [
        kind for output in collect_outputs(script.read_committed(name)) for kind in output.get("data", {})
    ]
    assert len(pictures) >= {PLANNING: 2, VALIDATION: 5}.get(name, 0)


def collect_outputs(notebook: Any) -> list[Any]:
    return [output for cell in notebook.cells if cell.cell_type == "code" for output in cell.outputs]


@pytest.mark.parametrize("name", NAMES)
def test_notebook_has_no_stream_output(script: ModuleType, name: str) -> None:
    """Printed text wraps mid-word, so notebooks use lists and tables instead."""
    assert [
        output for output in collect_outputs(script.read_committed(name)) if output["output_type"] == "stream"
    ] == []


@pytest.mark.parametrize("name", NAMES)
def test_headings_skip_no_level(script: ModuleType, name: str) -> None:
    cells = [cell.source for cell in script.read_committed(name).cells if cell.cell_type == "markdown"]
    levels = [len(mark) for text in cells for mark in re.findall(r"^(#+) ", text, re.MULTILINE)]
    assert levels[0] == 1
    assert all(after - before <= 1 for before, after in itertools.pairwise(levels))


def read_saved_html(script: ModuleType, name: str, code: str = "") -> str:
    """Return the saved HTML of the cells that contain `code`, without its images."""
    cells = (cell for cell in script.read_committed(name).cells if code in cell.source)
    html = "".join(output.data["text/html"] for cell in cells for output in cell.get("outputs", ()))
    return str(script.split_images(html)[0])


@pytest.mark.parametrize("name", STORY)
def test_saved_outputs_are_about_the_three_chains(script: ModuleType, name: str) -> None:
    html = read_saved_html(script, name)
    assert [word for word in ("solana", "ethereum", "tron") if word not in html] == []


@pytest.mark.parametrize(("name", "call"), [(BRING_UP, "live.plan(mode"), (DAY_TWO, "desired.plan(")])
def test_saved_plan_is_of_a_first_run_that_finished(script: ModuleType, name: str, call: str) -> None:
    assert re.search(r"\b[1-9]\d* changes in \d+ steps", read_saved_html(script, name, call))
    assert "pending" not in read_saved_html(script, name, "plan.widget()")
    assert re.search(r"\b([1-9]\d*) of \1 checks passed", read_saved_html(script, name, "run.checks()"))


def test_saved_drill_finds_the_lost_replica(script: ModuleType) -> None:
    assert "worker-2 loses power: incident recorded" in read_saved_html(script, DAY_TWO, ".drill(")
    assert re.search(
        r"Most likely cause: [^<]*worker-2", read_saved_html(script, DAY_TWO, "drill.incident()")
    )


def test_each_part_of_the_story_links_to_the_next(script: ModuleType) -> None:
    for name, following in itertools.pairwise(STORY):
        assert f"({following}.ipynb)" in script.from_source(name).cells[-1].source, name


def test_variable_outputs_are_saved_but_not_compared(script: ModuleType) -> None:
    committed = script.read_committed(VALIDATION)
    current = script.read_committed(VALIDATION)
    varying = next(
        c for c in current.cells if c.cell_type == "code" and script.is_nondeterministic(c) and c.outputs
    )
    varying.outputs = []
    assert script.diff_notebooks(committed, current) == []
    restored = script.restore_recorded_outputs(current, committed)
    assert [cell.get("outputs") for cell in restored.cells] == [
        cell.get("outputs") for cell in committed.cells
    ]


@pytest.mark.parametrize("name", NAMES)
def test_cells_are_short(script: ModuleType, name: str) -> None:
    cells = [cell for cell in script.from_source(name).cells if cell.cell_type == "code"]
    assert max(len(cell.source.splitlines()) for cell in cells) < 15


def test_capacity_planning_is_reproducible(script: ModuleType, tmp_path: Path) -> None:
    committed = script.read_committed(PLANNING)
    assert script.diff_notebooks(committed, script.run(PLANNING, tmp_path)) == []


def test_model_validation_is_reproducible(script: ModuleType, tmp_path: Path) -> None:
    """The notebook runs a real etcd and reports pass/fail checks that do not depend on the host."""
    committed = script.read_committed(VALIDATION)
    current = script.run(VALIDATION, tmp_path)
    assert script.diff_notebooks(committed, current) == []
    assert collect_outputs(current)[-1].data["text/html"].count(">True<") == 5


def test_example_post_mortem_is_reproducible(script: ModuleType, tmp_path: Path) -> None:
    committed = script.read_committed(POST_MORTEM)
    assert script.diff_notebooks(committed, script.run(POST_MORTEM, tmp_path)) == []


def select_offline_cells(script: ModuleType, notebook: Any) -> Any:
    """Remove the nondeterministic cells, which include all that need a running cluster."""
    notebook.cells = [cell for cell in notebook.cells if not script.is_nondeterministic(cell)]
    return notebook


@pytest.mark.parametrize("name", [BRING_UP, DAY_TWO])
def test_offline_cells_are_reproducible(script: ModuleType, tmp_path: Path, name: str) -> None:
    current = script.execute(select_offline_cells(script, script.from_source(name)), tmp_path)
    committed = select_offline_cells(script, script.read_committed(name))
    assert script.diff_notebooks(committed, script.strip_transient_output(current)) == []


def test_starter_project_has_no_chain_so_it_reboots_and_drills_the_control_plane(
    script: ModuleType, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    project = init_project(tmp_path)
    monkeypatch.chdir(tmp_path / "notebooks")
    variables: dict[str, Any] = {}
    for name in (BRING_UP, DAY_TWO):
        for cell in select_offline_cells(script, nbformat.read(f"{name}.ipynb", as_version=4)).cells:
            if cell.cell_type == "code":
                exec(cell.source, variables)
        assert variables["cluster"].name == project.topology.name
    assert (variables["chain"], variables["operation"]) == (None, "reboot")
    assert variables["victim"] in variables["control_plane"]


@pytest.mark.parametrize("name", NAMES)
def test_notebook_is_parameterised_and_generic(script: ModuleType, name: str) -> None:
    cells = script.from_source(name).cells
    code = "\n".join(cell.source for cell in cells if cell.cell_type == "code")
    assert sum("parameters" in cell.metadata.get("tags", []) for cell in cells) == 1
    assert re.findall(r"(?:from|import) meshlab.*", code) == ["import meshlab"]
    assert not re.search(r"master-\d|worker-\d|us-east|dc-1", code)


def test_post_mortem_has_at_most_five_parameters_and_no_drill(script: ModuleType) -> None:
    cells = script.from_source(POST_MORTEM).cells
    (parameters,) = (cell for cell in cells if "parameters" in cell.metadata.get("tags", []))
    assert len(parameters.source.splitlines()) <= 5
    assert not any(".emulate(" in cell.source for cell in cells)


def test_changed_output_is_reported(script: ModuleType) -> None:
    committed = script.read_committed(PLANNING)
    current = script.read_committed(PLANNING)
    table = next(
        c
        for c in current.cells
        if c.cell_type == "code" and "cluster.availability(" in c.source and c.outputs
    )
    table.outputs[0].data["text/html"] = table.outputs[0].data["text/html"].replace("0.999", "0.998")
    assert any("text/html came out another way" in text for text in script.diff_notebooks(committed, current))
