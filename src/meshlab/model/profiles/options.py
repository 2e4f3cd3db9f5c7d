"""The command-line options of a chain client as a mapping, so that a spec can add, replace and remove them."""

import re
from collections.abc import Iterable, Mapping

OptionValue = bool | str | tuple[str, ...]
"""True for an option without a value, False to remove one, its value, or the values with which it is repeated."""
Options = Mapping[str, OptionValue]
OPTION_PATTERN = re.compile(r"--?[A-Za-z][\w.-]*", re.ASCII)


def parse_options(words: Iterable[str]) -> dict[str, OptionValue]:
    """Return the options in a command line. A subcommand counts as an option without a value.

    Examples
    --------
    >>> parse_options(["run", "--log", "-", "--peer=a", "--peer", "b", "--http"])
    {'run': True, '--log': '-', '--peer': ('a', 'b'), '--http': True}
    """
    values: dict[str, list[str]] = {}
    awaiting_value = ""
    for word in words:
        name, equals, value = word.partition("=")
        if OPTION_PATTERN.fullmatch(name):
            values.setdefault(name, [])
            if equals:
                values[name].append(value)
            awaiting_value = "" if equals else name
        elif awaiting_value:
            values[awaiting_value].append(word)
            awaiting_value = ""
        else:
            values[word] = []
    return {name: _to_option_value(found) for name, found in values.items()}


def _to_option_value(values: list[str]) -> OptionValue:
    if not values:
        return True
    return values[0] if len(values) == 1 else tuple(values)


def get_key(option: str) -> str:
    """Return what identifies an option. Go programs accept one dash in place of two."""
    return option.lstrip("-")


def merge_options(*layers: Options) -> dict[str, OptionValue]:
    """Return the options of all layers. A later layer replaces or removes those of an earlier one.

    Examples
    --------
    >>> merge_options({"--cache": "4096", "--ws": True}, {"--cache": "8192", "--ws": False})
    {'--cache': '8192'}
    """
    spellings: dict[str, str] = {}
    merged: dict[str, OptionValue] = {}
    for layer in layers:
        for name, value in layer.items():
            first_spelling = spellings.setdefault(get_key(name), name)
            merged[first_spelling] = value
    return {name: value for name, value in merged.items() if value is not False and value != ()}


def list_values(value: OptionValue | None) -> tuple[str, ...]:
    """Return the values of an option; none if it is absent or takes no value."""
    if isinstance(value, str):
        return (value,)
    return value if isinstance(value, tuple) else ()


def escape_variables(value: OptionValue) -> OptionValue:
    """Keep a value as it is written. Kubernetes replaces ``$(NAME)`` with a variable, and ``$$`` with ``$``."""
    if isinstance(value, bool):
        return value
    return tuple(re.sub(r"\$(?=[$(])", "$$", text) for text in list_values(value))


def format_options(options: Options, *, joins_values: bool, always_joins: bool = False) -> tuple[str, ...]:
    """Return a command line.

    With `joins_values`, a value that a parser could misread is attached with ``=``. With `always_joins`, all are.
    """
    words: list[str] = []
    for name, value in options.items():
        if value is True:
            words.append(name)
        for text in list_values(value):
            is_ambiguous = text in ("", "true", "false") or (text.startswith("-") and text != "-")
            if always_joins or (joins_values and is_ambiguous):
                words.append(f"{name}={text}")
            else:
                words += [name, text]
    return tuple(words)
