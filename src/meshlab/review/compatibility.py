"""Version parsing and the compatibility ranges in `data/versions.csv`."""

import re
from dataclasses import dataclass
from functools import lru_cache

from meshlab.base.parsing.table import CsvTable
from meshlab.model.image_names import split_base_name
from meshlab.model.tables.loading import load_user_tables
from meshlab.model.tables.versions import merge_version_rows
from meshlab.model.topology import Topology

Version = tuple[int, ...]


@dataclass(frozen=True)
class CompatibilityRange:
    """The versions of `dependency` that work with `subject` (at `version`, if given).

    `lowest` and `highest` are inclusive. A two-part bound includes all its patches, and () means unbounded.
    `since` is the date from which the range applies.
    """

    subject: str
    version: Version
    dependency: str
    lowest: Version
    highest: Version
    since: str
    source: str

    def includes(self, version: Version) -> bool:
        """Return whether a version is in the range. A partial version stands for its latest patch."""
        return self.lowest[: len(version)] <= version and (
            not self.highest or version[: len(self.highest)] <= self.highest
        )


def load_compatibility_ranges(topology: Topology | None = None) -> tuple[CompatibilityRange, ...]:
    """Return the bundled ranges, overridden by the topology's `facts`."""
    return _parse_ranges(load_user_tables(topology, "versions"))


@lru_cache
def _parse_ranges(user_tables: tuple[CsvTable, ...]) -> tuple[CompatibilityRange, ...]:
    return tuple(
        CompatibilityRange(
            row["what"],
            parse_version(row["version"]),
            row["needs"],
            parse_version(row["lowest"]),
            parse_version(row["highest"]),
            row["since"],
            row["source"],
        )
        for row in merge_version_rows(user_tables)
    )


def find_compatibility_range(
    subject: str, dependency: str, topology: Topology | None = None
) -> CompatibilityRange | None:
    """Return the first range for a subject and dependency, regardless of the subject's version."""
    return next(iter(list_compatibility_ranges(subject, dependency, topology)), None)


def list_compatibility_ranges(
    subject: str, dependency: str, topology: Topology | None
) -> list[CompatibilityRange]:
    """Return the ranges of a dependency, one for each version of the subject."""
    rows = load_compatibility_ranges(topology)
    return [row for row in rows if (row.subject, row.dependency) == (subject, dependency)]


@lru_cache(maxsize=1024)
def parse_version(text: str) -> Version:
    """Extract a version, such as ``(4, 8, 1)`` from ``GreatVoyage-v4.8.1``. Return () if there is none."""
    match = re.search(r"\d+(?:\.\d+)+|(?<=v)\d+$", text)
    return tuple(int(part) for part in match[0].split(".")) if match else ()


def format_version(version: Version) -> str:
    return ".".join(map(str, version))


def parse_image(text: str) -> tuple[str, Version]:
    """Return an image's base name and version: ``("agave", (3, 0, 0))`` for ``anzaxyz/agave:v3.0.0``."""
    name, tag = split_base_name(text)
    return name, parse_version(tag)


def lacks_kms_seal(image: str) -> bool:
    """Return whether a Vault image is OpenBao 2.7 or later, where the ``awskms`` seal is a plugin."""
    name, version = parse_image(image)
    has_floating_tag = image.rpartition("/")[2] in (name, f"{name}:latest", f"{name}:2")
    return "bao" in name and (has_floating_tag or version >= (2, 7))
