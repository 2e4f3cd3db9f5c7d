"""Build, execute and check the committed notebooks: those that `meshlab init --from hardened` writes.

    python scripts/notebooks.py build          # build from notebooks/source/*.py, keeping unchanged cells' outputs
    python scripts/notebooks.py run [NAME ...] # execute the deterministic cells, and save their outputs
    python scripts/notebooks.py run --record   # execute all cells in order, on a new emulated cluster
    python scripts/notebooks.py check          # exit with 1 if a notebook differs from its source
    python scripts/notebooks.py check --run    # also execute the deterministic cells and compare their outputs
    python scripts/notebooks.py try            # execute on today's date, or SOURCE_DATE_EPOCH's, and print the outputs

Cells tagged `varies` are nondeterministic, or depend on such a cell. One recorded output is stored for readers and
is never compared. Widget views and state are dropped, but a panel's plain HTML is saved as it is after the last cell.

Record on an idle computer: the drill measures timeouts.
"""

from __future__ import annotations

import argparse
import base64
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import ExitStack
from functools import cache
from io import BytesIO
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent
NOTEBOOKS = ROOT / "notebooks"
SOURCE = NOTEBOOKS / "source"
SPEC = NOTEBOOKS / "cluster.yaml"
"""The spec of the example project, with which the committed notebooks also run in a checkout."""
MESHLAB = (sys.executable, "-m", "meshlab")
VARIES = "varies"
WIDGET_VIEW = "application/vnd.jupyter.widget-view+json"
CELL_TIMEOUT_S = 600
STEP_TABLE = re.compile(r"<table [^>]*meshlab-steps.*?</table>", re.DOTALL)
FOLDED_STEP_TABLE = r"<details><summary>All steps</summary>\g<0></details>"
SHOW_PANELS = """from meshlab.views.panels.components.panel import Panel
display(*(value for name, value in list(globals().items()) if isinstance(value, Panel) and name[0] != "_"))"""
# After the first use of pyplot, IPython adds a PNG output to every figure.
RESET_KERNEL = """%reset -f
get_ipython().display_formatter.formatters["image/png"].type_printers.clear()"""

Notebook = Any


def list_names() -> list[str]:
    """Return the sorted names of all notebooks."""
    return sorted(path.stem for path in SOURCE.glob("*.py"))


@cache
def _read_example_project() -> dict[str, str]:
    from meshlab.api.scaffold import init_project

    with tempfile.TemporaryDirectory() as scratch:
        init_project(scratch, "hardened")
        files = [Path(scratch, SPEC.name), *Path(scratch).glob("notebooks/*")]
        return {file.stem: file.read_text(encoding="utf-8") for file in files}


def from_source(name: str) -> Notebook:
    """Return a notebook as `meshlab init --from hardened` writes it."""
    import nbformat

    return nbformat.reads(_read_example_project()[name], as_version=4)


def read_committed(name: str) -> Notebook | None:
    """Return the committed notebook, or None if there is none."""
    import nbformat

    path = NOTEBOOKS / f"{name}.ipynb"
    return nbformat.read(path, as_version=4) if path.exists() else None


def write(name: str, notebook: Notebook) -> None:
    """Number the cells of a notebook, validate it and save it."""
    import nbformat

    code_cells = (cell for cell in notebook.cells if cell.cell_type == "code")
    for count, cell in enumerate(code_cells, 1):
        for item in (cell, *cell.outputs):
            if "execution_count" in item:
                item.execution_count = count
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
            prefix = "data:image/png;base64," if mime_type == "image/png" else ""
            old_text, old_pictures = split_images(prefix + _to_text(old_data[mime_type]))
            new_text, new_pictures = split_images(prefix + _to_text(new_data[mime_type]))
            if old_text.strip() != new_text.strip():
                yield f"{mime_type} came out another way{_describe_first_difference(old_text, new_text)}"
            if len(old_pictures) != len(new_pictures):
                yield f"{mime_type} has {len(new_pictures)} images, stored {len(old_pictures)}"
            elif any(map(has_changed, old_pictures, new_pictures, strict=True)):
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


def has_changed(old: str, new: str) -> bool:
    """Compare the pixels of two images, because their compressed bytes depend on the build of zlib."""
    import numpy as np
    from matplotlib.image import imread

    if old == new or not has_same_renderer(old, new):
        return False
    old_pixels, new_pixels = (imread(BytesIO(base64.b64decode(picture))) for picture in (old, new))
    return not np.array_equal(old_pixels, new_pixels)


def has_same_renderer(*pictures: str) -> bool:
    """Return whether one matplotlib version rendered all images. Only then can they be compared."""
    versions = {re.search(rb"Software\x00([^\x00]*?),", base64.b64decode(picture)) for picture in pictures}
    return len({version and version.group(1) for version in versions}) == 1


def tidy_recorded_outputs(notebook: Notebook, working_dir: Path) -> None:
    """Make paths relative and fold the long lists of steps, in the outputs of nondeterministic cells."""
    for cell in filter(is_nondeterministic, notebook.cells):
        for data in (output.data for output in cell.outputs if "text/html" in output.get("data", {})):
            data["text/plain"] = data["text/plain"].replace(f"{working_dir.resolve()}/", "")
            data["text/html"] = STEP_TABLE.sub(FOLDED_STEP_TABLE, data["text/html"])


def run_deterministic_cells(names: Iterable[str], folder: Path) -> dict[str, Notebook]:
    """Execute the notebooks in a project's `folder`, and return them stripped.

    They share one kernel, to import meshlab once. Its variables are deleted between them.
    """
    import nbformat

    notebooks = {name: nbformat.read(folder / f"{name}.ipynb", as_version=4) for name in names}
    combined = nbformat.v4.new_notebook()
    for notebook in notebooks.values():
        combined.cells += [cell for cell in notebook.cells if not is_nondeterministic(cell)]
        combined.cells.append(nbformat.v4.new_code_cell(RESET_KERNEL))
    execute(combined, folder)
    for notebook in notebooks.values():
        notebook.metadata = combined.metadata | {"kernelspec": notebook.metadata.kernelspec}
        strip_transient_output(notebook)
    return notebooks


def record(name: str, folder: Path) -> Notebook:
    """Execute all cells of a notebook in a project's `folder`. Panels show the outcome of their runs."""
    import nbformat

    notebook = nbformat.read(folder / f"{name}.ipynb", as_version=4)
    notebook.cells.append(nbformat.v4.new_code_cell(SHOW_PANELS))
    execute(notebook, folder)
    notebook.cells.pop()  # Displaying a panel again has updated its earlier picture.
    tidy_recorded_outputs(notebook, folder)
    return strip_transient_output(notebook)


def run_in_new_project(names: list[str], *, all_cells: bool = False) -> Iterator[tuple[str, Notebook]]:
    """Create a project with the README's command, and yield each notebook once it has run there."""
    with tempfile.TemporaryDirectory() as scratch, ExitStack() as cleanup:
        command = [*MESHLAB, "init", "my-cluster", "--from", "hardened"]
        subprocess.run(command, cwd=scratch, check=True, stdout=subprocess.DEVNULL)
        folder = Path(scratch, "my-cluster", "notebooks")
        if not all_cells:
            yield from run_deterministic_cells(names, folder).items()
            return
        os.environ.update(MESHLAB_STATE=str(Path(scratch, "state")), MESHLAB_APPROVE="embedded")
        cleanup.callback(subprocess.run, [*MESHLAB, "emulate", "down"], check=False)
        for name in names:
            yield name, record(name, folder)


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
    write(name, notebook)


def main(arguments: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("what", choices=["build", "run", "check", "try"])
    parser.add_argument("names", nargs="*", help="default: all")
    parser.add_argument("--run", action="store_true", help="check: execute them too")
    parser.add_argument("--record", action="store_true", help="run, try: also the nondeterministic cells")
    options = parser.parse_intermixed_args(arguments)
    names = options.names or list_names()
    if options.what == "try":
        print_outputs(names, all_cells=options.record)
        return 0
    # Blockchain database sizes depend on the date, so pin it to 1 December 2026.
    os.environ["SOURCE_DATE_EPOCH"] = "1796083200"
    if options.what == "check":
        return 0 if check(names, run=options.run) else 1
    SPEC.write_text(_read_example_project()[SPEC.stem], encoding="utf-8")
    if options.what == "build":
        for name in names:
            build(name)
        return 0
    for name, notebook in run_in_new_project(names, all_cells=options.record):
        write(name, notebook if options.record else restore_recorded_outputs(notebook, read_committed(name)))
        print(f"{name}: saved", flush=True)
    return 0


def print_outputs(names: list[str], *, all_cells: bool) -> None:
    """Execute notebooks as a user would today, and print their text outputs. Nothing is saved or compared."""
    for name, notebook in run_in_new_project(names, all_cells=all_cells):
        print(f"# {name}", flush=True)
        for output in (output for cell in notebook.cells for output in cell.get("outputs", ())):
            print(_to_text(output.get("text") or output.get("data", {}).get("text/plain", "")), flush=True)


def check(names: list[str], *, run: bool) -> bool:
    """Print how the committed notebooks differ from their sources, and return whether none does."""
    executed = dict(run_in_new_project(names)) if run else {}
    all_match = True
    for name in names:
        stored = read_committed(name)
        if stored is None:
            problems = ["there is no notebook yet: run `build`"]
        elif run:
            problems = diff_notebooks(stored, executed[name])
        else:
            problems = diff_sources(stored, from_source(name))
        for text in problems:
            print(f"{name}: {text}", file=sys.stderr)
        print(f"{name}: {'differs' if problems else 'ok'}")
        all_match &= not problems
    return all_match


def diff_sources(stored: Notebook, source: Notebook) -> list[str]:
    """Clear the outputs of both notebooks and describe the remaining differences."""
    for cell in (*stored.cells, *source.cells):
        if cell.cell_type == "code":
            cell.outputs = []
    return diff_notebooks(stored, source)


if __name__ == "__main__":
    raise SystemExit(main())
