"""Tests that committed notebooks match their sources, reproduce their outputs and contain no local data."""

from __future__ import annotations

import ast
import base64
import itertools
import json
import re
from io import BytesIO
from pathlib import Path
from types import ModuleType
from typing import Any

import jupytext
import pytest
from notebook_code import read_code, run_code

import meshlab
from meshlab.api.notebook_templates import parse_template
from meshlab.api.scaffold import init_project
from meshlab.model import MeshlabError

pytestmark = pytest.mark.long


NAMES = (
    "01-describe-your-cluster",
    "02-explore-the-graph",
    "03-simulate-failures",
    "04-see-what-users-see",
    "05-plan-capacity",
    "06-bring-it-up",
    "07-change-it",
    "08-write-the-post-mortem",
    "09-a-bad-day",
    "appendix-model-validation",
)
DESCRIPTION, GRAPH, FAILURES, USERS, PLANNING, BRING_UP, CHANGE, POST_MORTEM, BAD_DAY, VALIDATION = NAMES
STORY = NAMES[:-1]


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
    cells = script.read_committed(name).cells
    assert not any(
        "image/png" in output.get("data", {}) for cell in cells for output in cell.get("outputs", ())
    )
    assert len(pictures) >= {DESCRIPTION: 2, GRAPH: 1, FAILURES: 2, USERS: 4, VALIDATION: 5}.get(name, 0)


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
    html = "".join(output.data.get("text/html", "") for cell in cells for output in cell.get("outputs", ()))
    return str(script.split_images(html)[0])


@pytest.mark.parametrize("name", [name for name in STORY if name not in (USERS, BAD_DAY)])
def test_saved_outputs_are_about_the_three_chains(script: ModuleType, name: str) -> None:
    html = read_saved_html(script, name)
    assert [word for word in ("solana", "ethereum", "tron") if word not in html] == []


@pytest.mark.parametrize("name", [BRING_UP, CHANGE])
def test_saved_plan_is_of_a_first_run_that_finished(script: ModuleType, name: str) -> None:
    assert re.search(r"\b[1-9]\d* changes in \d+ steps", read_saved_html(script, name, "live.plan()"))
    assert "pending" not in read_saved_html(script, name, "plan.widget()")
    assert re.search(r"\b([1-9]\d*) of \1 checks passed", read_saved_html(script, name, "run.checks()"))


def test_saved_bad_day_ends_with_a_verified_replacement(script: ModuleType) -> None:
    assert "--retire worker-6 --lost worker-6" in read_saved_html(script, BAD_DAY, "live.advise(")
    assert "worker-6 is replaced" in read_saved_html(script, BAD_DAY, "live.plan()")
    assert "pending" not in read_saved_html(script, BAD_DAY, ".widget()")
    assert re.search(r"\b([1-9]\d*) of \1 checks passed", read_saved_html(script, BAD_DAY, "run.checks()"))


def test_saved_post_mortem_finds_the_machine_that_the_drill_lost(script: ModuleType) -> None:
    assert "worker-6 loses power: incident recorded" in read_saved_html(script, CHANGE, "drill  #")
    [cell] = (cell for cell in script.read_committed(POST_MORTEM).cells if cell.source == "incident")
    diagnosis = "".join(output.data["text/html"] for output in cell.outputs)
    assert "out/drill" in diagnosis and "worker-6 fails" in diagnosis


def test_each_part_of_the_story_links_to_the_next(script: ModuleType) -> None:
    for name, following in itertools.pairwise(NAMES):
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


@pytest.fixture(scope="module")
def project(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return init_project(tmp_path_factory.mktemp("project"), "hardened").directory


def test_outputs_are_those_of_a_new_project_whose_spec_stays_unchanged(
    script: ModuleType, project: Path
) -> None:
    executed = script.run_deterministic_cells(NAMES, project / "notebooks")
    problems = [
        f"{name}: {problem}"
        for name in NAMES
        for problem in script.diff_notebooks(script.read_committed(name), executed[name])
    ]
    assert problems == []
    assert (project / "cluster.yaml").read_text() == script.SPEC.read_text()


def test_the_appendix_measures_a_real_etcd(project: Path) -> None:
    """Its checks do not depend on the host."""
    first, *_, last = read_code(project, "appendix")
    measure = f"import asyncio; result = asyncio.run({last.removeprefix('await ')})"
    assert run_code(project, [first, measure])["result"]._repr_html_().count(">True<") == 5


def test_post_mortem_reads_the_example_before_any_drill(project: Path) -> None:
    incident = run_code(project, read_code(project, "08"))["incident"]
    assert [fault["fail"] for fault in incident.statement().faults] == ["dc-1-uplink"]
    assert incident.replay().matches
    changes = incident.counterfactuals()
    assert changes.recommended and (changes.to_frame()["extra_usd_per_month"] > 0).all()
    other = meshlab.load("starter")
    assert changes.apply(other) == other
    with pytest.raises(MeshlabError):
        changes.apply(other, changes.recommended[0])


def select_offline_cells(script: ModuleType, notebook: Any) -> Any:
    """Remove the nondeterministic cells, which include all that need a running cluster."""
    notebook.cells = [cell for cell in notebook.cells if not script.is_nondeterministic(cell)]
    return notebook


@pytest.mark.parametrize("name", NAMES)
def test_code_is_straight_and_never_saves_the_spec(script: ModuleType, name: str) -> None:
    code = ast.parse((script.SOURCE / f"{name}.py").read_text())
    branches = (ast.If, ast.IfExp, ast.Match, ast.Try, ast.While, ast.FunctionDef)
    assert [node for node in ast.walk(code) if isinstance(node, branches) or getattr(node, "ifs", ())] == []
    assert re.findall(r"(?:from|import) meshlab.*", ast.unparse(code)) == ["import meshlab"]
    saved_files = re.findall(r"\.save\((.*?)\)", ast.unparse(code))
    assert set(saved_files) <= {"'../design.yaml'", "'../stage-1.yaml'", "'../out/statement.yaml'"}


@pytest.mark.parametrize("name", STORY)
def test_prose_follows_the_last_result_of_each_section(script: ModuleType, name: str) -> None:
    for cell, following in itertools.pairwise(script.from_source(name).cells):
        if cell.cell_type == "code" and ends_with_expression(cell.source) and "panel" not in cell.source:
            assert not following.source.startswith("#"), cell.source


@pytest.mark.parametrize("name", STORY)
def test_first_cell_opens_the_project_and_shows_a_result(script: ModuleType, name: str) -> None:
    introduction, first = script.from_source(name).cells[:2]
    assert len(introduction.source.split()) < 60
    assert "meshlab.load()" in first.source and ends_with_expression(first.source)


@pytest.mark.parametrize("name", NAMES)
def test_links_open_in_a_project(project: Path, name: str) -> None:
    folder = project / "notebooks"
    links = re.findall(r"\]\(([^)#]+)", (folder / f"{name}.ipynb").read_text())
    assert [link for link in links if not (folder / link).is_file()] == []


@pytest.mark.parametrize("name", NAMES)
def test_template_is_parsed_as_jupytext_does(script: ModuleType, name: str) -> None:
    text = (script.SOURCE / f"{name}.py").read_text()
    cells = jupytext.reads(text, fmt="py:percent").cells
    assert list(parse_template(text)) == [
        (cell.cell_type, cell.source, cell.metadata.get("tags", [])) for cell in cells
    ]


def test_pictures_are_compared_by_their_pixels(script: ModuleType) -> None:
    from matplotlib.image import imsave

    def draw(pixels: list[list[int]], compress_level: int) -> str:
        file = BytesIO()
        imsave(file, pixels, pil_kwargs={"compress_level": compress_level})
        return base64.b64encode(file.getvalue()).decode()

    original, recompressed = draw([[0, 1]], 0), draw([[0, 1]], 9)
    assert original != recompressed
    assert not script.has_changed(original, recompressed)
    assert script.has_changed(original, draw([[1, 0]], 0))


def test_changed_output_is_reported(script: ModuleType) -> None:
    committed = script.read_committed(PLANNING)
    current = script.read_committed(PLANNING)
    table = next(
        c for c in current.cells if c.cell_type == "code" and ".availability(" in c.source and c.outputs
    )
    table.outputs[0].data["text/html"] = table.outputs[0].data["text/html"].replace("solana", "salona")
    assert any("text/html came out another way" in text for text in script.diff_notebooks(committed, current))
