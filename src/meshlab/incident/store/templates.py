"""Message templates: log lines grouped by their text with the variable parts masked.

Masking never merges messages that differ in a word. Clustering by similarity (Drain) does, and so hides a new reason
at the end of a familiar error.
"""

from __future__ import annotations

import hashlib
import math
import re
from array import array
from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

from meshlab.incident.parse.located import OBJECT, SECTION
from meshlab.incident.parse.names import infer_program
from meshlab.incident.parse.parsers.fallback import find_status, guess_level
from meshlab.incident.store.events import SourceFiles, reparse
from meshlab.incident.store.lines import SEVERITY_RANKS, shorten
from meshlab.incident.store.store import (
    compute_midpoints,
    is_in,
    iter_file_ranges,
    iter_values,
    read_joined_batches,
)

if TYPE_CHECKING:
    import numpy as np

MAX_TEXT_LENGTH = 600
_MAX_CACHED = 100_000
_VARIABLE_TOKEN_PATTERN = re.compile(
    r"\{'name': '[^']*'(?:, 'namespace': '[^']*')?\}"  # an object reference
    r"|(?<![\w./@%+~?&-])(?!x509\b|[iI]/[oO]\b|input/output)"
    r"(?:[a-zA-Z_.@%+~?&-]*+[\d/][\w./@%+~?&=-]*+"  # a word with a digit or a slash
    r"|(?:[a-z]++-)+[bcdfghjklmnpqrstvwxz]{5}\b"  # a generated pod name without a digit
    r"|[a-f]{2}(?=:[\da-f]{2}\b)|(?<=:)[a-f]{2}\b)"  # a byte of a MAC address
)
_REPEATED_MASK_PATTERN = re.compile(r"<\*>(?:[\s,:;]++<\*>)+")
_HEX_DIGITS_TO_ZERO = bytes.maketrans(b"123456789abcdef", b"0" * 15)
"""Messages that differ only in hexadecimal digits are masked once."""
_ENTRY_COLUMNS = ("file", "line", "offset", "length", "program", "level", "kind", "text", "reader")


@dataclass(frozen=True, eq=False)
class LogTemplate:
    """The lines of one file, program and node that share a template.

    Parameters
    ----------
    id
        Digest of `text`, and so the same across files and nodes.
    text, example
        The message with ``<*>`` for its variable parts, and the first message itself.
    level
        As logged, or else guessed from the words. Lines that all have a 5xx status are warnings.
    component
        The node that wrote the lines if it is known, or else what they are about.
    times, lines
        Unix seconds and line numbers. A line without a timestamp has that of the line before it, or NaN.
    first_times
        The first timestamp of each repeated Kubernetes Event, by line number. `times` has its last.
    """

    id: str
    text: str
    level: str
    program: str
    file: str
    component: str
    times: np.ndarray
    lines: np.ndarray
    kind: str = ""
    example: str = ""
    first_times: Mapping[int, float] = field(default_factory=dict)


def mask_message(message: str) -> str:
    """Mask the numbers, addresses, paths and generated names in a message.

    Examples
    --------
    >>> mask_message("pod web-5d9c: dial tcp 10.0.0.7:2379: i/o timeout")
    'pod <*>: dial tcp <*>: i/o timeout'
    """
    masked = _REPEATED_MASK_PATTERN.sub(
        "<*>", _VARIABLE_TOKEN_PATTERN.sub("<*>", shorten(message, 10 * MAX_TEXT_LENGTH))
    )
    return shorten(" ".join(masked.split()), MAX_TEXT_LENGTH)


def build_templates(folder: Path) -> list[LogTemplate]:
    """Return the templates of an evidence store in order of first appearance.

    They cover parsed and unparsed lines above debug level, and the warnings and errors in Kubernetes objects and
    Talos resources. An event that is in several logs of a machine is counted once.
    """
    import numpy as np

    # The first message, the times and the line numbers of each template.
    groups: dict[tuple[str, ...], tuple[str, array[float], array[int]]] = {}
    first_times: dict[str, dict[int, float]] = defaultdict(dict)
    cache: dict[bytes, str] = {}
    failing: set[tuple[str, ...]] = set()
    with SourceFiles(folder) as sources:
        for (
            file,
            line,
            offset,
            length,
            program,
            level,
            kind,
            text,
            reader,
            node,
            subject,
            time,
            form,
            duration_s,
        ) in _iter_template_lines(folder):
            data = sources.read_bytes(file, offset, length) if reader else text.encode()
            shape = data.translate(_HEX_DIGITS_TO_ZERO)
            if (masked := cache.get(shape)) is None:
                if len(cache) >= _MAX_CACHED:
                    cache.clear()
                text = reparse(reader, data, line).text if reader else text
                masked = cache[shape] = mask_message(text)
            key = masked, level, program, file, node or subject, kind
            if (group := groups.get(key)) is None:
                text = text or (reparse(reader, data, line).text if reader else "")
                group = groups[key] = shorten(text, MAX_TEXT_LENGTH), array("d"), array("q")
                if not level and find_status(text) >= 500:
                    failing.add(key)
            elif key in failing and find_status(data.decode(errors="replace")) < 500:
                failing.remove(key)  # The status is masked, so a template can also have successes.
            group[1].append(time)
            group[2].append(line)
            if duration_s and form == OBJECT:
                first_times[file][line] = time - duration_s
    return [
        LogTemplate(
            hashlib.sha256(masked.encode()).hexdigest()[:12],
            masked,
            level
            or guess_level(example)
            or ("warning" if (masked, level, program, file, node, kind) in failing else "info"),
            program or infer_program(file),
            file,
            node,
            np.asarray(times),
            np.asarray(lines),
            kind,
            example,
            first_times[file],
        )
        for (masked, level, program, file, node, kind), (example, times, lines) in groups.items()
    ]


def _iter_template_lines(folder: Path) -> Iterator[tuple[Any, ...]]:
    """Yield the stored columns, the node and the time of each record that belongs to a template."""
    import numpy as np

    file = ""
    previous_time = math.nan
    for batch in read_joined_batches(folder, (*_ENTRY_COLUMNS, "form", "took")):
        is_object = is_in(batch["form"], OBJECT)
        is_marker = is_in(batch["form"], SECTION)
        times = compute_midpoints(batch) + batch["took"].to_numpy()
        keeps_time = np.isfinite(times) | is_object | is_marker
        keeps_time[[rows.start for name, rows in iter_file_ranges(batch) if name != file]] = True
        # Forward-fill: an undated line takes the time of the preceding line in its file.
        time_sources = np.maximum.accumulate(np.where(keeps_time, np.arange(len(keeps_time)), -1))
        times = np.append(times, previous_time)[time_sources]
        file = batch["file"][-1].as_py()
        previous_time = times[-1]
        skipped = is_marker | (np.asarray(batch["duplicate"]) > 0)
        skipped |= is_in(batch["level"], "debug") & is_in(batch["kind"], "")
        skipped |= is_object & (~is_in(batch["level"], *SEVERITY_RANKS) | is_in(batch["kind"], "state"))
        selected = batch.append_column("time", times).filter(~skipped)
        yield from iter_values(selected, (*_ENTRY_COLUMNS, "node", "component", "time", "form", "took"))
