"""Find and open a project's spec, and save a design without losing what someone else has written.

For each file, a design remembers the text that it last saved there, or else loaded from there. An edited design gets
its own copy of that record. So of two edits of one design, only the first to save may replace the file, while an edit
of the saved design may replace it again.

If the design's own file holds any other text, the save is refused. Any other file is backed up and replaced.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, replace
from pathlib import Path

from meshlab.api import edits
from meshlab.base.folders import keep_backup, replacing_file
from meshlab.base.parsing import YAML_LIMITS, read_text
from meshlab.model import InputError, Topology, spec
from meshlab.model.inputs import Inputs, SpecFile
from meshlab.model.spec.rewrite import RewrittenSpec, dump_like
from meshlab.model.spec.talos_options import save_private_patches, without_private_patches

_LOG = logging.getLogger(__name__)
SPEC_FILE = "cluster.yaml"


def find_spec() -> Path:
    """Return the nearest ``cluster.yaml``, in the working directory or above it."""
    for folder in (Path.cwd(), *Path.cwd().parents):
        if os.path.lexists(folder / SPEC_FILE):
            return Path(os.path.relpath(folder), SPEC_FILE)
    hint = "create a project with `meshlab init`, or pass a file name"
    raise InputError.single(SPEC_FILE, "not found in this folder or above it", hint)


def open_spec(file: str | Path) -> Topology:
    """Load a spec. If it is a file of the user's, remember its text for `prepare_save`."""
    path = spec.spec_file(file)
    is_file = os.path.isfile(path)  # noqa: PTH113 - Path.is_file raises on an overlong name
    if not is_file or path.parent.samefile(spec.data_file("reference.yaml").parent):
        return spec.load(file)
    text = read_text(path, YAML_LIMITS)
    topology = spec.parse(text, str(file))
    return replace(topology, inputs=replace(topology.inputs, spec_file=SpecFile(path.absolute(), text)))


@dataclass(frozen=True)
class CompletedSave:
    """What a save has written. `notices` tell the user of backups, and of a layout that was not kept."""

    file: SpecFile
    notices: tuple[str, ...]


@dataclass(frozen=True)
class PendingSave:
    """A design as it will be saved at `path`, with the text of the `input_files` that it needs.

    `layout` is the spec whose comments are kept, and `renames` leads from its names to the design's. `known_texts` are
    those that may be replaced at `path`.
    """

    path: Path
    topology: Topology
    input_files: dict[Path, str]
    layout: SpecFile | None
    renames: dict[str, str]
    known_texts: tuple[str, ...]
    is_own_file: bool

    def preview(self) -> tuple[str, str]:
        """Return the text of the file now and after `write`."""
        text = self._format(without_private_patches(self.topology)).text
        self._refuse_outside_change(text)
        return self._read(), text

    def write(self) -> CompletedSave:
        """Write the inputs and then the spec, so that it never names a missing file."""
        text, keeps_layout = self._format(save_private_patches(self.topology, self.path.parent))
        notices = []
        if not keeps_layout:
            notices.append(f"The layout could not be kept, so your comments are at the end of {self.path}.")
        contents = {self.path: text, **self.input_files}
        # Every file is written before the first is renamed into place, and the spec is renamed last.
        with ExitStack() as renames:
            for file, content in contents.items():
                if file != self.path:
                    self._make_folder(file.parent)
                renames.enter_context(replacing_file(file)).write_bytes(content.encode())
            self._refuse_outside_change(text)
            needs_backup = not (keeps_layout and self.has_known_text())
            for file in [*self.input_files, *([self.path] if needs_backup else [])]:
                if backup := keep_backup(file, contents[file].encode()):
                    notices.append(f"The previous {file} is in {backup}.")
        for notice in notices:
            _LOG.warning("%s", notice)
        return CompletedSave(SpecFile(self.path.absolute(), text), tuple(notices))

    def has_known_text(self) -> bool:
        """Return whether replacing the file loses nothing that others wrote."""
        try:
            return self._read() in ("", *self.known_texts)
        except InputError:  # it is not text
            return False

    def _format(self, topology: Topology) -> RewrittenSpec:
        if self.layout is None:
            return RewrittenSpec(spec.dump(topology, compact=True), keeps_layout=True)
        return dump_like(topology, self.layout.text, str(self.layout.path), self.renames)

    def _make_folder(self, folder: Path) -> None:
        try:
            folder.mkdir(exist_ok=True)
        except OSError as error:
            raise InputError.single(self.path, f"cannot be written: {folder}: {error.strerror}") from None

    def _read(self) -> str:
        has_text = os.path.isfile(self.path) and self.path.stat().st_size  # noqa: PTH113 - never raises
        return read_text(self.path, YAML_LIMITS) if has_text else ""

    def _refuse_outside_change(self, text: str) -> None:
        # The file has `text` already if a cell with the same edit is run again.
        if self.is_own_file and self._read() not in ("", text, *self.known_texts):
            problem = "has changed since this cluster was loaded or saved, so saving would undo that change"
            hint = "run meshlab.load() again and repeat your edit on its result, or save under another name"
            raise InputError.single(self.path, problem, hint)


def record_save(inputs: Inputs, saved: SpecFile) -> Inputs:
    """Return the inputs of a design that has been saved."""
    others = (file for file in inputs.saved_files if not file.is_at(saved.path))
    return replace(inputs, saved_files=(*others, saved))


def record_renames(before: Topology, after: Topology) -> Inputs:
    """Return the inputs of `after`, which one `update` has made from `before` by renaming components."""
    loaded_names = {current: loaded for loaded, current in after.inputs.renames}
    added = [component for component in after if component.name not in before]
    # A rename keeps the order, so the components of one kind that lose and gain a name correspond.
    for old in (component for component in before if component.name not in after):
        if new := next((component for component in added if component.kind == old.kind), None):
            added.remove(new)
            loaded_names[new.name] = loaded_names.pop(old.name, old.name)
    renames = tuple((loaded, current) for current, loaded in loaded_names.items())
    return replace(after.inputs, renames=renames)


def get_own_file(topology: Topology) -> Path | None:
    """Return the user's file that a design was loaded from, even if the working directory has changed since."""
    if (opened := topology.inputs.spec_file) is None:
        return None
    return Path(topology.origin) if opened.is_at(Path(topology.origin)) else opened.path


def _find_layout(topology: Topology) -> SpecFile | None:
    """Return the spec that a design comes from: the user's file, or a bundled example."""
    if topology.inputs.spec_file:
        return topology.inputs.spec_file
    origin = Path(topology.origin)
    if origin.suffix in (".yaml", ".yml") and os.path.isfile(origin):  # noqa: PTH113 - never raises
        with suppress(InputError):
            text = read_text(origin, YAML_LIMITS)
            spec.parse(text, topology.origin)  # the origin of an import is no spec
            return SpecFile(origin, text)
    return None


def _list_known_texts(inputs: Inputs, path: Path, other_saves: Sequence[SpecFile]) -> tuple[str, ...]:
    files = [file for file in inputs.saved_files if file.is_at(path)]
    if not files and inputs.spec_file:
        files.append(inputs.spec_file)
    return tuple(file.text for file in (*files, *other_saves) if file.is_at(path))


def prepare_save(topology: Topology, path: Path | None, other_saves: Sequence[SpecFile] = ()) -> PendingSave:
    """Work out what saving to `path` writes; by default to the design's own file. Nothing is written yet.

    `other_saves` may be replaced too, although the design was not derived from them.
    """
    own_file = get_own_file(topology)
    path = path or own_file
    if path is None:
        hint = f"pass a file name, such as save({SPEC_FILE!r})"
        raise InputError.single("save()", f"{topology.name} was not loaded from a file of yours", hint)
    topology = replace(topology, origin=str(own_file or topology.origin))
    document = edits.relocate_files(topology, path.parent)
    if Path(topology.origin).parent.resolve() == path.parent.resolve():
        # A table beside the spec applies without being named.
        stated = edits.to_spec(topology)
        document |= {key: stated.get(key, []) for key in edits.TABLE_KEYS}
    files: dict[Path, str] = {}
    if topology.inputs.tables or topology.inputs.batches:
        from meshlab.api.project.input_files import InputFiles

        inputs = InputFiles(topology, path.parent)
        document |= inputs.build_spec_keys()
        files = inputs.contents
    opened = topology.inputs.spec_file
    return PendingSave(
        path=path,
        topology=edits.validate_spec(document, topology.name, str(path)),
        input_files=files,
        layout=_find_layout(topology),
        renames=dict(topology.inputs.renames),
        known_texts=_list_known_texts(topology.inputs, path, other_saves),
        is_own_file=opened is not None and opened.is_at(path),
    )
