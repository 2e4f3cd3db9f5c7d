"""Validate a container's command against the programs and options of its real image.

The reference data is in `data/images.csv` and `data/programs.csv`. Unlisted images and programs are not checked.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import PurePosixPath
from typing import Any

from meshlab.base.parsing.table import TableRow, parse_table
from meshlab.emulate.pods.chain.table import CLIENT_BY_PROGRAM
from meshlab.model.data_files import read_bundled_csv


@dataclass(frozen=True)
class ImageContents:
    """A container image's entrypoint and the programs that it contains."""

    name: str
    entrypoint: str
    programs: frozenset[str]


@dataclass(frozen=True)
class ProgramOption:
    """An option or subcommand of a program. ``names`` lists its spellings.

    ``value`` is ``yes`` if the option requires a value, ``may`` if the value is optional, and empty if it takes
    none.
    """

    names: tuple[str, ...]
    value: str
    required: bool


@dataclass(frozen=True)
class UsageErrorFormat:
    """The exit status and message templates of an argument parsing library, and whether it reads ``--a=b``."""

    status: int
    unknown_option: str
    missing_option: str
    missing_value: str
    joins_values: bool = True


_CLAP_2_ERRORS = UsageErrorFormat(
    1,
    "error: Found argument '{0}' which wasn't expected, or isn't valid in this context",
    "error: The {0} argument is required",
    "error: The argument '{0}' requires a value but none was supplied",
)
_CLAP_4_ERRORS = UsageErrorFormat(
    2,
    "error: unexpected argument '{0}' found",
    "error: the following required arguments were not provided:\n  {0}",
    "error: a value is required for '{0}' but none was supplied",
)
_GO_ERRORS = UsageErrorFormat(
    1,
    "Incorrect Usage: flag provided but not defined: {0}",
    "Incorrect Usage: Required flag {0} not set",
    "Incorrect Usage: flag needs an argument: {0}",
)
_JAVA_ERRORS = UsageErrorFormat(
    1,
    # The program takes any other word for the address of a seed node.
    'java.lang.RuntimeException: Invalid inetSocketAddress: "{0}", use ipv4:port or [ipv6]:port',
    "{0} is required",
    "com.beust.jcommander.ParameterException: Expected a value after parameter {0}",
    joins_values=False,
)
_YARGS_ERRORS = UsageErrorFormat(
    1, "Unknown argument: {0}", "Not enough non-option arguments", "Not enough arguments following: {0}"
)
_USAGE_ERROR_FORMATS = {
    "clap-2": _CLAP_2_ERRORS,
    "go": _GO_ERRORS,
    "clap-4": _CLAP_4_ERRORS,
    "java": _JAVA_ERRORS,
    "yargs": _YARGS_ERRORS,
}


class NoSuchProgram(ValueError):
    """The image lacks the program. The message is the container runtime's."""


@dataclass(frozen=True)
class StartupFailure:
    """The exit status and output of a program that fails immediately."""

    status: int
    text: str


def find_image(reference: str) -> ImageContents | None:
    """Look up an image by the last component of its name. Return None if it is unknown."""
    name = reference.rpartition("/")[2].partition("@")[0].partition(":")[0].lower()
    return _load_images().get(name)


def check_command(container: Mapping[str, Any]) -> StartupFailure | None:
    """Return the usage error that the real program would report, or None if it would start.

    Raise `NoSuchProgram` if the image lacks the program or there is no command to run.
    """
    image = find_image(str(container.get("image", "")))
    if image is None:
        return None
    argv = _build_argv(container, image)
    if not argv:
        raise NoSuchProgram("no command specified")
    program = require_program(image, argv[0])
    return check_arguments(program, argv[1:])


def parse_command(container: Mapping[str, Any]) -> tuple[str, dict[str, str]]:
    """Return a container's program and its option values by canonical name. Both are empty for an unknown image."""
    image = find_image(str(container.get("image", "")))
    argv = _build_argv(container, image) if image else []
    program, *remaining_args = argv or [""]
    program = PurePosixPath(program).name
    values = dict[str, str]()
    _parse_arguments(program, remaining_args, values)
    return program, values


def _build_argv(container: Mapping[str, Any], image: ImageContents) -> list[str]:
    command = container.get("command") or ([image.entrypoint] if image.entrypoint else [])
    match command:
        case ["sh", "-c", str(script), *wrapped] if script.rstrip().endswith('\nexec "$0" "$@"'):
            command = wrapped  # The script does not run, so the program gets no options from it.
    return [str(argument) for argument in (*command, *(container.get("args") or ()))]


def require_program(image: ImageContents, program: str) -> str:
    """Return a program's base name. Raise `NoSuchProgram` if the image lacks it."""
    name = PurePosixPath(program).name
    if name not in image.programs:
        reason = "no such file or directory" if "/" in program else "executable file not found in $PATH"
        raise NoSuchProgram(f'exec: "{program}": {reason}: unknown')
    return name


def check_arguments(program: str, argv: Sequence[str]) -> StartupFailure | None:
    """Return the program's usage error, or None if the arguments are valid or its options are unknown."""
    return _parse_arguments(program, argv, {})


def _parse_arguments(program: str, argv: Sequence[str], values: dict[str, str]) -> StartupFailure | None:
    """Store option values in `values`, and return the first usage error, if any."""
    options = _load_options().get(program)
    if options is None or program not in CLIENT_BY_PROGRAM:
        return None
    messages = _USAGE_ERROR_FORMATS[CLIENT_BY_PROGRAM[program].option_parser]
    options_by_name = {name: option for option in options for name in option.names}
    remaining_args = list(argv)
    while remaining_args:
        argument = remaining_args.pop(0)
        can_join = argument.startswith("-") and messages.joins_values
        name, _, value = argument.partition("=") if can_join else (argument, "", "")
        option = options_by_name.get(name)
        if option is None and messages is _GO_ERRORS:  # Go accepts one dash in place of two.
            option = options_by_name.get(f"-{name}")
        if option is None:
            return StartupFailure(messages.status, messages.unknown_option.format(name))
        has_value = (
            bool(value) or "=" in argument or bool(remaining_args and not remaining_args[0].startswith("--"))
        )
        if option.value == "yes" and not has_value:
            return StartupFailure(messages.status, messages.missing_value.format(name))
        if option.value == "yes" and "=" not in argument:
            value = remaining_args.pop(0)
        if (
            option.value == "may"
            and "=" not in argument
            and remaining_args
            and not remaining_args[0].startswith("-")
        ):
            value = remaining_args.pop(0)
        values[option.names[0]] = value
    missing_options = [
        option.names[0] for option in options if option.required and option.names[0] not in values
    ]
    return (
        StartupFailure(messages.status, messages.missing_option.format(missing_options[0]))
        if missing_options
        else None
    )


@cache
def _load_images() -> dict[str, ImageContents]:
    rows = _read_rows("images.csv")
    return {
        row["image"]: ImageContents(row["image"], row["entrypoint"], frozenset(row["programs"].split()))
        for row in rows
    }


@cache
def _load_options() -> dict[str, list[ProgramOption]]:
    options_by_program: dict[str, list[ProgramOption]] = {}
    for row in _read_rows("programs.csv"):
        option = ProgramOption(tuple(row["option"].split()), row["value"], row["required"] == "yes")
        options_by_program.setdefault(row["program"], []).append(option)
    return options_by_program


def _read_rows(name: str) -> Iterable[TableRow]:
    return parse_table(read_bundled_csv(name), name).rows
