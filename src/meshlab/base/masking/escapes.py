"""Find the encoded values of a text, decode them, and map marks back to the encoded bytes.

Patterns describe only the plain form of a secret, so the scanner also reads each encoded value after decoding it.
A "mark" is a byte that the scanner sets for each byte of a secret that it has found.
One step undoes one encoding. The next step finds any encoding inside the result, such as JSON in a URL in a CSV cell.

A value never includes the quotes around it. Masking a part of it therefore leaves JSON and CSV valid.
"""

import html
import re
from collections.abc import Callable, Iterator
from functools import lru_cache
from typing import NamedTuple

from meshlab.base.masking.kubernetes import MAX_SECRET_BYTES

_MAX_TRIGGER_BYTES = 1 << 12
_CONTROL_CHARACTERS = {b"n": b"\n", b"r": b"\r", b"t": b"\t"}


class Encoding(NamedTuple):
    """A way to escape text.

    Parameters
    ----------
    trigger
        Matches where the encoding can hide a secret from the prefilters. It is searched in all text, so it should
        start with a literal byte, which is several times as fast.
    value
        Matches, from the start of a line, each part that is decoded on its own. Its first group is the content.
    escape
        Matches one escape sequence, as its only group.
    decode_escape
        Returns the bytes that an escape sequence stands for.
    has_quotes
        Whether a value can contain quotes without a backslash.
    """

    trigger: re.Pattern[bytes]
    value: re.Pattern[bytes]
    escape: re.Pattern[bytes]
    decode_escape: Callable[[bytes], bytes]
    has_quotes: bool = False


class EncodedValue(NamedTuple):
    """The encoded `content` at an offset of a text."""

    start: int
    content: bytes
    encoding: Encoding

    def decode(self) -> bytes:
        parts = self.encoding.escape.split(self.content)
        parts[1::2] = map(self.encoding.decode_escape, parts[1::2])
        return b"".join(parts)

    def map_marks(self, marks: bytearray) -> bytearray:
        """Return a mark for each byte of `content`, given one for each decoded byte. An escape is marked whole."""
        mapped = bytearray()
        position = 0
        for escape in self.encoding.escape.finditer(self.content):
            start = position + escape.start() - len(mapped)
            mapped += marks[position:start]
            decoded = self.encoding.decode_escape(escape[0])
            position = start + len(decoded)
            is_between_records = decoded == b"\n" and b'"' in escape[0]
            mark = 0 if is_between_records else max(marks[start:position], default=0)
            mapped += bytes([mark]) * len(escape[0])
        return mapped + marks[position:]


def _encode_characters(text: str) -> bytes:
    """Chat programs write no-break spaces where people typed spaces."""
    return text.replace("\xa0", " ").encode(errors="surrogatepass")


@lru_cache(1024)
def _decode_backslash(escape: bytes) -> bytes:
    code = escape[1:]
    if len(code) == 1:
        return _CONTROL_CHARACTERS.get(code, code)
    return _encode_characters(chr(int(code[1:], 16)))


@lru_cache(1024)
def _decode_percent(escape: bytes) -> bytes:
    return b" " if escape == b"+" else bytes([int(escape[1:], 16)])


@lru_cache(1024)
def _decode_entity(escape: bytes) -> bytes:
    return _encode_characters(html.unescape(escape.decode()))


def _make_percent_encoding(trigger: bytes, value: bytes) -> Encoding:
    escape = re.compile(rb"(%[0-9a-fA-F]{2}|\+)")
    return Encoding(re.compile(trigger), re.compile(value), escape, _decode_percent)


def _make_substitution(character: str, meaning: bytes) -> Encoding:
    """Return the encoding of a passage in which a character stands for another."""
    trigger = re.compile(character.encode())
    escape = re.compile(rb"(%b)" % trigger.pattern)
    return Encoding(trigger, _PARAGRAPH_PATTERN, escape, lambda _: meaning, has_quotes=True)


_FORM_FIELD = rb'([^\s"\\&?=]++)'
_LINE_PATTERN = re.compile(rb"([^\n]++)")
_PARAGRAPH_PATTERN = re.compile(rb"((?:[^\n]++\n{0,2}+){1,100}+)")
_COLOUR_PATTERN = re.compile(rb"(\x1b\[[0-9;]*m)")
_BACKSLASH_ESCAPE = rb'\\(?:u[0-9a-fA-F]{4}|x[0-9a-fA-F]{2}|[nrt"\\/])'
_ENTITY = rb"&(?:#\d{1,6}|#[xX][0-9a-fA-F]{1,5}|[a-zA-Z]{2,8});"
_ENTITY_PATTERN = re.compile(rb"(%b)" % _ENTITY)
_CSV_CELL_PATTERN = re.compile(rb'"(?<![^,;\t\n]")([^"\n]*+(?:""|\n)(?>[^"]++|"")*+)"(?![^,;\t\r\n])')
_PADDED_TEXT_PATTERN = re.compile(rb"\0[^\0]\0{1,3}[^\0]\0")
_PADDED_LINES_PATTERN = re.compile(rb"(?m)^((?:[^\0\n]*+\0[^\n]*+\n?)++)")
_PADDING_PATTERN = re.compile(rb"(\0++|[\xfe\xff]|\xef\xbf\xbd)")
"""Zero bytes, and a byte-order mark before or after its bytes were replaced by U+FFFD."""
_LINK_LABEL_PATTERN = re.compile(rb'(\|[\w.:@%-]++/[^\s"<>|\\]*+)(?=>)')

STRING = Encoding(
    re.compile(rb"\\(?:/|u|x[0-7])"),
    re.compile(rb'((?>[^"\\\n]++|\\.)++)'),
    re.compile(rb"(%b)" % _BACKSLASH_ESCAPE),
    _decode_backslash,
)
"""A string of JSON, Go or nginx. The prefilters allow for escaped quotes and line breaks, so those are no trigger."""
FORM_WORDS = _make_percent_encoding(rb"\+(?<=[a-z]{3}\+)[a-z-]", _FORM_FIELD)
"""Words of a form that are joined by plus signs. Base64 often has the same trigger."""
_MESSAGE_FIELD = rb'"(?:MESSAGE|log)" ?: ?"'
_RECORD_START = rb"\{[^\n]*" + _MESSAGE_FIELD
_CONTINUATION = (
    rb"\n(?>%b)(?!\d{4}[-/]\d\d|[IWEF]\d{4} |time=|INFO|WARN|DEBUG|\{\\\"(?:level|ts|time))" % _RECORD_START
)
"""A record whose message does not start as a log line does, and so may continue the previous one."""
_RECORDS = Encoding(
    re.compile(_MESSAGE_FIELD + rb"[^\n]*+" + _CONTINUATION),
    re.compile(rb"(?m)^((?>%b)[^\n]*+(?:%b[^\n]*+)++)" % (_RECORD_START, _CONTINUATION)),
    re.compile(rb'(\A%b|(?:\\n)?"[^\n]*+\n?(?:%b)?|%b)' % (_RECORD_START, _RECORD_START, _BACKSLASH_ESCAPE)),
    lambda escape: b"\n" if b'"' in escape and escape != b'\\"' else _decode_backslash(escape),
    has_quotes=True,
)
"""Consecutive JSON records of journald or Fluent Bit. All that is between two messages stands for a line break."""

_ENCODINGS = (
    STRING,
    _RECORDS,
    # Percent-encoding, with the text around it, which may name the secret
    _make_percent_encoding(rb"%[0-7][0-9a-fA-F]", rb'([^"\\\n]++)'),
    # A field of a query or form that holds words, lines or JSON. Some patterns need to know where such a text starts.
    _make_percent_encoding(rb"%(?:2[02]|0[aA])", _FORM_FIELD),
    FORM_WORDS,
    # HTML and chat messages, as a line, and as a string, which may have several lines
    Encoding(_ENTITY_PATTERN, _LINE_PATTERN, _ENTITY_PATTERN, _decode_entity, has_quotes=True),
    Encoding(
        _ENTITY_PATTERN,
        STRING.value,
        re.compile(rb"(%b|%b)" % (_ENTITY, _BACKSLASH_ESCAPE)),
        lambda escape: _decode_entity(escape) if escape.startswith(b"&") else _decode_backslash(escape),
    ),
    # Colours inside another encoding. `LogContent` has removed the others.
    Encoding(_COLOUR_PATTERN, _LINE_PATTERN, _COLOUR_PATTERN, lambda _: b"", has_quotes=True),
    # Lines with a zero byte beside each character. PowerShell's `>>` appends such lines to a log in UTF-8.
    Encoding(_PADDED_TEXT_PATTERN, _PADDED_LINES_PATTERN, _PADDING_PATTERN, lambda _: b"", has_quotes=True),
    # A space or a typographic quote of another encoding has become U+FFFD. A browser's spaces do not break.
    _make_substitution("\ufffd", b" "),
    _make_substitution("\ufffd", b'"'),
    _make_substitution("\xa0", b" "),
    # A cell with doubled quotes or several lines
    Encoding(_CSV_CELL_PATTERN, _CSV_CELL_PATTERN, re.compile(rb'("")'), lambda _: b'"', has_quotes=True),
    # The label of Slack's <https://host/path|host/path> repeats the URL without its scheme.
    Encoding(_LINK_LABEL_PATTERN, _LINK_LABEL_PATTERN, re.compile(rb"(\|)"), lambda _: b"https://"),
)


def list_encoded_values(data: bytes, begin: int, end: int) -> list[EncodedValue]:
    """Return the values of any encoding whose trigger starts between two offsets."""
    return [
        value
        for encoding in _ENCODINGS
        for value in iter_values(data, begin, end, encoding, encoding.trigger)
    ]


def iter_values(
    data: bytes, begin: int, end: int, encoding: Encoding, trigger: re.Pattern[bytes]
) -> Iterator[EncodedValue]:
    """Yield each value in which a match of `trigger` starts between two offsets. The value may extend beyond them."""
    position = max(begin - MAX_SECRET_BYTES, 0)
    latest = end + MAX_SECRET_BYTES
    # Only a cell is a long trigger. Searching far ahead for the others would double the time for a harmless text.
    limit = latest if trigger is _CSV_CELL_PATTERN else end + _MAX_TRIGGER_BYTES
    while (found := trigger.search(data, max(begin, position), limit)) and found.start() < end:
        # Only a search from the start of the line, or from the previous value, can tell where a value starts.
        position = max(position, data.rfind(b"\n", position, found.start()) + 1)
        quote = -1 if encoding.has_quotes else data.rfind(b'"', position, found.start())
        if quote >= 0 and not data.endswith(b"\\", 0, quote):
            position = quote + 1  # This skips the other strings of a JSON line.
        values = encoding.value.finditer(data, position, latest)
        value = next((value for value in values if value.end() > found.start()), None)
        if value is None:
            return
        position = value.end()
        yield EncodedValue(value.start(1), value[1], encoding)
