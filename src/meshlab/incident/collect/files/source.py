"""What is given to whoever reads evidence: a source, or the name of what could not be read, with the reason."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple


@dataclass(frozen=True)
class Source:
    """One text of the evidence, copied into the incident's folder.

    Parameters
    ----------
    name
        How evidence names it, wherever it came from: ``support.zip/10.20.1.11/dmesg.log``. The copy is
        ``sources/<name>`` in the incident's folder.
    path
        The copy: UTF-8, its secrets masked byte for byte. Evidence refers to its bytes by their offsets.
    digest
        SHA-256 of the copy, in hex.
    size
        Bytes of the copy.
    about
        What its place says (`places`): ``machine``, ``namespace``, ``pod``, ``container``, ``program``, and the
        ``command`` that gives the same; only what is known.
    masked
        How many secrets were masked, by what they were.
    """

    name: str
    path: Path
    digest: str
    size: int
    about: Mapping[str, str] = field(default_factory=dict, hash=False)
    masked: Mapping[str, int] = field(default_factory=dict, hash=False)


class NotRead(NamedTuple):
    """What could not be read, or not all of it, and why in words that go on from its name: ``is an image``."""

    name: str
    why: str


class LimitExceeded(Exception):
    """A limit is reached; the message says which, and how it is raised. What is in hand is given up."""
