"""Split a large Prometheus response, which is a single line, so that it can be parsed in bounded memory."""

import re
from collections.abc import Iterable, Iterator

LINE_BYTES = 4 << 20
_OPENING_PATTERN = re.compile(rb'\{"status": ?"success",[^\[\n]{0,200}"result": ?\[(?=\{"metric")')
_SEPARATOR_PATTERN = re.compile(rb'(?<=\]\]\}), ?(?=\{"metric":)')


def split_response(chunks: Iterable[bytes], head: bytes) -> Iterator[bytes]:
    """Yield a range query's response as complete responses of about `LINE_BYTES`. Any other file is unchanged."""
    opening = _OPENING_PATTERN.match(head)
    if opening is None:
        yield from chunks
        return
    line_bytes = 0
    for chunk in chunks:
        if b"\n" in chunk:
            line_bytes = 0
        elif line_bytes >= LINE_BYTES and (separator := _SEPARATOR_PATTERN.search(chunk)):
            yield chunk[: separator.start()] + b"]}}\n" + opening[0]
            chunk = chunk[separator.end() :]
            line_bytes = 0
        line_bytes += len(chunk)
        yield chunk
