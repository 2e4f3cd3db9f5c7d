"""Write generated files into a folder that may also hold its user's files and edits.

An index in the folder has the digest of each file as meshlab wrote it. A file that still has that digest may be
replaced or removed, and any other needs consent. The folder may be kept in Git, so the index has no times or
absolute paths, and its digests ignore what Git may convert.
"""

import hashlib
import json
import logging
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from pathlib import Path

from meshlab.base.errors import InputError, Problem
from meshlab.base.folders.access import explain_write_errors, is_read_only
from meshlab.base.folders.staging import (
    Content,
    Stage,
    find_blocking_parent,
    hold_folder,
    is_inside,
    stage_folder,
)

_LOG = logging.getLogger(__name__)
INDEX_FILE = ".meshlab-files"
"""It holds JSON, but has no such suffix, which ``kubectl apply -f FOLDER`` would take for a manifest."""
_OVERWRITE_HINT = (
    "move it away, or pass --overwrite (in Python, overwrite=True) to replace it and keep a backup"
)


@dataclass(frozen=True)
class WrittenFolder:
    """What a write did, by names relative to the folder.

    `written` includes the files that already had their content. `kept` are no longer generated, but may have been
    edited. `backups` gives the backup of each replaced file that needed one.
    """

    written: tuple[str, ...]
    removed: tuple[str, ...]
    kept: tuple[str, ...]
    backups: Mapping[str, str]

    def describe_backups(self, folder: Path) -> list[str]:
        """Return a sentence for each backup."""
        return [f"The previous {folder / name} is in {folder / copy}." for name, copy in self.backups.items()]

    def log_backups(self, folder: Path) -> None:
        """Tell the user where the backups are."""
        for sentence in self.describe_backups(folder):
            _LOG.warning("%s", sentence)


def write_folder(
    folder: Path,
    files: Mapping[str, Content],
    *,
    index: str = INDEX_FILE,
    overwrite: bool = False,
    prune: bool = True,
    shared: Collection[str] = (),
    unindexed: Collection[str] = (),
    private: Collection[str] = (),
    hint: str = _OVERWRITE_HINT,
) -> WrittenFolder:
    """Write all the files or none, creating the folder if necessary. See `commit_generated` for the parameters.

    Only their owner can read the `private` files, or enter a folder that is created for any.
    """
    with stage_folder(folder, private=bool(private)) as stage:
        for name, content in files.items():
            stage.write(name, content, private=name in private)
        return commit_generated(
            stage,
            index=index,
            overwrite=overwrite,
            prune=prune,
            shared=shared,
            unindexed=unindexed,
            hint=hint,
        )


def commit_generated(
    stage: Stage,
    *,
    index: str = INDEX_FILE,
    overwrite: bool = False,
    prune: bool = True,
    shared: Collection[str] = (),
    unindexed: Collection[str] = (),
    unedited: Collection[str] = (),
    hint: str = _OVERWRITE_HINT,
) -> WrittenFolder:
    """Commit a stage together with its index, unless that would replace the user's work.

    Parameters
    ----------
    index
        The name of the index.
    overwrite
        The user's consent to replace their files and edits. Each gets a backup.
    prune
        Remove the unedited files that the index lists and the stage lacks. Otherwise they stay in the index.
    shared
        Files that the user may edit, and whose new content is derived from their present one. They need no consent,
        and are neither indexed nor removed.
    unindexed
        Files of a release that wrote no index. They need no consent, but nothing shows whether they were edited.
        So they get a backup if they change, and are never removed.
    unedited
        Files that the caller knows to hold none of the user's work, whatever the index says.
    hint
        What the user can do about a file that needs consent.

    Raises
    ------
    InputError
        Files need consent, or are read-only. All are named, and the folder is unchanged.
    """
    folder = stage.folder
    earlier = read_index(folder / index)
    names = [name for name in stage.list_files() if name != index]
    digests = {name: digest_file(stage.path / name) for name in names if name not in shared}
    changed = [name for name in stage.list_changed_files() if name != index]
    problems = stage.find_blockers(changed)
    at_risk = [
        name
        for name in changed
        if (folder / name).is_symlink()
        or (
            name in digests
            and name not in unedited
            and _holds_users_work(folder / name, (digests[name], earlier.get(name)))
        )
    ]
    for name in at_risk:
        if name in earlier and not overwrite:
            problems.append(Problem(str(folder / name), 0, 0, "was edited after meshlab wrote it", hint))
        elif name not in unindexed and not overwrite:
            problems.append(Problem(str(folder / name), 0, 0, "exists, and meshlab did not write it", hint))
    if problems:
        raise InputError(problems)

    others = sorted({*earlier, *unindexed} - {*names, *shared, index})
    others = [name for name in others if (folder / name).is_file() and not find_blocking_parent(folder, name)]
    stale = others if prune else []
    removed = [name for name in stale if _is_removable(folder / name, earlier.get(name))]
    entries = digests if prune else earlier | digests
    backups = {name: stage.back_up(name) for name in at_risk}
    stage.write(index, json.dumps(entries, indent=2, sort_keys=True) + "\n")
    for name in removed:
        stage.remove(name)
    stage.commit()
    kept = tuple(name for name in stale if name not in removed)
    return WrittenFolder(tuple(names), tuple(removed), kept, backups)


def add_files(
    folder: Path, files: Mapping[str, Content], *, overwrite: bool = False, private: bool = False
) -> list[Path]:
    """Write files as `write_folder` does, but remove none, and return their paths. Backups are logged.

    A folder with no index and nothing but these files is taken for the output of an earlier release.
    """
    with hold_folder(folder, private=private):
        with explain_write_errors(folder):
            is_earlier_output = all(entry.name in files for entry in folder.iterdir())
        written = write_folder(
            folder,
            files,
            overwrite=overwrite,
            prune=False,
            unindexed=files if is_earlier_output else (),
            private=files if private else (),
        )
    written.log_backups(folder)
    return [folder / name for name in files]


def write_document(files: Mapping[Path, Content], *, overwrite: bool = False) -> None:
    """Write a document, which comes first, and its companion files in the same folder. Backups are logged.

    It has an index of its own, because unrelated documents of several users may share the folder.
    """
    document = next(iter(files))
    folder, index = document.parent, f".{document.stem}{INDEX_FILE}"
    contents = {path.name: content for path, content in files.items()}
    with hold_folder(folder):
        with explain_write_errors(document):
            text = document.read_bytes() if document.is_file() else b""
        # Earlier releases wrote no index, but each of their documents names the program or links to a companion.
        is_earlier_output = any(word.encode() in text for word in {"meshlab", *contents} - {document.name})
        unindexed = contents if is_earlier_output else ()
        written = write_folder(
            folder, contents, index=index, overwrite=overwrite, prune=False, unindexed=unindexed
        )
    written.log_backups(folder)


def read_index(path: Path) -> dict[str, str]:
    """Return the digests in an index. A missing or damaged index has none."""
    try:
        entries = json.loads(path.read_bytes()).items() if path.is_file() else ()
    except AttributeError, RecursionError, ValueError:
        return {}
    return {name: digest for name, digest in entries if is_inside(name) and isinstance(digest, str)}


def digest_file(path: Path) -> str:
    """Return the digest of a file for an index. It ignores a byte-order mark and the kind of line ends."""
    digest = hashlib.sha256()
    with path.open(encoding="utf-8-sig", errors="surrogateescape") as file:
        while text := file.read(1 << 20):
            digest.update(text.encode(errors="surrogateescape"))
    return f"sha256:{digest.hexdigest()}"


def _holds_users_work(path: Path, own_digests: tuple[str, str | None]) -> bool:
    return path.is_file() and path.stat().st_size > 0 and digest_file(path) not in own_digests


def _is_removable(path: Path, digest: str | None) -> bool:
    return not path.is_symlink() and not is_read_only(path) and digest_file(path) == digest
