"""Build, execute and check the notebooks.

    python scripts/notebooks.py build          # build from notebooks/source/*.py, keeping unchanged cells' outputs
    python scripts/notebooks.py run [NAME ...] # execute, strip transient output and save
    python scripts/notebooks.py run --record   # also replace the outputs of nondeterministic cells
    python scripts/notebooks.py check          # exit with 1 if a notebook differs from its source
    python scripts/notebooks.py check --run    # also execute and compare the outputs

The py:percent files are the source of truth. Cells tagged `varies` are nondeterministic. One recorded output is
stored for readers and is never compared. Widget views and state are dropped, but a panel's plain HTML is saved as it
is after the last cell.

Notebooks 02 and 05 modify the emulated cluster, which `run` approves with MESHLAB_APPROVE=embedded. Readers must see
a first run, so record both in that order, after `meshlab emulate down`. Use an idle computer: the drill measures
timeouts.
"""

from __future__ import annotations

import argparse
import base64
import os
import re
import sys
import tempfile
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent
NOTEBOOKS = ROOT / "notebooks"
SOURCE = NOTEBOOKS / "source"
VARIES = "varies"
WIDGET_VIEW = "application/vnd.jupyter.widget-view+json"
CELL_TIMEOUT_S = 600
STEP_TABLE = re.compile(r"<table [^>]*meshlab-steps.*?</table>", re.DOTALL)
FOLDED_STEP_TABLE = r"<details><summary>All steps</summary>\g<0></details>"
SHOW_PANELS = """from meshlab.views.panels.components.panel import Panel
display(*(value for name, value in list(globals().items()) if isinstance(value, Panel) and name[0] != "_"))"""

Notebook = Any


def list_names() -> list[str]:
    """Return the sorted names of all notebooks."""
    return sorted(path.stem for path in SOURCE.glob("*.py"))


def from_source(name: str) -> Notebook:
    """Build a notebook from its source file, with stable cell ids and no outputs."""
    import jupytext

    notebook = jupytext.read(SOURCE / f"{name}.py", fmt="py:percent")
    for number, cell in enumerate(notebook.cells):
        cell.id = f"cell-{number:02d}"
        tags = cell.metadata.get("tags", [])
        cell.metadata = {"tags": tags} if tags else {}
        if cell.cell_type == "code":
            cell.outputs = []
            cell.execution_count = None
    notebook.metadata = {
        "kernelspec": {"display_name": "Python 3 (ipykernel)", "language": "python", "name": "python3"},
        "language_info": {"name": "python"},
    }
    notebook.nbformat = 4
    notebook.nbformat_minor = 5
    return notebook


def read_committed(name: str) -> Notebook | None:
    """Return the committed notebook, or None if there is none."""
    import nbformat

    path = NOTEBOOKS / f"{name}.ipynb"
    return nbformat.read(path, as_version=4) if path.exists() else None


def write(name: str, notebook: Notebook) -> None:
    """Validate and save a notebook."""
    import nbformat

    nbformat.validate(notebook)
    nbformat.write(notebook, NOTEBOOKS / f"{name}.ipynb")


def execute(
    notebook: Notebook, folder: Path, seconds: int = CELL_TIMEOUT_S, *, state: bool = False
) -> Notebook:
    """Execute a notebook in `folder` and return it with its raw outputs.

    With `state`, the state of all widgets is saved in the notebook's metadata, so that a test can inspect it.

    Raises
    ------
    CellExecutionError, DeadKernelError
        A cell failed; the notebook holds the outputs so far.
    """
    from nbclient import NotebookClient

    client = NotebookClient(
        notebook,
        timeout=seconds,
        kernel_name="python3",
        resources={"metadata": {"path": str(folder)}},
        store_widget_state=state,
        record_timing=False,
    )
    client.execute()
    return notebook


def strip_transient_output(notebook: Notebook) -> Notebook:
    """Remove widgets, progress bars and stderr from a notebook, in place."""
    notebook.metadata.pop("widgets", None)
    for cell in notebook.cells:
        cell.metadata = {"tags": cell.metadata["tags"]} if cell.metadata.get("tags") else {}
        if cell.cell_type == "code":
            cell.outputs = list(_filter_outputs(cell.outputs))
    return notebook


def _filter_outputs(outputs: Iterable[Any]) -> Iterator[Any]:
    for output in outputs:
        if output.output_type == "stream" and output.name == "stderr":
            continue
        if "data" in output:
            output.data.pop(WIDGET_VIEW, None)
            if not any(_to_text(value).strip() for value in output.data.values()):
                continue  # a finished progress bar
            output.metadata = {}
        yield output


def is_nondeterministic(cell: Any) -> bool:
    return VARIES in cell.metadata.get("tags", [])


def restore_recorded_outputs(notebook: Notebook, old: Notebook | None) -> Notebook:
    """Replace the outputs of nondeterministic cells with those in `old`."""
    old_cells = {cell.source: cell for cell in old.cells if cell.cell_type == "code"} if old else {}
    for cell in notebook.cells:
        if cell.cell_type == "code" and is_nondeterministic(cell) and cell.source in old_cells:
            cell.outputs = old_cells[cell.source].outputs
    return notebook


def diff_notebooks(stored: Notebook, current: Notebook) -> list[str]:
    """Describe the differences between two notebooks' cells and outputs."""
    if len(stored.cells) != len(current.cells):
        return [f"{len(stored.cells)} cells are stored, but the source has {len(current.cells)}"]
    problems = []
    for stored_cell, current_cell in zip(stored.cells, current.cells, strict=True):
        if (stored_cell.cell_type, stored_cell.source, stored_cell.metadata.get("tags", [])) != (
            current_cell.cell_type,
            current_cell.source,
            current_cell.metadata.get("tags", []),
        ):
            problems.append(f"{current_cell.id}: the source differs")
        elif stored_cell.cell_type == "code" and not is_nondeterministic(current_cell):
            problems += [
                f"{current_cell.id}: {text}"
                for text in _diff_outputs(stored_cell.outputs, current_cell.outputs)
            ]
    return problems


def _diff_outputs(old_outputs: list[Any], new_outputs: list[Any]) -> Iterator[str]:
    if [o.output_type for o in old_outputs] != [o.output_type for o in new_outputs]:
        yield f"outputs {[o.output_type for o in old_outputs]} became {[o.output_type for o in new_outputs]}"
        return
    for old_output, new_output in zip(old_outputs, new_outputs, strict=True):
        if old_output.get("text", "") != new_output.get("text", ""):
            yield f"printed {new_output.get('text', '')!r}, stored {old_output.get('text', '')!r}"
        old_data = old_output.get("data", {})
        new_data = new_output.get("data", {})
        if set(old_data) != set(new_data):
            yield f"shows {sorted(new_data)}, stored {sorted(old_data)}"
            continue
        for mime_type in old_data:
            old_text, old_pictures = split_images(_to_text(old_data[mime_type]))
            new_text, new_pictures = split_images(_to_text(new_data[mime_type]))
            if old_text.strip() != new_text.strip():
                yield f"{mime_type} came out another way{_describe_first_difference(old_text, new_text)}"
            if len(old_pictures) != len(new_pictures):
                yield f"{mime_type} has {len(new_pictures)} images, stored {len(old_pictures)}"
            elif any(
                a != b and has_same_renderer(a, b) for a, b in zip(old_pictures, new_pictures, strict=True)
            ):
                yield f"{mime_type}: a picture came out another way"


def _to_text(value: Any) -> str:
    if isinstance(value, str):
        return value
    return "".join(value) if isinstance(value, list) else repr(value)


def _describe_first_difference(old: Any, new: Any) -> str:
    pairs = zip(_to_text(old).splitlines(), _to_text(new).splitlines(), strict=False)
    return next(
        (f": {b.strip()!r}, stored {a.strip()!r}" for a, b in pairs if a != b), ": the lengths differ"
    )


def split_images(html: str) -> tuple[str, list[str]]:
    """Return the HTML without its inline PNG data, and the removed images."""
    pattern = r"(?<=data:image/png;base64,)[A-Za-z0-9+/=]+"
    return re.sub(pattern, "", html), re.findall(pattern, html)


def has_same_renderer(*pictures: str) -> bool:
    """Return whether one matplotlib version rendered all images. Only then can their bytes be compared."""
    versions = {re.search(rb"Software\x00([^\x00]*?),", base64.b64decode(picture)) for picture in pictures}
    return len({version and version.group(1) for version in versions}) == 1


def refresh_panels(notebook: Notebook, latest_outputs: Iterable[Any]) -> None:
    """Replace the plain HTML of the panels in nondeterministic cells with a later display of the same panels."""
    latest = {output.data[WIDGET_VIEW]["model_id"]: output.data for output in _select_panels(latest_outputs)}
    for cell in filter(is_nondeterministic, notebook.cells):
        for output in _select_panels(cell.outputs):
            output.data = latest.get(output.data[WIDGET_VIEW]["model_id"], output.data)


def tidy_recorded_outputs(notebook: Notebook, working_dir: Path) -> None:
    """Make paths relative and fold the long lists of steps, in the outputs of nondeterministic cells."""
    for cell in filter(is_nondeterministic, notebook.cells):
        for data in (output.data for output in cell.outputs if "text/html" in output.get("data", {})):
            data["text/plain"] = data["text/plain"].replace(f"{working_dir.resolve()}/", "")
            data["text/html"] = STEP_TABLE.sub(FOLDED_STEP_TABLE, data["text/html"])


def _select_panels(outputs: Iterable[Any]) -> list[Any]:
    return [output for output in outputs if WIDGET_VIEW in output.get("data", {})]


def run(name: str, folder: Path | None = None, *, record: bool = False) -> Notebook:
    """Execute a notebook's source in a separate folder and return it, stripped.

    With `record`, panels show the outcome of the run that they started, instead of their initial state.
    """
    import nbformat

    if folder is None:
        with tempfile.TemporaryDirectory() as scratch:
            return run(name, Path(scratch), record=record)
    working_dir = folder / "notebooks"
    working_dir.mkdir(parents=True, exist_ok=True)
    notebook = from_source(name)
    if record:
        notebook.cells.append(nbformat.v4.new_code_cell(SHOW_PANELS))
    execute(notebook, working_dir)
    if record:
        refresh_panels(notebook, notebook.cells.pop().outputs)
        tidy_recorded_outputs(notebook, working_dir)
    return strip_transient_output(notebook)


def build(name: str) -> None:
    """Rebuild a notebook from its source. Unchanged cells keep their outputs."""
    notebook = from_source(name)
    old = read_committed(name)
    old_cells = {cell.source: cell for cell in old.cells if cell.cell_type == "code"} if old else {}
    if old:
        notebook.metadata = old.metadata
    for cell in notebook.cells:
        if cell.cell_type == "code" and cell.source in old_cells:
            cell.outputs = old_cells[cell.source].outputs
            cell.execution_count = old_cells[cell.source].execution_count
    write(name, notebook)


def main(arguments: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("what", choices=["build", "run", "check"])
    parser.add_argument("names", nargs="*", help="default: all")
    parser.add_argument("--run", action="store_true", help="check: execute them too")
    parser.add_argument("--record", action="store_true", help="run: also record nondeterministic cells")
    options = parser.parse_intermixed_args(arguments)
    # Blockchain database sizes depend on the date, so pin it to 1 December 2026.
    os.environ["SOURCE_DATE_EPOCH"] = "1796083200"
    os.environ.setdefault("MESHLAB_APPROVE", "embedded")
    outdated_count = 0
    for name in options.names or list_names():
        problems: list[str] = []
        if options.what == "build":
            build(name)
        elif options.what == "run":
            write(
                name,
                run(name, record=True)
                if options.record
                else restore_recorded_outputs(run(name), read_committed(name)),
            )
        else:
            stored = read_committed(name)
            current = run(name) if options.run else None
            problems = ["there is no notebook yet: run `build`"] if stored is None else []
            if stored is not None:
                problems = (
                    diff_notebooks(stored, current) if current else diff_sources(stored, from_source(name))
                )
            for text in problems:
                print(f"{name}: {text}", file=sys.stderr)
            outdated_count += bool(problems)
        print(f"{name}: {'differs' if problems else 'ok'}")
    return 1 if outdated_count else 0


def diff_sources(stored: Notebook, source: Notebook) -> list[str]:
    """Clear the outputs of both notebooks and describe the remaining differences."""
    for cell in (*stored.cells, *source.cells):
        if cell.cell_type == "code":
            cell.outputs = []
    return diff_notebooks(stored, source)


if __name__ == "__main__":
    raise SystemExit(main())
