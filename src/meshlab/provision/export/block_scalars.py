"""Rewrite the multi-line strings of generated YAML as block scalars, so that a patch or a script can be read.

libyaml writes a block scalar only for text without tabs and trailing spaces, so its output is rewritten instead.
"""

import re

_BEFORE_VALUE_PATTERN = re.compile(r"(?P<indent>[ -]*)(?P<key>[^ ?:-].*: )?")


def unfold_strings(text: str) -> str:
    """Return YAML in block style with the same values and comments. Control characters keep a string quoted."""
    import yaml

    # YAML also ends a line at these characters, so the parser's line numbers would differ from those here.
    if re.search("[\r\x85\u2028\u2029]", text):
        return text
    lines = text.split("\n")
    events = [event for event in yaml.parse(text, yaml.CSafeLoader) if isinstance(event, yaml.ScalarEvent)]
    for event in reversed(events):
        if event.style not in ("'", '"') or not _fits_block(event.value):
            continue
        start, end = event.start_mark, event.end_mark
        before = _BEFORE_VALUE_PATTERN.fullmatch(lines[start.line][: start.column])
        if not before or not before[0] or lines[end.line][end.column :]:
            continue
        indent = " " * (len(before["indent"]) + (2 if before["key"] else 0))
        content = [indent + line if line else "" for line in event.value.removesuffix("\n").split("\n")]
        lines[start.line : end.line + 1] = [before[0] + _format_header(event.value), *content]
    return "\n".join(lines)


def _fits_block(value: str) -> bool:
    if "\n" not in value or not value.strip():
        return False
    return all(character.isprintable() or character in "\t\n" for character in value)


def _format_header(value: str) -> str:
    """Return ``|`` with the indicators that keep white space at the start and the end of the value."""
    indentation = "2" if value[0].isspace() else ""
    if value.endswith("\n\n"):
        return f"|{indentation}+"
    return f"|{indentation}" if value.endswith("\n") else f"|{indentation}-"
