"""Names of evidence: of an archive's or a folder's own, made safe to write anywhere, each of them once."""

from __future__ import annotations

import hashlib
import re
import unicodedata
from collections.abc import Iterable, Iterator
from itertools import chain, count

_STRANGE = re.compile(r"[\x00-\x1f\x7f-\x9f\ud800-\udfff\u2028\u2029\u202a-\u202e\u2066-\u2069]")
"""Letters that steer a terminal, turn a line round, or are none."""
_LONGEST_PART = 180
_LONGEST = 1_000


def shown(name: str) -> str:
    """Gives a name as it may be printed."""
    return _STRANGE.sub("_", name)


def safe(name: str) -> str:
    """Gives a name that stays below the folder that it is written to.

    As tar does, it leaves out a ``/`` at the beginning and all up to the last ``..``.
    """
    parts = [part for part in name.split("/") if part not in ("", ".")]
    while ".." in parts:
        parts = parts[parts.index("..") + 1 :]
    parts = [_short(shown(part), _LONGEST_PART) for part in parts]
    whole = "/".join(parts) or "unnamed"
    if len(whole.encode()) > _LONGEST:
        whole = f"{'/'.join(parts[:2])[:400]}/{_short(parts[-1], 100)}~{_mark(whole)}"
    return whole


class Names:
    """Gives each name once, also where a disk takes capitals and small letters as one."""

    def __init__(self) -> None:
        self._files: set[str] = set()
        self._folders: set[str] = set()
        self._numbers: dict[str, Iterator[int]] = {}

    def first_free(self, wanted: Iterable[str], *, folder: bool = False) -> str:
        """Gives the first of these names that is not taken; ``name~2`` where all are.

        Within a `folder` of such a name there may be more.
        """
        names = [safe(name) for name in wanted]
        numbers = self._numbers.setdefault(names[0], count(2))
        name = next(filter(self._free, chain(names, (f"{names[0]}~{number}" for number in numbers))))
        folded = _folded(name)
        (self._folders if folder else self._files).add(folded)
        self._folders.update(folded[:at] for at, letter in enumerate(folded) if letter == "/")
        return name

    def _free(self, name: str) -> bool:
        folded = _folded(name)
        above = (folded[:at] for at, letter in enumerate(folded) if letter == "/")
        taken = folded in self._files or folded in self._folders
        return not taken and not any(folder in self._files for folder in above)


def _folded(name: str) -> str:
    return unicodedata.normalize("NFC", name).casefold()


def _short(part: str, longest: int) -> str:
    if len(part.encode()) <= longest:
        return part
    return f"{part.encode()[: longest - 20].decode(errors='ignore')}~{_mark(part)}"


def _mark(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:8]
