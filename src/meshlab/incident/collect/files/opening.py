"""Unpack input paths and copy each text file into the incident folder, with secrets masked."""

import stat
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from pathlib import Path

from meshlab.base.folders.access import is_out_of_space
from meshlab.base.folders.generated import INDEX_FILE as FILES_INDEX
from meshlab.base.folders.staging import WORK_PREFIX
from meshlab.base.parsing import Limits, iter_file_chunks
from meshlab.base.parsing.archives.walker import MAX_LAYERS, SkippedFile, StreamedFile, UnpackedFiles
from meshlab.base.parsing.streams import ByteStream, CorruptStreamError
from meshlab.incident.collect.files.content_types import (
    HEAD_BYTES,
    Utf8Stream,
    find_rejection_reason,
    normalize_line_endings,
)
from meshlab.incident.collect.files.earlier import EarlierEvidence, get_input_name
from meshlab.incident.collect.files.layouts import EXCLUDED_FILE_PATTERN, infer_origin, infer_pod_name
from meshlab.incident.collect.files.manifest import MANIFEST_PATTERN, list_missing_evidence
from meshlab.incident.collect.files.masking.stream import describe_withheld, mask_secrets
from meshlab.incident.collect.files.names import make_printable, sanitize_path
from meshlab.incident.collect.files.responses import split_response
from meshlab.incident.collect.files.source import EvidenceFile, LimitExceeded, UnreadFile
from meshlab.incident.collect.files.store import EvidenceFileStore
from meshlab.incident.collect.files.unpacker import Unpacker
from meshlab.incident.collect.files.walk import InputFile, walk_input
from meshlab.model import InputError

EVIDENCE_LIMITS = Limits(size=20 * 2.0**30, depth=MAX_LAYERS, values=100_000, time=600)
"""Limits on total text bytes, archive nesting, file count and seconds spent waiting for a pipe."""

Divert = Callable[[StreamedFile], bool]


def open_evidence(
    paths: Iterable[str | Path],
    folder: Path,
    limits: Limits = EVIDENCE_LIMITS,
    *,
    divert: Divert | None = None,
    destination: Path | None = None,
    earlier: EarlierEvidence | None = None,
) -> EvidenceImporter:
    """Return an iterable that copies each text file in `paths` to a folder.

    Parameters
    ----------
    paths
        Files, folders, archives (zip, tar) and compressed files (gzip, bzip2, xz, zstd, lz4).
        ``-`` is standard input.
    folder
        A scratch folder, or the stage of `destination`.
    limits
        ``meshlab --limits`` can raise these but never lowers them.
    divert
        Called with each text file. If it returns True, it has consumed the file, which is then not copied.
    destination
        The incident folder that will receive the copies. It is skipped if an input contains it.
    earlier
        The evidence to add to.

    Raises
    ------
    InputError
        The disk has too little space.
    """
    folder.mkdir(parents=True, exist_ok=True)
    requested = limits.with_env_overrides()
    limits = replace(
        limits,
        size=max(limits.size, requested.size),
        values=max(limits.values, requested.values),
        time=max(limits.time, requested.time),
    )
    inputs = [Path(path) for path in paths]
    earlier = earlier or EarlierEvidence()
    return EvidenceImporter(inputs, folder, limits, divert, destination or folder, earlier=earlier)


class EvidenceImporter:
    """A single-use iterable that copies the inputs, and then yields the earlier files and the new ones.

    `input_count` counts the inputs that were copied or were there already, and `skipped` lists the skipped or
    incomplete ones. After the iteration, only `add_excerpts` changes them.
    """

    def __init__(
        self,
        paths: list[Path],
        folder: Path,
        limits: Limits,
        divert: Divert | None,
        destination: Path,
        earlier: EarlierEvidence,
    ) -> None:
        self._limits = limits
        self._paths = paths
        self._divert = divert
        self._store = EvidenceFileStore(folder, self._limits)
        self._destination = destination
        self._earlier = earlier
        self._copies = dict(self._earlier.copies)
        # The copies with each SHA-256 digest, and whether a tool generated their paths.
        self._sources_by_digest: dict[str, list[tuple[EvidenceFile, bool]]] = {}
        for copy in self._copies.values():
            tool_generated = infer_origin(get_input_name(copy.name))[1]
            self._sources_by_digest.setdefault(copy.digest, []).append((copy, tool_generated))
        self._file_count = 0
        self._input_names: set[str] = set()
        self._skipped_names: list[str] = []
        self.input_count = 0
        self.skipped: list[UnreadFile] = []
        self._store.require_space(self._measure_inputs(), self._destination)
        self._sources = self._import_all()

    def __iter__(self) -> Iterator[EvidenceFile]:
        return self._sources

    @property
    def copied(self) -> list[EvidenceFile]:
        """All stored files."""
        return list(self._copies.values())

    @property
    def not_read(self) -> list[UnreadFile]:
        """The `skipped` inputs, after those of earlier imports that are still missing."""
        rewritten = {name for name, copy in self._copies.items() if copy != self._earlier.copies.get(name)}
        earlier_notes = self._earlier.list_notes(self._input_names, rewritten)
        repeated = set(self.skipped)
        return [*(note for note in earlier_notes if note not in repeated), *self.skipped]

    def add_excerpts(self, files: Iterable[StreamedFile], not_read: Iterable[UnreadFile]) -> None:
        """Copy what is kept of the diverted files, and record what is not."""
        for unread in not_read:
            self._record_unread(*unread)
        for file in files:
            try:
                self._copy_text(file)
            except LimitExceeded as error:
                self._record_unread(file.names[0], str(error))
        self._store.write_index(self.copied, self.not_read)

    def _measure_inputs(self) -> int:
        """Return the total size of the input files in bytes, before unpacking."""
        files = (file for path in self._paths for file in self._walk(path))
        readable_paths = (file.path for file in files if not file.skip_reason)
        return sum(_get_file_size(path) or 0 for path in readable_paths)

    def _walk(self, path: Path) -> Iterator[InputFile]:
        """Yield the files of an input, without the indexes and unfinished files that meshlab has left in it."""
        for file in walk_input(path, self._destination):
            parts = file.path.relative_to(path).parts
            if not any(part.endswith(FILES_INDEX) or part.startswith(WORK_PREFIX) for part in parts):
                yield file

    def _import_all(self) -> Iterator[EvidenceFile]:
        for path in self._paths:
            self._import_path(path)
        if self._skipped_names:
            others = f"and {len(self._skipped_names) - 1} more were" if self._skipped_names[1:] else "was"
            self._record_unread(
                self._skipped_names[0], f"{others} skipped: secrets, manifests and schemas are not read"
            )
        self._store.write_index(self.copied, self.not_read)
        yield from self.copied

    def _import_path(self, path: Path) -> None:
        max_files = self._limits.values
        for file in self._walk(path):
            self._input_names.add(file.names[0])
            try:
                for entry in self._unpack(file):
                    if self._file_count == max_files:
                        hint = f"--limits values={10 * max_files}"
                        self._record_unread(str(path), f"exceeds the limit of {max_files:,} files: {hint}")
                        return
                    self._file_count += 1
                    if isinstance(entry, SkippedFile):
                        self._record_unread(*entry)
                    elif EXCLUDED_FILE_PATTERN.search(entry.names[0]):
                        self._skipped_names.append(entry.names[0])
                    else:
                        self._input_names.add(entry.names[0])
                        self._copy_file(entry)
            except LimitExceeded as error:
                self._record_unread(file.names[0], str(error))

    def _unpack(self, file: InputFile) -> UnpackedFiles:
        """Yield the members of an archive, or the file itself if it is not one."""
        if file.skip_reason:
            yield SkippedFile(file.names[0], file.skip_reason)
            return
        stream = ByteStream(_read_chunks(file.path, self._limits))
        if not stream.peek(1) and stream.damage:
            yield SkippedFile(file.names[0], stream.damage)
            return
        size = _get_file_size(file.path)
        unpacker = Unpacker(self._store, self._limits.depth, lambda: size or stream.bytes_read)
        yield from unpacker.unpack(
            StreamedFile(file.names, stream, size or 0), None if size is None else file.path
        )

    def _copy_file(self, file: StreamedFile) -> None:
        """Copy a text file, or record why it is unusable."""
        stream = file.stream
        head = stream.peek(HEAD_BYTES)
        if MANIFEST_PATTERN.match(head):
            for missing in list_missing_evidence(
                file.names[0], mask_secrets(stream.iter_chunks(), Counter())
            ):
                self._record_unread(*missing)
            return
        if head:
            reason = find_rejection_reason(head) or self._store.check_space(file.size)
        elif stream.damage:
            reason = f"is incomplete: {stream.damage}"
        else:
            reason = "contains only zero bytes" if stream.bytes_read else "is empty"
        if reason:
            self._record_unread(file.names[0], reason)
        elif not (self._divert and self._divert(file)):
            self._copy_text(file)

    def _copy_text(self, file: StreamedFile) -> None:
        """Write the masked copy of a text file, unless it is a duplicate or cannot be written."""
        stream = file.stream
        head = stream.peek(HEAD_BYTES)
        secret_counts: Counter[str] = Counter()
        name = self._store.names.allocate(file.names)
        origin, tool_generated = infer_origin(get_input_name(sanitize_path(file.names[0])))
        utf8 = Utf8Stream(stream.iter_chunks(), head)
        try:
            text = split_response(normalize_line_endings(utf8), head)
            with self._store.draft_copy(mask_secrets(text, secret_counts)) as (path, digest, size):
                draft = EvidenceFile(name, path, digest, size, origin=origin, masked=dict(secret_counts))
                stored_name = self._keep(draft, tool_generated=tool_generated)
        except OSError as error:
            if is_out_of_space(error):
                raise
            self._record_unread(name, f"cannot be copied: {(error.strerror or str(error)).lower()}")
            return
        self.input_count += 1
        if stored_name and stream.damage:
            self._record_unread(stored_name, f"is incomplete: {stream.damage}; the intact part was read")
        if stored_name and (replaced := utf8.describe_replaced()):
            self._record_unread(stored_name, replaced)
        if stored_name and (withheld := describe_withheld(secret_counts)):
            self._record_unread(stored_name, f"is incomplete: {withheld}")

    def _keep(self, draft: EvidenceFile, *, tool_generated: bool) -> str | None:
        """Store a draft and return its name, unless its text is stored already."""
        continued = self._earlier.find_continued(draft)
        if continued is None and self._earlier.contains(draft):
            return None
        for other, other_tool_generated in self._sources_by_digest.setdefault(draft.digest, []):
            # Two machines can produce identical output, but assume a duplicate unless a tool wrote both paths.
            is_distinct = other.origin != draft.origin and tool_generated and other_tool_generated
            if not is_distinct and not _are_logs_of_different_pods(draft, other):
                self._record_unread(draft.name, f"is identical to {other.name}")
                return None
        name = continued.name if continued else self._earlier.choose_name(draft)
        self._copies[name] = replace(draft, name=name, path=self._store.keep(draft.path, name))
        self._sources_by_digest[draft.digest].append((self._copies[name], tool_generated))
        return name

    def _record_unread(self, name: str, reason: str) -> None:
        self.skipped.append(UnreadFile(make_printable(name), reason))


def _are_logs_of_different_pods(first: EvidenceFile, second: EvidenceFile) -> bool:
    """Replicas that fail at start write the same lines, and each needs its own log to be explained."""
    first_pod, second_pod = infer_pod_name(first.name), infer_pod_name(second.name)
    return bool(first_pod and second_pod) and first_pod != second_pod


def _get_file_size(path: Path) -> int | None:
    """Return the size of a regular file, or None for a pipe or an inaccessible path."""
    try:
        status = path.stat()
    except OSError:
        return None
    return status.st_size if stat.S_ISREG(status.st_mode) else None


def _read_chunks(path: Path, limits: Limits) -> Iterator[bytes]:
    try:
        yield from iter_file_chunks(path, replace(limits, size=float("inf")))
    except InputError as error:
        problem = error.problems[0]
        raise CorruptStreamError(problem.message) from None
