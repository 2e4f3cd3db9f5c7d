"""The time zone of each file of the evidence: the statement's, else UTC where that is certain, else the user's."""

import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from fnmatch import fnmatchcase

from meshlab.model.profiles import CHAINS

_POD_LOG_PATTERN = re.compile(
    rf"(?<![a-z\d])(?:{'|'.join(CHAINS)}|vault)(?:-[a-z]+)*(?:-\d\d?){{1,2}}(?!-?\d)"
)
"""A pod of the StatefulSets that meshlab deploys, as in ``ethereum-1-0-geth.log``."""
TABLES = ""
"""The name under which the stated zones have the statement's own, for the tables that have no other."""


@dataclass(frozen=True)
class FileZones:
    """The zones that the user gave. `stated` is the statement's ``files``, and `default` is ``--zone``."""

    default: str = ""
    stated: Mapping[str, str] = field(default_factory=dict)

    @property
    def of_tables(self) -> str:
        return self.stated.get(TABLES, "")

    def find_stated(self, file: str) -> str:
        """Return the zone that the statement gives a file, or an empty string. The closest name wins."""
        names = [name for name in self.stated if name != TABLES and _names_file(name, file)]
        names.sort(key=lambda name: (name == file, _is_same_file(name, file), len(name)))
        return self.stated[names[-1]] if names else ""

    def find(self, file: str) -> str:
        """Return the zone of a file that a person or a browser wrote, or an empty string if none was given."""
        return self.find_stated(file) or self.default

    def list_unmatched(self, files: Collection[str]) -> list[str]:
        """Return a warning for each name in the statement that matches none of the files."""
        return [
            f"The statement gives a time zone for {name}, but the evidence has no such file."
            for name in self.stated
            if name != TABLES and files and not any(_names_file(name, file) for file in files)
        ]


def is_container_log(file: str, origin: Mapping[str, str]) -> bool:
    """Return whether a file is the log of a pod. A container has UTC, whatever the zone of its reader."""
    return "pod" in origin or "container" in origin or bool(_POD_LOG_PATTERN.search(file))


def _names_file(name: str, file: str) -> bool:
    """Return whether a name is a file, one of its folders, or a pattern such as ``*.csv`` that matches it."""
    folder = name.removeprefix("./").strip("/")
    return _is_same_file(name, file) or f"/{folder}/" in f"/{file}" or fnmatchcase(f"/{file}", f"*/{folder}")


def _is_same_file(name: str, file: str) -> bool:
    """The stored name can have more or fewer folders than the user wrote, and loses the suffix of its compression."""
    written, stored = (re.sub(r"\.(?:gz|bz2|xz|zst)$", "", f"/{path}") for path in (name, file))
    return written.endswith(stored) or stored.endswith(written)
