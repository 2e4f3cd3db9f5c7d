"""What a container's command would meet in its real image: programs that are there, and options that they take.

Both are in `data/images.csv` and `data/programs.csv`. An image or a program that is not there is not judged.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import PurePosixPath
from typing import Any

from meshlab.model.parsing.table import TableRow, read_table
from meshlab.model.spec import data_file


@dataclass(frozen=True)
class Image:
    """A container image: what it starts where a pod names no command, and the programs that it has."""

    name: str
    entrypoint: str
    programs: frozenset[str]


@dataclass(frozen=True)
class Option:
    """An option, or a word, of a program. ``names`` are all its spellings; ``value`` is yes, may or nothing."""

    names: tuple[str, ...]
    value: str
    required: bool


@dataclass(frozen=True)
class Words:
    """How a kind of command line refuses: with which status, and in which words."""

    status: int
    unknown: str
    missing: str
    no_value: str


_CLAP_2 = Words(
    1,
    "error: Found argument '{0}' which wasn't expected, or isn't valid in this context",
    "error: The {0} argument is required",
    "error: The argument '{0}' requires a value but none was supplied",
)
_CLAP_4 = Words(
    2,
    "error: unexpected argument '{0}' found",
    "error: the following required arguments were not provided:\n  {0}",
    "error: a value is required for '{0}' but none was supplied",
)
_GO = Words(
    1,
    "Incorrect Usage: flag provided but not defined: {0}",
    "Incorrect Usage: Required flag {0} not set",
    "Incorrect Usage: flag needs an argument: {0}",
)
_JAVA = Words(1, "Unknown option: {0}", "{0} is required", "Expected a value after parameter {0}")
_WORDS = {"agave-validator": _CLAP_2, "geth": _GO, "lighthouse": _CLAP_4, "FullNode": _JAVA}


class NoSuchProgram(ValueError):
    """The image has no program of that name; the text is the container runtime's."""


@dataclass(frozen=True)
class Refusal:
    """A program ended at once, for its command line."""

    status: int
    text: str


def image_of(reference: str) -> Image | None:
    """Gives what is known of an image by the last part of its name; None where that is nothing."""
    name = reference.rpartition("/")[2].partition("@")[0].partition(":")[0].lower()
    return _images().get(name)


def refusal(container: Mapping[str, Any]) -> Refusal | None:
    """Gives how the real program would refuse a container's command line; None where it would go on.

    Raises
    ------
    NoSuchProgram
        The image does not have the program, or names none to start.
    """
    image = image_of(str(container.get("image", "")))
    if image is None:
        return None
    words = _words(container, image)
    if not words:
        raise NoSuchProgram("no command specified")
    program = insist(image, words[0])
    return check(program, words[1:])


def given(container: Mapping[str, Any]) -> tuple[str, dict[str, str]]:
    """Gives a container's program and the value of each option, by its first name; nothing of an unknown image."""
    image = image_of(str(container.get("image", "")))
    program, *rest = (_words(container, image) if image else []) or [""]
    program = PurePosixPath(program).name
    values = dict[str, str]()
    _read(program, rest, values)
    return program, values


def _words(container: Mapping[str, Any], image: Image) -> list[str]:
    command = container.get("command") or ([image.entrypoint] if image.entrypoint else [])
    return [str(word) for word in (*command, *(container.get("args") or ()))]


def insist(image: Image, program: str) -> str:
    """Gives a program's own name.

    Raises
    ------
    NoSuchProgram
        The image does not have it.
    """
    name = PurePosixPath(program).name
    if name not in image.programs:
        where = "no such file or directory" if "/" in program else "executable file not found in $PATH"
        raise NoSuchProgram(f'exec: "{program}": {where}: unknown')
    return name


def check(program: str, words: Sequence[str]) -> Refusal | None:
    """Gives how a program refuses its arguments; None where it takes them, or where its options are not known."""
    return _read(program, words, {})


def _read(program: str, words: Sequence[str], values: dict[str, str]) -> Refusal | None:
    options = _options().get(program)
    if options is None:
        return None
    says = _WORDS[program]
    known = {name: option for option in options for name in option.names}
    rest = list(words)
    while rest:
        word = rest.pop(0)
        name, _, value = word.partition("=") if word.startswith("-") else (word, "", "")
        option = known.get(name)
        if option is None:
            return Refusal(says.status, says.unknown.format(name))
        has_value = bool(value) or "=" in word or bool(rest and not rest[0].startswith("--"))
        if option.value == "yes" and not has_value:
            return Refusal(says.status, says.no_value.format(name))
        if option.value == "yes" and "=" not in word:
            value = rest.pop(0)
        if option.value == "may" and "=" not in word and rest and not rest[0].startswith("-"):
            value = rest.pop(0)
        values[option.names[0]] = value
    missing = [option.names[0] for option in options if option.required and option.names[0] not in values]
    return Refusal(says.status, says.missing.format(missing[0])) if missing else None


@cache
def _images() -> dict[str, Image]:
    rows = _rows("images.csv")
    return {
        row["image"]: Image(row["image"], row["entrypoint"], frozenset(row["programs"].split()))
        for row in rows
    }


@cache
def _options() -> dict[str, list[Option]]:
    found: dict[str, list[Option]] = {}
    for row in _rows("programs.csv"):
        option = Option(tuple(row["option"].split()), row["value"], row["required"] == "yes")
        found.setdefault(row["program"], []).append(option)
    return found


def _rows(name: str) -> Iterable[TableRow]:
    return read_table(data_file(name)).rows
