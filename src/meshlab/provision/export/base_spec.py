"""Store the spec of an export in its folder, as the base of the next one.

The copy must not depend on files outside the folder, which may change. So it has its own copy of each workload's
`files`, and its patches are inline. It must not hold a secret either, so the patches are redacted as in the export.
Tables and measurements decide nothing in a plan, and are left out.

The planner must see whether a disk's passphrase has changed, because that locks its volume. So the placeholder of a
passphrase has a checksum. It is short, so that it cannot confirm a guess.
"""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path, PurePath
from typing import Any

from meshlab.live import yaml_text
from meshlab.model import InputError, Topology, spec
from meshlab.model.components import Tables
from meshlab.model.platform.chain_data import find_files_folder, read_settings
from meshlab.model.spec.inline_patch import InlinePatch
from meshlab.model.spec.patch_reading import read_patch
from meshlab.model.spec.talos_options import list_scopes, map_patches
from meshlab.provision.export.record import BASE_FOLDER, RESTORE_HINT
from meshlab.provision.systems.talos.patches.references import REDACTED, PatchDigest, replace_hidden_values

BASE_FILE = f"{BASE_FOLDER}/spec.yaml"
_HEADER = "# The spec that this export came from. The next export is checked against it, so do not edit it.\n"
_CHECKSUM_DIGITS = 4


def format_base_files(topology: Topology) -> dict[str, str | bytes]:
    """Return the files that hold a spec, by their names in the export."""

    def redact(patches: tuple[str, ...]) -> tuple[str, ...]:
        return tuple(
            InlinePatch(_redact(text, topology.name)) for text in _iter_patch_texts(topology, patches)
        )

    files: dict[str, str | bytes] = {}
    stored = replace(map_patches(topology, redact), tables=Tables())
    for workload in (item for item in topology.workloads if item.files):
        contents = read_settings(workload, find_files_folder(topology.origin)).files
        names = tuple(f"files/{workload.name}/{name}" for name in contents)
        files |= {f"{BASE_FOLDER}/{name}": contents[PurePath(name).name] for name in names}
        stored = stored.with_component(replace(workload, files=names))
    return files | {BASE_FILE: _HEADER + spec.dump(stored, compact=True)}


def load_base(folder: Path, topology: Topology) -> Topology:
    """Return the spec that an export came from. The patches and passphrases that `topology` still has are restored.

    Raises
    ------
    InputError
        The stored spec cannot be read.
    """
    try:
        base = spec.load(folder / BASE_FILE)
    except InputError as error:
        raise InputError(replace(problem, hint=RESTORE_HINT) for problem in error.problems) from None
    scopes = (scope for machine in topology.machines for scope in list_scopes(topology, machine))
    entries = tuple(dict.fromkeys(patch for scope in scopes for patch in scope.patches))
    passphrases: dict[str, Any] = {}
    originals = {_redact(text, base.name, passphrases): text for text in _iter_patch_texts(topology, entries)}

    def restore(text: str) -> str:
        return originals.get(text) or replace_hidden_values(
            text, lambda path, value: passphrases.get(value, value)
        )

    return map_patches(
        base, lambda patches: tuple(InlinePatch(restore(text)) for text in _iter_patch_texts(base, patches))
    )


def _redact(patch: str, cluster: str, passphrases: dict[str, Any] | None = None) -> str:
    """Return a patch with placeholders. Add each passphrase to `passphrases`, by its placeholder."""

    def hide(path: str, value: Any) -> str:
        if not path.endswith(".static.passphrase"):
            return REDACTED
        placeholder = f"{REDACTED}-{PatchDigest.compute(str(value), cluster)[:_CHECKSUM_DIGITS]}"
        if passphrases is not None:
            passphrases[placeholder] = value
        return placeholder

    return replace_hidden_values(patch, hide)


def _iter_patch_texts(topology: Topology, entries: tuple[str, ...]) -> Iterator[str]:
    """Yield each patch that is not empty, with the files and variables that it refers to filled in."""
    for number, entry in enumerate(entries, 1):
        patch = read_patch(entry, topology.origin, topology.name, number)
        if documents := [document for document in patch.documents if document]:
            yield yaml_text.dump_all(documents)
