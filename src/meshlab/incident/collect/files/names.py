"""Turn untrusted file and archive member names into safe, unique relative paths."""

import hashlib
import re
import sys
import unicodedata
from collections.abc import Iterable, Iterator
from itertools import chain, count

_UNSAFE_CHAR_PATTERN = re.compile(r"[\x00-\x1f\x7f-\x9f\ud800-\udfff\u2028\u2029\u202a-\u202e\u2066-\u2069]")
"""Control characters, surrogates, line separators and bidirectional overrides."""
_WINDOWS_RESERVED_PATTERN = re.compile(
    r'[<>:"\\|?*]|[. ]$|^(?=(?:CON|PRN|AUX|NUL|COM\d|LPT\d) *(?:\.|$))', re.I
)
"""What Windows treats as a separator, drive, stream or device, or rejects, in one segment of a path."""
_MAX_SEGMENT_BYTES = 180
_MAX_PATH_BYTES = 1_000


def make_printable(name: str) -> str:
    """Replace characters that are unsafe to print with underscores."""
    return _UNSAFE_CHAR_PATTERN.sub("_", name)


def sanitize_path(name: str) -> str:
    """Return a relative path that cannot escape the output folder.

    Like tar, drop a leading ``/`` and everything up to the last ``..``.
    """
    segments = [segment for segment in name.split("/") if segment not in ("", ".")]
    while ".." in segments:
        segments = segments[segments.index("..") + 1 :]
    segments = [_shorten(make_printable(segment), _MAX_SEGMENT_BYTES) for segment in segments]
    if sys.platform == "win32":
        segments = [_WINDOWS_RESERVED_PATTERN.sub("_", segment) for segment in segments]
    path = "/".join(segments) or "unnamed"
    if len(path.encode()) > _MAX_PATH_BYTES:
        path = f"{'/'.join(segments[:2])[:400]}/{_shorten(segments[-1], 100)}~{_hash_name(path)}"
    return path


class FileNameAllocator:
    """Allocate names that are unique even on case-insensitive file systems."""

    def __init__(self) -> None:
        self._files: set[str] = set()
        self._folders: set[str] = set()
        # The next suffix to try for each requested name.
        self._numbers: dict[str, Iterator[int]] = {}

    def allocate(self, candidates: Iterable[str], *, folder: bool = False) -> str:
        """Reserve the first free candidate, or a numbered name such as ``name~2`` if all are taken.

        With `folder`, further names can be allocated below the result.
        """
        names = [sanitize_path(name) for name in candidates]
        numbers = self._numbers.setdefault(names[0], count(2))
        numbered_names = (f"{names[0]}~{number}" for number in numbers)
        name = next(filter(self.is_free, chain(names, numbered_names)))
        folded = _fold_case(name)
        (self._folders if folder else self._files).add(folded)
        self._folders.update(folded[:index] for index, char in enumerate(folded) if char == "/")
        return name

    def is_free(self, name: str) -> bool:
        """Return whether `allocate` would accept a name."""
        folded = _fold_case(name)
        parents = (folded[:index] for index, char in enumerate(folded) if char == "/")
        taken = folded in self._files or folded in self._folders
        return not taken and not any(folder in self._files for folder in parents)


def _fold_case(name: str) -> str:
    return unicodedata.normalize("NFC", name).casefold()


def _shorten(segment: str, max_bytes: int) -> str:
    if len(segment.encode()) <= max_bytes:
        return segment
    return f"{segment.encode()[: max_bytes - 20].decode(errors='ignore')}~{_hash_name(segment)}"


def _hash_name(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:8]
