"""Create a project folder: a spec, the scenarios that apply to it, the notebooks and a pull request check."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING

from meshlab.importers import detect_format, import_design
from meshlab.importers.condensed import assumed_fields, dump_condensed_spec
from meshlab.importers.format_hints import is_spec
from meshlab.model.environment.extras import find_remote_url
from meshlab.model.environment.package_data import bundled_path
from meshlab.model.errors import InputError, MeshlabError
from meshlab.model.parsing import JSON_LIMITS, read_text
from meshlab.model.snapshot.files import is_snapshot_source
from meshlab.model.spec import data_file, parse, spec_file
from meshlab.model.spec.talos_options import PRIVATE_FOLDER, save_private_patches
from meshlab.model.topology import Topology
from meshlab.planning.reference_date import today
from meshlab.planning.usage.sample import SAMPLE_USAGE_FILE, format_sample_usage
from meshlab.simulate.scenario.bundled import bundled_files, inapplicable_scenarios

if TYPE_CHECKING:
    from meshlab.api.live.discovery import DiscoveredCluster

SPEC_FILE = "cluster.yaml"
SNAPSHOT_FILE = "snapshot.zip"
WORKFLOW_FILE = ".github/workflows/meshlab.yml"
_SCENARIO_NOTE = "# Targets that start with $ are selected by role. Names from cluster.yaml work too.\n"


@dataclass(frozen=True)
class Project:
    """The outcome of `init_project`.

    `created` and `kept` are paths relative to `directory`; kept files existed already. `skipped_scenarios` maps each
    bundled scenario that does not apply to the reason. `assumed` names the spec fields that an import had to fill in.
    """

    directory: Path
    topology: Topology = field(repr=False)
    created: tuple[str, ...]
    kept: tuple[str, ...]
    skipped_scenarios: Mapping[str, str]
    assumed: tuple[str, ...]


def init_project(directory: str | Path, *sources: str | Path) -> Project:
    """Write ``cluster.yaml``, ``scenarios/``, ``notebooks/`` and a GitHub workflow, keeping any file that exists.

    Parameters
    ----------
    directory
        The project folder; created if necessary.
    sources
        Design files to import, or one spec (a file or a bundled name) to copy unchanged. Without any, the folder's
        own ``cluster.yaml`` is used, or else the starter spec. The starter comes with ``sample-usage.csv``.

    Raises
    ------
    InputError
        A source is invalid, the folder has a different ``cluster.yaml``, or it cannot be written to.
        No file is left behind.

    Examples
    --------
    >>> from tempfile import TemporaryDirectory
    >>> with TemporaryDirectory() as folder:
    ...     project = init_project(folder)
    >>> project.created[0], list(project.skipped_scenarios)
    ('cluster.yaml', ['asg-replaces-master', 'solana-halt'])
    """
    folder = Path(directory).expanduser()
    text, topology = _choose_spec(folder / SPEC_FILE, sources)
    snapshot_paths = [os.path.relpath(source, folder) for source in sources if is_snapshot_source(source)]
    files = {SPEC_FILE: text}
    inputs = {"LOGS": snapshot_paths[0]} if snapshot_paths else {}
    if text == read_text(data_file("starter.yaml")):
        files[SAMPLE_USAGE_FILE] = format_sample_usage(today())
        inputs["USAGE"] = SAMPLE_USAGE_FILE
    return _create_project(folder, topology, files, inputs)


def init_from_cluster(directory: str | Path, discover: Callable[[], DiscoveredCluster]) -> Project:
    """Like `init_project`, for a running cluster. Its snapshot and usage are saved for the notebooks.

    Raises
    ------
    InputError
        The folder has one of these files already. The cluster is not contacted then.
    """
    from meshlab.api.live.usage import USAGE_FILE, save_usage
    from meshlab.model.snapshot.storage import save_snapshot

    folder = Path(directory).expanduser()
    for name in (SPEC_FILE, SNAPSHOT_FILE, USAGE_FILE):
        if os.path.lexists(folder / name):
            raise _file_exists_error(folder / name)
    discovered = discover()
    text = dump_condensed_spec(discovered.topology, f"the running cluster {discovered.topology.name}")
    files: dict[str, str | bytes] = {SPEC_FILE: text}
    inputs = {"LOGS": SNAPSHOT_FILE}
    with TemporaryDirectory() as temporary_dir:
        save_snapshot(discovered.snapshot, Path(temporary_dir, SNAPSHOT_FILE))
        if save_usage(discovered.usage, temporary_dir):
            inputs["USAGE"] = USAGE_FILE
        files |= {name: Path(temporary_dir, name).read_bytes() for name in inputs.values()}
    return _create_project(folder, parse(text, SPEC_FILE), files, inputs)


def _file_exists_error(file: Path) -> InputError:
    hint = "choose another folder, or move the file away first"
    return InputError.single(file, "already exists and will not be overwritten", hint)


def _create_project(
    folder: Path, topology: Topology, project_files: Mapping[str, str | bytes], inputs: Mapping[str, str]
) -> Project:
    """Write the project. `inputs` maps notebook parameters to paths relative to the folder."""
    skipped_scenarios = inapplicable_scenarios(topology)
    files = dict(project_files)
    for name, file in bundled_files().items():
        if name not in skipped_scenarios:
            files[f"scenarios/{file.name}"] = file.read_text(encoding="utf-8") + _SCENARIO_NOTE
    for file in _list_bundled_notebooks():
        files[f"notebooks/{file.name}"] = _adapt_notebook(file, {"SPEC": SPEC_FILE, **inputs})
    files[WORKFLOW_FILE] = _render_workflow(folder)
    existing_files = tuple(name for name in files if os.path.lexists(folder / name))
    new_files = tuple(name for name in files if name not in existing_files)
    _write_all({folder / name: files[name] for name in new_files})
    return Project(folder, topology, new_files, existing_files, skipped_scenarios, assumed_fields(topology))


def find_repository_root(folder: Path) -> Path:
    """Return the root of the Git repository that contains a folder, or else the folder itself."""
    folder = Path(os.path.realpath(folder))
    return next((path for path in (folder, *folder.parents) if os.path.lexists(path / ".git")), folder)


def _render_workflow(folder: Path) -> str:
    spec = Path(os.path.realpath(folder), SPEC_FILE).relative_to(find_repository_root(folder))
    return (
        read_text(data_file("github-workflow.yml"))
        .replace('MESHLAB_URL: ""', f"MESHLAB_URL: {json.dumps(find_remote_url())}")
        .replace(f'SPEC: "{SPEC_FILE}"', f"SPEC: {json.dumps(spec.as_posix())}")
    )


def _choose_spec(destination: Path, sources: Sequence[str | Path]) -> tuple[str, Topology]:
    existing_text = read_text(destination) if os.path.lexists(destination) else None
    if sources:
        text, topology = _read_sources(sources, destination)
        if existing_text not in (None, text):
            raise _file_exists_error(destination)
        return text, topology
    if existing_text is not None and (notation := detect_format(destination)):
        hint = f"import it into a new folder: meshlab init DIR --from {destination}"
        raise InputError.single(destination, f"is {notation}, not a meshlab spec", hint)
    text = read_text(data_file("starter.yaml")) if existing_text is None else existing_text
    return text, parse(text, str(destination))


def _read_sources(sources: Sequence[str | Path], destination: Path) -> tuple[str, Topology]:
    files = [Path(source) if os.path.lexists(source) else spec_file(source) for source in sources]
    for file in (file for file in files if not is_snapshot_source(file)):
        # A pipe can be read only once, and a folder is a Terraform configuration: both go to the importer.
        if os.path.isfile(file) and is_spec(text := read_text(file, JSON_LIMITS)):  # noqa: PTH113 - never raises
            if len(files) > 1:
                raise InputError.single(file, "a spec cannot be merged with other files", "pass it alone")
            return text, parse(text, str(file))
    topology = import_design(*files).topology
    # An existing spec is accepted only if it is the same, and then its private patches exist too.
    if not os.path.lexists(destination) or os.path.lexists(destination.parent / PRIVATE_FOLDER):
        topology = save_private_patches(topology, destination.parent)
    text = dump_condensed_spec(topology, ", ".join(file.absolute().name for file in files))
    return text, parse(text, SPEC_FILE)


def _list_bundled_notebooks() -> list[Path]:
    folder = bundled_path("notebooks")
    notebooks = sorted(folder.glob("[0-9][0-9]-*.ipynb")) if folder else []
    if not notebooks:
        raise MeshlabError("this installation of meshlab has no notebooks; reinstall it")
    return notebooks


def _adapt_notebook(file: Path, inputs: Mapping[str, str]) -> str:
    """Return a notebook that loads the project's spec, without the outputs of the reference cluster."""
    notebook = json.loads(file.read_text(encoding="utf-8"))
    notebook["metadata"].pop("widgets", None)
    for cell in notebook["cells"]:
        if cell["cell_type"] == "code":
            cell.update(outputs=[], execution_count=None)
        if "parameters" in cell["metadata"].get("tags", ()):
            cell["source"] = [_substitute_input(line, inputs) for line in cell["source"]]
    return json.dumps(notebook, indent=1, ensure_ascii=False) + "\n"


def _substitute_input(line: str, inputs: Mapping[str, str]) -> str:
    """Replace the default in a line such as ``SPEC = None  # comment``."""
    assignment = re.match(r"(\w+) = None\b", line)
    if assignment is None or assignment[1] not in inputs:
        return line
    path = json.dumps(f"../{inputs[assignment[1]]}", ensure_ascii=False)
    return f"{assignment[1]} = {path}{line[assignment.end() :]}"


def _write_all(files: Mapping[Path, str | bytes]) -> None:
    """Create all the files or, after an error or an interrupt, none."""
    with ExitStack() as rollback:
        for file, content in files.items():
            try:
                for folder in reversed(file.parents):
                    if not folder.exists():
                        folder.mkdir()
                        rollback.callback(_remove_if_empty, folder)
                    elif not folder.is_dir():
                        raise InputError.single(
                            folder, "is not a folder", "move it, or choose another folder"
                        )
                with file.open("xb") as stream:
                    rollback.callback(file.unlink, missing_ok=True)
                    if file.name == SNAPSHOT_FILE:
                        file.chmod(0o600)
                    stream.write(content.encode() if isinstance(content, str) else content)
            except OSError as error:
                reason = (error.strerror or str(error)).lower()
                raise InputError.single(
                    file, f"cannot be written: {reason}", "choose another folder"
                ) from None
        rollback.pop_all()


def _remove_if_empty(folder: Path) -> None:
    with suppress(OSError):
        folder.rmdir()
