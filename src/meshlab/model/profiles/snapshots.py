"""The snapshots of mainnet that a client downloads and verifies itself, as `initial-data` without a checksum."""

from collections.abc import Callable
from datetime import date
from typing import Any, NamedTuple


class SnapshotContents(NamedTuple):
    """What a snapshot has for one mode. A size of 0 is unknown. `mismatch` says why a replica cannot start from it."""

    size: int = 0
    unpacked_size: int = 0
    day: date | None = None
    mismatch: str = ""


class SnapshotSource(NamedTuple):
    """How a client starts from its maker's snapshots.

    Parameters
    ----------
    latest_url
        The `initial-data.url` that selects the maker's latest snapshot.
    recognizes
        Returns whether a URL is that one, or names one snapshot.
    build_command
        Returns the command that downloads a URL for a mode. The folder to fill is appended to it.
    inspect
        Reads a snapshot's description, given its URL, the mode and a function that requests JSON. It may raise any
        error that a document of another shape causes.
    conflicting_options
        The options with which the client would not find the downloaded data.
    """

    latest_url: str
    recognizes: Callable[[str], bool]
    build_command: Callable[[str, str], tuple[str, ...]]
    inspect: Callable[[str, str, Callable[[str], Any]], SnapshotContents]
    conflicting_options: tuple[str, ...] = ()
