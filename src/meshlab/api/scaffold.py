"""Create a project folder: a spec, the scenarios that apply to it, the notebooks and a pull request check."""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING

from meshlab.api.example_spec import add_example_inputs
from meshlab.api.notebook_templates import render_notebooks
from meshlab.base.environment.extras import find_remote_url
from meshlab.base.environment.manual import read_manual
from meshlab.base.errors import InputError
from meshlab.base.folders import recover_folder, stage_folder
from meshlab.base.parsing import JSON_LIMITS, read_text
from meshlab.capacity.examples import EXAMPLE_NAME
from meshlab.capacity.usage.sample import SAMPLE_USAGE_FILE, format_sample_usage
from meshlab.importers import import_design
from meshlab.importers.condensed import assumed_fields, dump_condensed_spec
from meshlab.importers.format_hints import is_spec
from meshlab.importers.snapshot.files import is_snapshot_source
from meshlab.importers.snapshot.storage import save_snapshot
from meshlab.importers.table import detect_format
from meshlab.live.target_lookup import TARGET_FILE, format_target_file
from meshlab.model.reference_date import today
from meshlab.model.spec import data_file, parse, spec_file
from meshlab.model.spec.talos_options import PRIVATE_FOLDER, save_private_patches
from meshlab.model.topology import Topology
from meshlab.simulate.scenario.bundled import bundled_files, inapplicable_scenarios

if TYPE_CHECKING:
    from meshlab.api.live.discovery import DiscoveredCluster

SPEC_FILE = "cluster.yaml"
SNAPSHOT_FILE = "snapshot.zip"
EVIDENCE_FILE = "evidence.txt"
"""Holds the path of the snapshot that the spec was imported from, relative to the project."""
WORKFLOW_FILE = ".github/workflows/meshlab.yml"
_USAGE_KEY = "\n# Files with the usage over time, from which growth is forecast.\nusage: [{file}]\n"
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
    """Write ``cluster.yaml``, ``scenarios/``, ``notebooks/``, ``docs/`` and a GitHub workflow, keeping existing files.

    It also writes the target file ``prod.json``, which is used only where you name it.

    Parameters
    ----------
    directory
        The project folder; created if necessary.
    sources
        Design files to import, or one spec (a file or a bundled name) to copy. Without any, the folder's
        own ``cluster.yaml`` is used, or else the starter spec. The starter comes with ``sample-usage.csv``, and
        ``hardened`` with example request rates.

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
    recover_folder(folder)
    text, topology = _choose_spec(folder / SPEC_FILE, sources)
    files: dict[str, str | bytes] = {SPEC_FILE: text, TARGET_FILE: format_target_file(topology)}
    if any(SAMPLE_USAGE_FILE in entry.files for entry in topology.tables.usage):
        files[SAMPLE_USAGE_FILE] = format_sample_usage(today())
    files |= _read_named_inputs(topology)
    if snapshots := [source for source in sources if is_snapshot_source(source)]:
        files[EVIDENCE_FILE] = f"{os.path.relpath(snapshots[0], folder)}\n"
    return _create_project(folder, topology, files)


def init_from_cluster(directory: str | Path, discover: Callable[[], DiscoveredCluster]) -> Project:
    """Like `init_project`, for a running cluster. Its snapshot and usage are saved for the notebooks.

    Raises
    ------
    InputError
        The folder has one of these files already. The cluster is not contacted then.
    """
    from meshlab.api.live.usage import USAGE_FILE, save_usage

    folder = Path(directory).expanduser()
    recover_folder(folder)
    for name in (SPEC_FILE, SNAPSHOT_FILE, USAGE_FILE):
        if os.path.lexists(folder / name):
            raise _file_exists_error(folder / name)
    discovered = discover()
    text = dump_condensed_spec(discovered.topology, f"the running cluster {discovered.topology.name}")
    topology = parse(text, SPEC_FILE)
    with TemporaryDirectory() as temporary_dir:
        save_snapshot(discovered.snapshot, Path(temporary_dir, SNAPSHOT_FILE))
        if save_usage(discovered.usage, temporary_dir):
            text += _USAGE_KEY.format(file=USAGE_FILE)
        saved = {file.name: file.read_bytes() for file in sorted(Path(temporary_dir).iterdir())}
    return _create_project(folder, topology, {SPEC_FILE: text, **saved})


def _file_exists_error(file: Path) -> InputError:
    hint = "choose another folder, or move the file away first"
    return InputError.single(file, "already exists and will not be overwritten", hint)


def _create_project(folder: Path, topology: Topology, project_files: Mapping[str, str | bytes]) -> Project:
    skipped_scenarios = inapplicable_scenarios(topology)
    files = dict(project_files)
    for name, file in bundled_files().items():
        if name not in skipped_scenarios:
            files[f"scenarios/{file.name}"] = file.read_text(encoding="utf-8") + _SCENARIO_NOTE
    for name, text in render_notebooks().items():
        files[f"notebooks/{name}"] = text
    files |= read_manual()
    files[WORKFLOW_FILE] = _render_workflow(folder)
    with stage_folder(folder) as stage:
        existing_files = tuple(name for name in files if os.path.lexists(folder / name))
        new_files = tuple(name for name in files if name not in existing_files)
        for name in new_files:
            stage.write(name, files[name], private=name == SNAPSHOT_FILE)
        stage.commit()
    return Project(
        directory=folder,
        topology=topology,
        created=new_files,
        kept=existing_files,
        skipped_scenarios=skipped_scenarios,
        assumed=assumed_fields(topology),
    )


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
    if sources or existing_text is None:
        text, topology = _read_sources(sources or [data_file("starter.yaml")], destination)
        with_inputs = _add_project_inputs(text)
        if existing_text == text:
            return text, topology
        if existing_text not in (None, with_inputs):
            raise _file_exists_error(destination)
        return with_inputs, topology if with_inputs == text else parse(with_inputs, str(destination))
    if notation := detect_format(destination):
        hint = f"import it into a new folder: meshlab init DIR --from {destination}"
        raise InputError.single(destination, f"is {notation}, not a meshlab spec", hint)
    return existing_text, parse(existing_text, str(destination))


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


def _add_project_inputs(text: str) -> str:
    """Return a bundled example with the inputs that the notebooks need, and any other spec unchanged."""
    if text == read_text(data_file("starter.yaml")):
        return text + _USAGE_KEY.format(file=SAMPLE_USAGE_FILE)
    if text == read_text(data_file(f"{EXAMPLE_NAME}.yaml")):
        return add_example_inputs(text)
    return text


def _read_named_inputs(topology: Topology) -> dict[str, bytes]:
    """Return the tables and measurements that a spec names inside its own folder, which a copy of it needs too."""
    tables = topology.tables
    names = [name for entry in tables.usage for name in (*entry.files, entry.measured_on) if name]
    for table in (
        tables.prices,
        tables.growth,
        tables.requirements,
        tables.forks,
        tables.facts,
        tables.invoices,
    ):
        names += [table] if isinstance(table, str) else [item for item in table if isinstance(item, str)]
    folder = Path(topology.origin).parent
    inside = (name for name in names if not Path(name).is_absolute() and ".." not in Path(name).parts)
    try:
        return {name: (folder / name).read_bytes() for name in inside if (folder / name).is_file()}
    except OSError as error:
        raise InputError.single(error.filename, f"cannot be read: {error.strerror}") from None
