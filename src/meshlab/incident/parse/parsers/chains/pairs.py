"""What stands behind a message, ``key=value`` or ``key: value``, in plain types; and numbers as APIs write them."""

from __future__ import annotations

import re

Plain = str | int | float | bool

_PAIR = re.compile(
    r'(?:^|[\s,])([A-Za-z_][\w.%/-]*)=("(?:[^"\\]|\\.)*"|\S*(?:[ \t]+(?![A-Za-z_][\w.%/-]*=)\S+)*)'
)
_INSIDE = re.compile(r'"(?:[^"\\]|\\.)*"|[(\[{]|[)\]}]|, *(?=[\w.]+: )')
_KEY = re.compile(r" *([\w.]+): (.*)", re.S)
_INTEGER = re.compile(r"-?\d{1,18}i?$|-?\d{1,3}(?:,\d{3})+$", re.ASCII)
_DECIMAL = re.compile(r"-?\d{1,18}\.\d{1,18}$", re.ASCII)
_ESCAPED = re.compile(r'\\(["\\])')


def plain(text: str) -> Plain:
    """Gives a value as it is meant: ``17,120,441`` and ``123i`` are numbers, quotes are taken off."""
    text = text.strip()
    if text[:1].isdigit() or text[:1] == "-":
        if _INTEGER.match(text):
            return int(text.rstrip("i").replace(",", ""))
        return float(text) if _DECIMAL.match(text) else text
    if text[:1] == '"' == text[-1:] and len(text) > 1:
        inner = _ESCAPED.sub(r"\1", text[1:-1])
        return plain(inner) if inner[:1] != '"' else inner
    return text if text not in ("true", "false") else text == "true"


def number(value: object) -> int:
    """Gives a whole number that an API wrote as such, as text or in hex (``0x10d4f``); 0 where it is none."""
    try:
        return int(str(value), 0)
    except ValueError:
        return 0


def pairs(text: str) -> dict[str, Plain]:
    """Gives the ``key=value`` of a text; a value without quotes goes on to the next key."""
    return {key: plain(value) for key, value in _PAIR.findall(text)}


def entries(text: str) -> dict[str, Plain]:
    """Gives the ``key: value, key: value`` of a text; commas within brackets and quotes part nothing."""
    parts = []
    begin = 0
    depth = 0
    for match in _INSIDE.finditer(text):
        sign = match[0][0]
        if sign in "([{":
            depth += 1
        elif sign in ")]}":
            depth -= 1
        elif sign == "," and depth <= 0:
            parts.append(text[begin : match.start()])
            begin = match.end()
    parts.append(text[begin:])
    return {found[1]: plain(found[2]) for part in parts if (found := _KEY.match(part))}
