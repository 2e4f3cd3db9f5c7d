"""Find the lines that may hold a secret, and the patterns to try on each, in one pass.

RE2 is about thirty times as fast as `re` here. It also takes linear time for any input.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from functools import cache
from typing import Any, NamedTuple

from meshlab.model.masking.chain_keys import CHAIN_KEY_PATTERNS
from meshlab.model.masking.patterns import SECRET_PATTERNS, SecretPattern

BASE64_TEXT = SecretPattern(
    "encoded secret",
    (),
    rb"(?:[a-z][a-z0-9+/]{3}){20}[a-z0-9+/]*",  # For ASCII text, each group starts with a letter.
    re.compile(rb"(?P<secret>(?:[C-Za-f][A-Za-z\d+/]{3}){20}[A-Za-z\d+/]*+=*)"),
)
"""Text in base64. It is a secret only if the decoded text has one."""
_PATTERNS = (*SECRET_PATTERNS, *CHAIN_KEY_PATTERNS, BASE64_TEXT)
_ESCAPED_WHITESPACE = (rb"\\\\n", rb"\\n", rb"\r\n", rb"\n", rb"\t")


class SuspectLine(NamedTuple):
    """The range of a line, and the patterns whose prefilters match in it."""

    start: int
    end: int
    patterns: Sequence[SecretPattern]

    def find_candidates(self, data: bytes) -> list[tuple[int, SecretPattern]]:
        """Return the offset and pattern of every keyword, ordered by offset."""
        line = data[self.start : self.end].lower()
        candidates = [
            (self.start + offset, pattern)
            for pattern in self.patterns
            for offset in _iter_keyword_offsets(line, pattern)
        ]
        return sorted(candidates, key=lambda candidate: candidate[0])


def iter_suspect_lines(data: bytes, begin: int, end: int) -> Iterator[SuspectLine]:
    """Yield the lines between two offsets in which some pattern's prefilter matches."""
    any_prefilter, each_prefilter = _compile_prefilters()
    text = unescaped = data[begin:end]
    if b"\\" in text:  # A line inside a string must look like a line to the prefilters.
        for escape in _ESCAPED_WHITESPACE:
            unescaped = unescaped.replace(escape, b"\n" * len(escape))
    stop = 0
    while stop < len(text) and (match := any_prefilter.search(unescaped, stop)):
        start = text.rfind(b"\n", stop, match.start()) + 1 or stop
        stop = text.find(b"\n", match.end()) + 1 or len(text)
        # An empty answer means that RE2 ran out of memory.
        indexes = each_prefilter.Match(unescaped[start:stop]) or range(len(_PATTERNS))
        yield SuspectLine(begin + start, begin + stop, [_PATTERNS[index] for index in sorted(indexes)])


def _iter_keyword_offsets(line: bytes, pattern: SecretPattern) -> Iterator[int]:
    if not pattern.keywords:
        yield from (match.start() for match in re.finditer(pattern.prefilter, line, re.MULTILINE))
    for keyword in pattern.keywords:
        offset = line.find(keyword)
        while offset >= 0:
            yield _find_word_start(line, offset) if keyword == b"@" else offset
            offset = line.find(keyword, offset + 1)


def _find_word_start(text: bytes, offset: int) -> int:
    earliest = max(offset - 600, 0)
    return max(earliest, *(text.rfind(delimiter, earliest, offset) + 1 for delimiter in b" \t\n\"'"))


@cache
def _compile_prefilters() -> tuple[Any, Any]:
    """Return the union of all prefilters, and an RE2 set that identifies the matching ones."""
    import re2

    options = re2.Options()
    options.encoding = re2.Options.Encoding.LATIN1
    options.never_nl = True
    options.max_mem = 32 << 20  # RE2 becomes far slower when the states of its automaton do not fit.
    prefilters = [
        b"(?im:(?:%b)(?:%b))" % (b"|".join(map(re.escape, pattern.keywords)), pattern.prefilter)
        for pattern in _PATTERNS
    ]
    each_prefilter = re2.Set.SearchSet(options)
    for prefilter in prefilters:
        each_prefilter.Add(prefilter)
    each_prefilter.Compile()
    return re2.compile(b"|".join(prefilters), options), each_prefilter
