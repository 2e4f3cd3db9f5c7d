"""The evidence that an incident folder already has, and how a new file relates to it."""

import re
from collections import Counter, defaultdict
from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import chain, count
from mmap import ACCESS_READ, mmap
from pathlib import Path

from meshlab.base.folders import Stage
from meshlab.base.parsing import read_json
from meshlab.incident.collect.files.layouts import infer_origin
from meshlab.incident.collect.files.masking.copies import iter_chunks
from meshlab.incident.collect.files.masking.stream import MASK, describe_withheld, mask_secrets
from meshlab.incident.collect.files.names import FileNameAllocator, make_printable
from meshlab.incident.collect.files.source import EvidenceFile, UnreadFile
from meshlab.incident.collect.files.store import INDEX_FILE, SOURCES, hash_file
from meshlab.model import InputError

_NUMBERED_FOLDER_PATTERN = re.compile(r"(?:^|(?<=/))~\d+/")
"""The folder of a file whose name an earlier one has taken. A numbered file name would lose its suffix."""
_UNLISTED_REASON = (
    f"is in {SOURCES}/, but not listed in {INDEX_FILE}: move it out of the folder and ingest it"
)
_MISSING_INPUT_REASON = "does not exist"


class EarlierEvidence:
    """The stored copies of an incident, by name. Without a `stage`, there are none.

    Each is staged with any edits, and masked again, because an earlier release may have masked less. A copy that
    the user has deleted is forgotten.
    """

    def __init__(self, stage: Stage | None = None) -> None:
        self.copies: dict[str, EvidenceFile] = {}
        self._notes: list[UnreadFile] = []
        self._unlisted: dict[str, Path] = {}
        self._names = FileNameAllocator()
        self._copies_by_input_name: dict[str, list[EvidenceFile]] = defaultdict(list)
        if stage is not None:
            self._load(stage)

    def _load(self, stage: Stage) -> None:
        root = stage.folder / SOURCES
        paths = sorted(parent / name for parent, _, names in root.walk() for name in names)
        self._unlisted = {path.relative_to(root).as_posix(): path for path in paths}
        for name in self._unlisted:
            self._names.allocate([name])
        listed, self._notes = read_index(stage.folder)
        for source in listed:
            if source.name not in self._unlisted or not source.path.is_file(follow_symlinks=False):
                continue
            del self._unlisted[source.name]
            copy = self._stage_copy(stage, source)
            self.copies[copy.name] = copy
            self._copies_by_input_name[get_input_name(copy.name)].append(copy)

    def _stage_copy(self, stage: Stage, source: EvidenceFile) -> EvidenceFile:
        name = f"{SOURCES}/{source.name}"
        path = stage.path / name
        path.parent.mkdir(parents=True, exist_ok=True)
        counts: Counter[str] = Counter()
        with path.open("wb") as file:
            file.writelines(mask_secrets(iter_chunks(source.path), counts))
        stored_digest, digest = hash_file(source.path), hash_file(path)
        if digest == stored_digest:
            path.unlink()
            stage.link(name)
        else:
            source = replace(source, masked=dict(counts | Counter(source.masked)))
            if withheld := describe_withheld(counts):
                self._notes.append(UnreadFile(source.name, f"is incomplete: {withheld}"))
        unedited_digest = source.unedited_digest or source.digest
        return replace(
            source,
            path=path,
            digest=digest,
            size=path.stat().st_size,
            unedited_digest="" if unedited_digest in (stored_digest, digest) else unedited_digest,
        )

    def find_continued(self, new: EvidenceFile) -> EvidenceFile | None:
        """Return the copy that a new file of the same name can replace without a loss.

        That is a log which has grown since, or a copy in which an earlier release masked other parts.
        """
        for old in self._copies_by_input_name[new.name]:
            if new.digest in (old.digest, old.unedited_digest):
                return None
            # An edit may have removed lines.
            if not old.unedited_digest and (_is_part_of(old, new) or _differs_only_in_masks(old, new)):
                return old
        return None

    def contains(self, new: EvidenceFile) -> bool:
        """Return whether the copy of a file of the same name has, or had before an edit, all of a new file."""
        copies = self._copies_by_input_name[new.name]
        return any(new.digest in (old.digest, old.unedited_digest) or _is_part_of(new, old) for old in copies)

    def choose_name(self, new: EvidenceFile) -> str:
        """Return the name under which a new file replaces no other."""
        if new.name in self._unlisted and hash_file(self._unlisted[new.name]) == new.digest:
            del self._unlisted[new.name]
            return new.name
        candidates = chain([new.name], (f"~{number}/{new.name}" for number in count(2)))
        return self._names.allocate([next(filter(self._names.is_free, candidates))])

    def list_notes(self, inputs: Collection[str], rewritten: Collection[str]) -> list[UnreadFile]:
        """Return the gaps in the earlier evidence that remain after these inputs were read and copies rewritten."""
        notes = [
            note
            for note in self._notes
            if note.name not in (rewritten if note.name in self.copies else inputs)
            # A misspelt path is no gap, and the unlisted files are looked up again.
            and not note.reason.startswith((_MISSING_INPUT_REASON, _UNLISTED_REASON))
        ]
        return notes + [UnreadFile(make_printable(name), _UNLISTED_REASON) for name in self._unlisted]


def get_input_name(name: str) -> str:
    """Return the name that a stored file had among its inputs."""
    return _NUMBERED_FOLDER_PATTERN.sub("", name)


def read_index(folder: Path) -> tuple[Sequence[EvidenceFile], list[UnreadFile]]:
    """Return the copies and the unread inputs that a folder lists. A missing or damaged index lists none."""
    root = folder / SOURCES
    with suppress(InputError, AttributeError, KeyError, TypeError, ValueError):
        index = read_json(folder / INDEX_FILE)
        sources = [
            EvidenceFile(
                row["name"],
                root / row["name"],
                row["sha256"],
                row["size"],
                origin=dict(row.get("about", {})),
                masked=dict(row.get("masked", {})),
                unedited_digest=row.get("unedited_sha256", ""),
            )
            for row in index.get("sources", ())
        ]
        # Until 0.7.0, an interrupted import left only the names of the copies that were there before it.
        sources += [
            EvidenceFile(name, root / name, "", 0, infer_origin(name)[0]) for name in index.get("before", ())
        ]
        return sources, [UnreadFile(str(row["name"]), str(row["why"])) for row in index.get("not_read", ())]
    return [], []


def _is_part_of(part: EvidenceFile, whole: EvidenceFile) -> bool:
    if not 0 < part.size < whole.size:
        return False
    with (
        part.path.open("rb") as part_file,
        whole.path.open("rb") as whole_file,
        mmap(part_file.fileno(), 0, access=ACCESS_READ) as part_text,
        mmap(whole_file.fileno(), 0, access=ACCESS_READ) as whole_text,
    ):
        return whole_text.find(part_text) >= 0


def _differs_only_in_masks(first: EvidenceFile, second: EvidenceFile) -> bool:
    """Masking moves no byte, so two copies of one file agree wherever neither has a mask."""
    import numpy as np

    if first.size != second.size:
        return False
    for chunks in zip(iter_chunks(first.path), iter_chunks(second.path), strict=True):
        left, right = (np.frombuffer(chunk, np.uint8) for chunk in chunks)
        if ((left != right) & (left != MASK[0]) & (right != MASK[0])).any():
            return False
    return True
