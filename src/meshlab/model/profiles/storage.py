"""What a chain client stores, and where, as its final options and files decide.

The spec's `mode` only selects default options, which `args`, `files` and `extra-volumes` can override. So each client
has a reader, `ChainClient.read_storage`, that is given what the program really gets. The same reader checks a replica
of the spec and one that runs, and a plan compares the two results.
"""

import math
import posixpath
import tomllib
from collections.abc import Mapping
from typing import Any, NamedTuple

from meshlab.model.profiles.options import Options, get_key, list_values

ALL = math.inf
PRUNED_ARCHIVE = "pruned-archive"
"""The mode of an archive node whose settings limit its states. A spec cannot state it."""


class History(NamedTuple):
    """A kind of history of which a setting decides how much a client keeps. A larger amount includes a smaller one.

    Parameters
    ----------
    subject
        Its name in messages.
    usual
        The amount of a client whose reader does not mention it.
    complete_in
        The modes in which such a client has `ALL` of it instead.
    is_index
        Whether the client can build it again from its other data. A copy then does not need it.
    """

    subject: str
    usual: float
    complete_in: tuple[str, ...] = ()
    is_index: bool = False


class ClientStorage(NamedTuple):
    """What one client stores.

    Parameters
    ----------
    mode
        The node mode that its settings select; empty if they do not show it.
    folders
        The absolute path of each part of its data that a setting can move, by the name of that part.
    formats
        The value of each setting that existing data cannot follow, by name.
    """

    mode: str = ""
    history: Mapping[History, float] = {}
    folders: Mapping[str, str] = {}
    formats: Mapping[str, str] = {}


def get_value(options: Options, option: str, default: object = "") -> str:
    """Return the value with which a client runs. Of several, that is the last. Without a value, it is ``true``."""
    for name, value in options.items():
        if get_key(name) == get_key(option):
            return list_values(value)[-1] if list_values(value) else "true"
    return str(default)


def parse_amount(text: str) -> float:
    """Return the number in a setting. Any other text counts as 0, so that it never passes for more history."""
    try:
        return int(text, 0)
    except ValueError:
        return int(text) if text.isdecimal() else 0


def resolve_folder(base: str, path: str) -> str:
    """Return a folder in one spelling. A relative `path` starts at `base`."""
    return posixpath.normpath(posixpath.join(base, path))


def read_toml(files: Mapping[str, bytes], path: str) -> dict[str, Any]:
    """Return the settings in a mounted file; none if there is no such file. Raise `ValueError` if it is invalid."""
    name = posixpath.basename(path)
    try:
        return tomllib.loads(files.get(name, b"").decode())
    except (ValueError, RecursionError) as error:
        raise ValueError(f"{name} is not TOML in UTF-8 ({error}): correct the file") from None
