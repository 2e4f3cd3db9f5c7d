"""Tests that committed notebooks match their sources, reproduce their outputs and contain no local data."""

from __future__ import annotations

import itertools
import json
import re
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest

pytestmark = pytest.mark.long


NAMES = (
    "01-capacity-planning",
    "02-guided-bring-up",
    "03-incident-post-mortem",
    "04-model-validation",
    "05-day-two",
)
ROOT = Path(__file__).resolve().parents[2]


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
    text = text.replace("2026-03-10T", "")  # quoted lines of the example logs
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
    assert len(pictures) >= {NAMES[0]: 2, NAMES[3]: 5}.get(name, 0)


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


def test_variable_outputs_are_saved_but_not_compared(script: ModuleType) -> None:
    committed = script.read_committed(NAMES[3])
    current = script.read_committed(NAMES[3])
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
    committed = script.read_committed(NAMES[0])
    assert script.diff_notebooks(committed, script.run(NAMES[0], tmp_path)) == []


def test_model_validation_is_reproducible(script: ModuleType, tmp_path: Path) -> None:
    """The notebook runs a real etcd and reports pass/fail checks that do not depend on the host."""
    committed = script.read_committed(NAMES[3])
    current = script.run(NAMES[3], tmp_path)
    assert script.diff_notebooks(committed, current) == []
    assert collect_outputs(current)[-1].data["text/html"].count(">True<") == 5


def test_example_post_mortem_is_reproducible(script: ModuleType, tmp_path: Path) -> None:
    committed = script.read_committed(NAMES[2])
    assert script.diff_notebooks(committed, script.run(NAMES[2], tmp_path)) == []


@pytest.mark.parametrize("name", NAMES)
def test_notebook_is_parameterised_and_generic(script: ModuleType, name: str) -> None:
    cells = script.from_source(name).cells
    code = "\n".join(cell.source for cell in cells if cell.cell_type == "code")
    assert sum("parameters" in cell.metadata.get("tags", []) for cell in cells) == 1
    assert re.findall(r"(?:from|import) meshlab.*", code) == ["import meshlab"]
    assert not re.search(r"master-\d|worker-\d|us-east|dc-1", code)


def test_post_mortem_has_at_most_five_parameters_and_no_drill(script: ModuleType) -> None:
    cells = script.from_source(NAMES[2]).cells
    (parameters,) = (cell for cell in cells if "parameters" in cell.metadata.get("tags", []))
    assert len(parameters.source.splitlines()) <= 5
    assert not any(".emulate(" in cell.source for cell in cells)


def test_changed_output_is_reported(script: ModuleType) -> None:
    committed = script.read_committed(NAMES[0])
    current = script.read_committed(NAMES[0])
    table = next(
        c
        for c in current.cells
        if c.cell_type == "code" and "cluster.availability(" in c.source and c.outputs
    )
    table.outputs[0].data["text/html"] = table.outputs[0].data["text/html"].replace("0.999", "0.998")
    assert any("text/html came out another way" in text for text in script.diff_notebooks(committed, current))
