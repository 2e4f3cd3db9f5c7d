"""Parse trace files. Each case has a directive, its input, ``----``, the expected output and a blank line."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

_ARGUMENT_PATTERN = re.compile(r"([^\s=]+)(?:=(\([^)]*\)|\S*))?")


@dataclass
class Directive:
    """A line such as ``command arg key=value key=(a, b)``, with its input and expected output."""

    line: int
    command: str
    args: list[str]
    keys: dict[str, list[str]] = field(default_factory=dict)
    input: str = ""
    expected: str = ""

    def get_number(self, position: int = 0) -> int:
        return int(self.args[position])

    def get_flag(self, key: str) -> bool:
        return self.keys.get(key, ["false"])[0] == "true"

    def get_numbers(self, key: str) -> list[int]:
        return [int(value) for value in self.keys.get(key, [])]


def parse(line: str, line_number: int) -> Directive:
    command, *rest = line.split(maxsplit=1)
    directive = Directive(line_number, command, [])
    for key, value in _ARGUMENT_PATTERN.findall(rest[0]) if rest else ():
        if value.startswith("("):
            directive.keys[key] = [part.strip() for part in value[1:-1].split(",") if part.strip()]
        elif value:
            directive.keys[key] = [value]
        else:
            directive.args.append(key)
    return directive


def read_directives(file: Path) -> Iterator[Directive]:
    lines = file.read_text(encoding="utf-8").splitlines()
    line_index = 0
    while line_index < len(lines):
        line = lines[line_index].strip()
        if not line or line.startswith("#"):
            line_index += 1
            continue
        directive = parse(line, line_index + 1)
        line_index += 1
        start = line_index
        while lines[line_index] != "----":
            line_index += 1
        directive.input = "\n".join(lines[start:line_index])
        line_index += 1
        start = line_index
        while line_index < len(lines) and lines[line_index]:
            line_index += 1
        directive.expected = "\n".join(lines[start:line_index])
        yield directive
