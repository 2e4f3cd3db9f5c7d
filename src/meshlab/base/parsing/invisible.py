"""Name the invisible characters that YAML picks up when it is copied from a web page, a chat or a word processor."""

import re
import unicodedata
from collections.abc import Callable, Collection, Iterator
from typing import Any

from meshlab.base.errors import InputError, Problem
from meshlab.base.parsing.yaml_text import YamlList, YamlMap

_SPACES = "\u00a0\u2000-\u200a\u202f\u205f\u3000"
_ZERO_WIDTH = "\u00ad\u200b-\u200f\u2060\ufeff"
INVISIBLE_PATTERN = re.compile(f"[{_SPACES}{_ZERO_WIDTH}]")
_UNIT_SPACE_PATTERN = re.compile(rf"(?<=\d)[{_SPACES}](?=[A-Za-zµ%/])")
_COMMENT_PATTERN = re.compile(r"(?:^|[ \t])#.*")
_MAX_LINES = 5


def parse_or_name_invisible[T](parse: Callable[[str], T], text: str, file: str) -> T:
    """Return ``parse(text)``. If invisible characters make it fail, report them instead of their effects."""
    try:
        return parse(text)
    except InputError as error:
        characters = list(_find_characters(text, file))
        if not characters:
            raise
        # Parse a cleaned copy, to tell the problems that these characters cause from the others.
        remaining: tuple[Problem, ...] = ()
        try:
            parse(INVISIBLE_PATTERN.sub(lambda match: " " if match[0].isspace() else "", text))
        except InputError as other_error:
            remaining = other_error.problems
        solved_lines = {problem.line for problem in error.problems if problem not in remaining}
        if not solved_lines:
            raise
    characters.sort(key=lambda problem: problem.line not in solved_lines)
    if unlisted := characters[_MAX_LINES:]:
        message = f"{len(characters)} lines have invisible characters, including this one"
        characters[_MAX_LINES:] = [Problem(file, max(unlisted).line, 0, message, "replace all of them")]
    raise InputError([*characters, *remaining])


def find_invisible_values(node: Any, file: str, free_text_keys: Collection[str]) -> Iterator[Problem]:
    """Yield the values with an invisible character. It would silently make them another region, image or version."""
    if not isinstance(node, YamlMap | YamlList):
        return
    children = node.items() if isinstance(node, YamlMap) else enumerate(node)
    for key, value in children:
        if key in free_text_keys:
            continue
        if isinstance(value, str) and (match := INVISIBLE_PATTERN.search(_UNIT_SPACE_PATTERN.sub("", value))):
            yield _describe(match[0], file, *node.places[key])
        yield from find_invisible_values(value, file, free_text_keys)


def _find_characters(text: str, file: str) -> Iterator[Problem]:
    """Yield the first invisible character of each line, except in comments."""
    for number, line in enumerate(text.removeprefix("\ufeff").split("\n"), 1):
        if match := INVISIBLE_PATTERN.search(_COMMENT_PATTERN.sub("", line)):
            yield _describe(match[0], file, number, match.start() + 1)


def _describe(character: str, file: str, line: int, column: int) -> Problem:
    message = f"{unicodedata.name(character).lower()} (U+{ord(character):04X}) in column {column}"
    hint = "replace it with an ordinary space" if character.isspace() else "delete this invisible character"
    return Problem(file, line, column, message, hint)
