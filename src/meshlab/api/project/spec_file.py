"""Find and open a project's spec, and save a design without overwriting someone else's change."""

from __future__ import annotations

import os
from dataclasses import dataclass, replace
from pathlib import Path

from meshlab.api import edits
from meshlab.api.saving import replace_file
from meshlab.model import InputError, Topology, spec
from meshlab.model.inputs import SpecFile
from meshlab.model.parsing import YAML_LIMITS, read_text
from meshlab.model.spec.rewrite import dump_like
from meshlab.model.spec.talos_options import save_private_patches, without_private_patches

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
    return replace(topology, inputs=replace(topology.inputs, spec_file=SpecFile(path.absolute(), text, text)))


@dataclass(frozen=True)
class PendingSave:
    """A design as it will be saved at `path`, with the text of the `input_files` that it needs.

    `layout` is the spec whose comments are kept. `opened` is the file that the design was loaded from, if any.
    """

    path: Path
    topology: Topology
    input_files: dict[Path, str]
    layout: str
    opened: SpecFile | None

    def preview(self) -> tuple[str, str]:
        """Return the text of the file now and after `write`."""
        text = self._format(without_private_patches(self.topology))
        self._refuse_outside_change(text)
        return self._read(), text

    def write(self) -> Path:
        """Write the inputs and then the spec, so that it never names a missing file."""
        text = self._format(save_private_patches(self.topology, self.path.parent))
        self._refuse_outside_change(text)
        for file, content in self.input_files.items():
            try:
                file.parent.mkdir(exist_ok=True)
            except OSError as error:
                raise InputError.single(
                    self.path, f"cannot be written: {file.parent}: {error.strerror}"
                ) from None
            replace_file(file, content.encode())
        replace_file(self.path, text.encode())
        if self.opened and self.opened.is_at(self.path):
            self.opened.latest_text = text
        return self.path

    def _format(self, topology: Topology) -> str:
        return dump_like(topology, self.layout, self.opened.loaded_text if self.opened else "")

    def _read(self) -> str:
        has_text = self.path.is_file() and self.path.stat().st_size
        return read_text(self.path, YAML_LIMITS) if has_text else ""

    def _refuse_outside_change(self, text: str) -> None:
        if not (self.opened and self.opened.is_at(self.path)):
            return
        if self._read() not in ("", self.opened.latest_text, text):
            hint = "load it again and repeat your edit, or save under another name"
            raise InputError.single(self.path, "has changed since it was loaded, so it was not saved", hint)


def get_own_file(topology: Topology) -> Path | None:
    """Return the user's file that a design was loaded from, even if the working directory has changed since."""
    if (opened := topology.inputs.spec_file) is None:
        return None
    return Path(topology.origin) if opened.is_at(Path(topology.origin)) else opened.path


def prepare_save(topology: Topology, path: Path | None) -> PendingSave:
    """Work out what saving to `path` writes; by default to the design's own file. Nothing is written yet."""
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
    saved = edits.validate_spec(document, topology.name, str(path))
    return PendingSave(path, saved, files, topology.origin, topology.inputs.spec_file)
