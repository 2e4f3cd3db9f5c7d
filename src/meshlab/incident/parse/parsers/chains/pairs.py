"""Parse the ``key=value`` and ``key: value`` fields of log messages, and the numbers in API responses."""

import re

from meshlab.incident.parse.patterns import lazy_regex

FieldValue = str | int | float | bool

_EQUALS_PAIR_PATTERN = lazy_regex(
    r'(?:^|[\s,])([A-Za-z_][\w.%/-]*)=("(?:[^"\\]|\\.)*"|\S*(?:[ \t]+(?![A-Za-z_][\w.%/-]*=)\S+)*)'
)
_DELIMITER_PATTERN = lazy_regex(r'"(?:[^"\\]|\\.)*"|[(\[{]|[)\]}]|, *(?=[\w.]+: )')
_COLON_PAIR_PATTERN = lazy_regex(r" *([\w.]+): (.*)", re.S)
_INTEGER_PATTERN = lazy_regex(r"-?\d{1,18}i?$|-?\d{1,3}(?:,\d{3})+$", re.ASCII)
_DECIMAL_PATTERN = lazy_regex(r"-?\d{1,18}\.\d{1,18}$", re.ASCII)
_ESCAPE_PATTERN = lazy_regex(r'\\(["\\])')


def parse_field_value(text: str) -> FieldValue:
    """Unquote a value and convert booleans and numbers, including ``17,120,441`` and ``123i``."""
    text = text.strip()
    if text[:1].isdigit() or text[:1] == "-":
        if _INTEGER_PATTERN.match(text):
            return int(text.rstrip("i").replace(",", ""))
        return float(text) if _DECIMAL_PATTERN.match(text) else text
    if text[:1] == '"' == text[-1:] and len(text) > 1:
        inner = _ESCAPE_PATTERN.sub(r"\1", text[1:-1])
        return parse_field_value(inner) if inner[:1] != '"' else inner
    return text if text not in ("true", "false") else text == "true"


def parse_api_integer(value: object) -> int:
    """Parse a decimal or hexadecimal (``0x10d4f``) integer. Return 0 if it is invalid."""
    try:
        return int(str(value), 0)
    except ValueError:
        return 0


def parse_equals_pairs(text: str) -> dict[str, FieldValue]:
    """Parse ``key=value`` pairs. An unquoted value extends to the next key."""
    return {key: parse_field_value(value) for key, value in _EQUALS_PAIR_PATTERN.findall(text)}


def parse_colon_pairs(text: str) -> dict[str, FieldValue]:
    """Parse ``key: value, key: value``, ignoring commas inside brackets and quotes."""
    pair_texts = []
    begin = 0
    depth = 0
    for match in _DELIMITER_PATTERN.finditer(text):
        delimiter = match[0][0]
        if delimiter in "([{":
            depth += 1
        elif delimiter in ")]}":
            depth -= 1
        elif delimiter == "," and depth <= 0:
            pair_texts.append(text[begin : match.start()])
            begin = match.end()
    pair_texts.append(text[begin:])
    return {
        pair[1]: parse_field_value(pair[2])
        for pair_text in pair_texts
        if (pair := _COLON_PAIR_PATTERN.match(pair_text))
    }
