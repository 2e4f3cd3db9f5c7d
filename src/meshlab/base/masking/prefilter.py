"""Find the lines that may hold a secret, and the patterns to try on each.

A `SecretPattern` has an exact `re` pattern, and a "prefilter": a looser RE2 pattern for what follows one of its
keywords. The prefilters run over all text, and the exact patterns only on the lines that they select.
RE2 is about thirty times as fast as `re` here. It also takes linear time for any input.

RE2 is fast only while the states of its automaton fit in memory. In a union of prefilters, the states multiply. One
that counts 86 characters, combined with each partial keyword in random text, needs a new state for almost every
byte. Such a prefilter therefore has a pass of its own.
"""

import re
from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from functools import cache
from itertools import accumulate
from typing import Any, NamedTuple

from meshlab.base.masking.chain_keys import CHAIN_KEY_PATTERNS
from meshlab.base.masking.escapes import EncodedValue, list_encoded_values
from meshlab.base.masking.names import NAME_PATTERNS
from meshlab.base.masking.patterns import SECRET_PATTERNS, SecretPattern
from meshlab.base.masking.programs import PROGRAM_PATTERNS
from meshlab.base.masking.prose import PROSE_PATTERNS
from meshlab.base.masking.proxies import PROXY_PATTERNS
from meshlab.base.masking.shapes import GENERATED_WORD, PREFIXED_TOKEN, iter_generated_words
from meshlab.base.masking.vault import VAULT_PATTERNS

BASE64_TEXT = SecretPattern(
    "encoded secret",
    (),
    rb"(?:(?-i:[C-Za-f])[a-z0-9+/]{3}){20}[a-z0-9+/]*",  # For ASCII text, each group starts with these.
    re.compile(rb"(?P<secret>(?:[C-Za-f][A-Za-z\d+/]{3}){20}[A-Za-z\d+/]*+=*)"),
    is_separate=True,
)
"""Text in base64. It is a secret only if the decoded text has one."""
_PATTERNS = (
    PREFIXED_TOKEN,
    *SECRET_PATTERNS,
    *CHAIN_KEY_PATTERNS,
    *VAULT_PATTERNS,
    *PROGRAM_PATTERNS,
    *PROSE_PATTERNS,
    *NAME_PATTERNS,
    *PROXY_PATTERNS,
    BASE64_TEXT,
)
_FLAGS = int(re.IGNORECASE | re.MULTILINE)
_ESCAPED_WHITESPACE = (rb"\\\\n", rb"\\n", rb"\r\n", rb"\n", rb"\t")
_HASH_LINE = rb"(?:0x)?[0-9a-f]{64}\r?\n"
_HASH_LIST_PATTERN = re.compile(rb"(\n(?:%b){16})((?>%b)++)" % (_HASH_LINE, _HASH_LINE))
"""A long list of hashes, split where its lines are no longer taken for the content of a key file."""
_BASE58 = b"123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz"


def _classify_byte(byte: int) -> str:
    """Return ``a`` for a base58 character, ``.`` for another character of a word, and a space for a separator."""
    if byte in _BASE58:
        return "a"
    return "." if byte in b"0OIl_-.+" else " "


_CHARACTER_CLASSES = bytes(ord(_classify_byte(byte)) for byte in range(256))
_BASE58_WORD_PATTERN = re.compile(b" (" + b"a" * 43 + rb"(?:a{43,45}|a)?)(?= )")
"""An address or a signature, in a text of `_CHARACTER_CLASSES`. The literal prefix makes the search fast."""
_BASE58_FILLER = b"Z9" + b"z" * 86


class SuspectLine(NamedTuple):
    """The range of a line, and the patterns whose prefilters match in it."""

    start: int
    end: int
    patterns: Sequence[SecretPattern]

    def find_candidates(self, data: bytes) -> list[tuple[int, SecretPattern]]:
        """Return the offset and pattern of every keyword, ordered by offset."""
        line = data[self.start : self.end]
        lowercase = line.lower()
        candidates = [
            (self.start + offset, pattern)
            for pattern in self.patterns
            for offset in _iter_keyword_offsets(lowercase if pattern.keywords else line, pattern)
        ]
        return sorted(candidates, key=lambda candidate: candidate[0])


def iter_suspect_lines(data: bytes, begin: int, end: int) -> Iterator[SuspectLine]:
    """Yield the lines between two offsets in which some pattern's prefilter matches.

    The prefilters read a simplified copy of the text. Every replacement keeps the length, so offsets stay valid.
    """
    text = unescaped = data[begin:end]
    if b"\\" in text:  # A line inside a string must look like a line to the prefilters.
        for escape in _ESCAPED_WHITESPACE:
            unescaped = unescaped.replace(escape, b"\n" * len(escape))
    unescaped = _HASH_LIST_PATTERN.sub(lambda hashes: hashes[1] + b"\n" * len(hashes[2]), unescaped)
    simplified = _replace_base58_words(unescaped)
    lines: dict[tuple[int, int], list[int]] = {}
    for indexes, any_prefilter, each_prefilter in _compile_passes():
        is_union = len(indexes) > 1
        subject = simplified if is_union else unescaped
        stop = 0
        while stop < len(text) and (match := any_prefilter.search(subject, stop)):
            first, last = match.span()
            start = text.rfind(b"\n", stop, first) + 1 or stop
            stop = text.find(b"\n", last) + 1 or len(text)
            matching = each_prefilter.Match(subject[start:stop]) if is_union else None
            # An empty answer means that RE2 ran out of memory.
            found = [indexes[position] for position in matching] if matching else indexes
            lines.setdefault((start, stop), []).extend(found)
    for (start, stop), found in sorted(lines.items()):
        yield SuspectLine(begin + start, begin + stop, [_PATTERNS[index] for index in sorted(found)])
    # These come last, so that a secret is counted under the type that its context shows.
    stop = 0
    for offset in iter_generated_words(unescaped):
        if offset >= stop:
            start = text.rfind(b"\n", stop, offset) + 1 or stop
            stop = text.find(b"\n", offset) + 1 or len(text)
            yield SuspectLine(begin + start, begin + stop, [GENERATED_WORD])


def list_suspect_values(data: bytes, begin: int, end: int, depth: int) -> list[EncodedValue]:
    """Return the encoded values in which a prefilter matches after undoing up to `depth` encodings.

    A log can have a harmless value in every line. So they are all searched together, as the lines of one text.
    """
    values = list_encoded_values(data, begin, end) if depth else []
    if not values:
        return []
    lines = [value.decode() + b"\n" for value in values]
    text = b"".join(lines)
    ranges = [(line.start, line.end) for line in iter_suspect_lines(text, 0, len(text))]
    for inner in list_suspect_values(text, 0, len(text), depth - 1):
        ranges.append((inner.start, inner.start + len(inner.content)))
    line_ends = list(accumulate(map(len, lines)))
    indexes: set[int] = set()
    for start, stop in ranges:
        indexes.update(range(bisect_right(line_ends, start), bisect_left(line_ends, stop) + 1))
    return [values[index] for index in sorted(indexes)]


def _replace_base58_words(text: bytes) -> bytes:
    """Return a text in which all addresses and signatures have the same characters, and so the same few states."""
    simplified = bytearray(text)
    for word in _BASE58_WORD_PATTERN.finditer(text.translate(_CHARACTER_CLASSES)):
        start, end = word.span(1)
        if not text[start:end].isalpha():  # A long name in camel case may contain a keyword.
            simplified[start:end] = _BASE58_FILLER[: end - start]
    return bytes(simplified)


def _iter_keyword_offsets(line: bytes, pattern: SecretPattern) -> Iterator[int]:
    """Yield where to try a pattern in a line: at each keyword, or without keywords at each prefilter match."""
    if not pattern.keywords:
        yield from (match.start() for match in re.finditer(pattern.prefilter, line, _FLAGS))
    for keyword in pattern.keywords:
        offset = line.find(keyword)
        while offset >= 0:
            yield _find_word_start(line, offset) if keyword == b"@" else offset
            offset = line.find(keyword, offset + 1)


def _find_word_start(text: bytes, offset: int) -> int:
    earliest = max(offset - 600, 0)
    return max(earliest, *(text.rfind(delimiter, earliest, offset) + 1 for delimiter in b" \t\n\"'"))


@cache
def _compile_passes() -> list[tuple[list[int], Any, Any]]:
    """Return the indexes of the patterns of each pass over the text, with their compiled prefilters."""
    groups = [[index] for index, pattern in enumerate(_PATTERNS) if pattern.is_separate]
    groups.append([index for index, pattern in enumerate(_PATTERNS) if not pattern.is_separate])
    return [(group, *_compile_prefilters([_PATTERNS[index] for index in group])) for group in groups]


def _compile_prefilters(patterns: Sequence[SecretPattern]) -> tuple[Any, Any]:
    """Return the union of the prefilters, and an RE2 set that identifies the matching ones."""
    import re2

    options = re2.Options()
    options.encoding = re2.Options.Encoding.LATIN1
    options.log_errors = False  # RE2 would print a line whenever it falls back to a slower method.
    options.never_nl = True
    options.max_mem = 48 << 20  # RE2 becomes far slower when the states of its automaton do not fit.
    prefilters = [
        b"(?im:(?:%b)(?:%b))"
        % (pattern.trigger or b"|".join(map(re.escape, pattern.keywords)), pattern.prefilter)
        for pattern in patterns
    ]
    each_prefilter = re2.Set.SearchSet(options)
    for prefilter in prefilters:
        each_prefilter.Add(prefilter)
    each_prefilter.Compile()
    return re2.compile(b"|".join(prefilters), options), each_prefilter
