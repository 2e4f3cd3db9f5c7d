"""Result types for importing evidence files."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple


@dataclass(frozen=True)
class EvidenceFile:
    """A text file copied into the incident folder.

    Parameters
    ----------
    name
        The name used in citations, such as ``support.zip/10.20.1.11/dmesg.log``.
    path
        The UTF-8 copy at ``sources/<name>``, with secrets masked. Evidence cites byte offsets in it.
    digest
        SHA-256 of the copy, in hex.
    size
        The size of the copy in bytes.
    origin
        The origin inferred by `layouts`. Possible keys are ``machine``, ``namespace``, ``pod``,
        ``container``, ``program`` and ``command``.
    masked
        The number of masked secrets by type.
    unedited_digest
        If the user has edited the copy, its digest before that. By it, the same input is recognized.
    """

    name: str
    path: Path
    digest: str
    size: int
    origin: Mapping[str, str] = field(default_factory=dict, hash=False)
    masked: Mapping[str, int] = field(default_factory=dict, hash=False)
    unedited_digest: str = ""


class UnreadFile(NamedTuple):
    """A skipped or partly read input. The reason is a phrase that follows the name: ``is an image``."""

    name: str
    reason: str


class LimitExceeded(Exception):
    """A limit was reached and the current input is abandoned. The message explains how to proceed."""
