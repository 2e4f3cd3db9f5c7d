"""Store only those messages of a chat export that belong to the incident, and no list of its members.

Masking cannot find every secret in prose, and most of an export is about other things. So a chat is never copied.
Its messages wait in memory until the other evidence has been read, because that may be what gives the period.

Each stored message is on the line that it had in the export, so a citation is valid for both. Reading a stored copy
again gives the same messages.
"""

import logging
import math
import re
from collections.abc import Iterable, Sequence
from datetime import UTC, datetime
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from meshlab.base.errors import Problem
from meshlab.base.messages.sanitize import format_count
from meshlab.base.parsing.archives.walker import StreamedFile
from meshlab.base.parsing.streams import ByteStream
from meshlab.base.parsing.table import decode_table
from meshlab.incident.clocks.file_zones import FileZones
from meshlab.incident.collect.files import UnreadFile, open_evidence
from meshlab.incident.collect.files.content_types import Utf8Stream, normalize_line_endings
from meshlab.incident.collect.files.layouts import infer_origin
from meshlab.incident.parse.timestamps import DAY_S
from meshlab.incident.store import slack
from meshlab.incident.store.notes import EXCERPT_NOTICE, Note, is_chat, parse_notes, read_notes
from meshlab.incident.store.rows import UNBOUNDED_WINDOW
from meshlab.model import InputError

_LOG = logging.getLogger(__name__)
MARGIN_S = 3600.0
"""A team discusses the trigger before an incident, and confirms the recovery after it."""
MAX_EVIDENCE_S = 31 * DAY_S
"""The longest period that can be stated. Evidence can date things that are far older, such as a node's creation."""
_PEEK_BYTES = 1 << 20
"""Enough for a message with all its attachments."""
_PERIOD_HINT = "to choose the period, read the export with a statement, or with --since and --until"
_UNFILTERED_REASON = (
    "had a chat whose messages cannot be selected by time, so it is not stored: "
    "save the incident's messages as chat.txt, each with its date, time and author"
)
_STRUCTURED_CHATS = (
    (  # JSON
        r"\A\W*\{",
        r'"(?:author|sender\w*|from|creator|u|user(?:_id|name)?)"\s*:',
        r'"(?:content|text|body|msg|message)"\s*:',
        r'"(?:messages|posts?|guild|channel\w*|chat_?id|room_?id|rid|stream_id|user_profile)"\s*:'
        r'|"type"\s*:\s*"message"|"ts"\s*:\s*"\d{10}\.',
        r'\A(?![\s\S]*"(?:level|lvl|severity|apiVersion|jsonrpc|incident|event_type|eventSource|alerts|__CURSOR)"\s*:)',
    ),
    (  # HTML
        r"\A\W*(?:!doctype html|html)",
        r'class="[^"]{0,200}(?:message|chatlog|EventTile)',
        r'class="[^"]{0,200}(?:author|sender|from_name|Profile)',
    ),
    (  # CSV
        r'\A(?:.{0,500}[,;\t])?\W?(?:author|sender|from|user ?name)[\w ]{0,6}"?[,;\t]',
        r'\A.{0,500}[,;\t]"?(?:content|text|body|message)"?(?:[,;\t]|\r?\n)',
        r"\A(?!.{0,500}\b(?:level|severity|host|pod)\b)",
    ),
    (r"(?m)^--- (?:Log opened|Day changed) ", r"(?m)^\d\d:\d\d(?::\d\d)? <"),  # Irssi
)
"""A file is a chat if it matches all regexes of a row: it has authors and texts, and no field of a log."""

Period = tuple[float, float]


class _Message(NamedTuple):
    """A message with its time in Unix seconds, its line in the export, and the line that is stored for it."""

    time: float
    line: int
    stored: str


class _Chat(NamedTuple):
    """A file of an export. Only a chat in plain text has its `text`."""

    names: tuple[str, ...]
    messages: Sequence[_Message]
    text: str = ""


def choose_period(requested: Period, stated: Period | None, evidence: Period) -> Period:
    """Return the period whose messages are stored. Each end is infinite if nothing determines it.

    A requested end is exact. Otherwise the stated period, or else that of the evidence, gets a margin.
    """
    if stated is None and math.isfinite(evidence[1]):
        stated = max(evidence[0], evidence[1] - MAX_EVIDENCE_S), evidence[1]
    first, last = stated or UNBOUNDED_WINDOW
    since, until = requested
    return (
        since if math.isfinite(since) else first - MARGIN_S,
        until if math.isfinite(until) else last + MARGIN_S,
    )


def select_notes(path: Path, stated: Period | None, *, near: float | None, zone: str) -> list[Note]:
    """Return the notes that may be stored: all of a timeline, but of a chat export only the period's.

    An export can be a file, a folder or an archive. For `near` and `zone`, see `read_notes`.

    Raises
    ------
    InputError
        The path has no notes, or is a chat that is refused or has no message in the period.
    """
    chats = ChatExports(FileZones(zone, {}))
    others: list[bytes] = []

    def consume(file: StreamedFile) -> bool:
        if not chats.take(file) and not path.is_dir():
            others.append(b"".join(file.stream.iter_chunks()))  # A pipe cannot be read again.
        return True

    with TemporaryDirectory(prefix="meshlab-") as scratch:
        importer = open_evidence([path], Path(scratch), divert=consume)
        list(importer)
    if not chats.has_files:
        if len(others) != 1:
            return read_notes(path, near=near, zone=zone)
        return parse_notes(decode_table(others[0], str(path)), str(path), near=near, zone=zone)
    excerpts, notices = chats.select(choose_period(UNBOUNDED_WINDOW, stated, UNBOUNDED_WINDOW))
    notices += importer.skipped
    if not excerpts:
        raise InputError(Problem(notice.name, 0, 0, notice.reason) for notice in notices)
    for notice in notices:
        _LOG.warning("%s %s.", *notice)
    texts = ((b"".join(file.stream.iter_chunks()).decode(), file.names[0]) for file in excerpts)
    return [note for text, name in texts for note in parse_notes(text, name, near=near, zone=zone)]


class ChatExports:
    """Holds the messages of chat exports until their period is known. `zones` apply to times without one."""

    def __init__(self, zones: FileZones) -> None:
        self._zones = zones
        self._slack_days: list[_Chat] = []
        self._texts: list[tuple[tuple[str, ...], str]] = []
        self._metadata_names: list[str] = []
        self._damaged_names: list[str] = []
        self._refused_names: list[str] = []
        self._blank_messages: list[tuple[str, float]] = []
        self._encoding_notices: list[UnreadFile] = []

    @property
    def has_files(self) -> bool:
        """Whether `take` has consumed any file."""
        return bool(self._slack_days or self._texts or self._metadata_names or self._refused_names)

    def take(self, file: StreamedFile) -> bool:
        """Consume a file and return True if it is part of a chat export."""
        name = file.names[0]
        start = file.stream.peek(_PEEK_BYTES)
        head = _decode([start])
        if slack.is_metadata(name, head):
            self._metadata_names.append(name)
            return True
        is_slack = slack.has_messages(head)
        if not is_slack and "pod" in infer_origin(name)[0]:  # The log of a pod can have any name.
            return False
        if not is_slack and _is_structured_chat(head):
            self._refused_names.append(name)
            return True
        if not is_slack and not is_chat(name, head):
            return False
        utf8 = Utf8Stream(file.stream.iter_chunks(), start)
        text = _decode(utf8)
        if replaced := utf8.describe_replaced():
            self._encoding_notices.append(UnreadFile(name, replaced))
        if file.stream.damage or (is_slack and slack.is_damaged(text)):
            self._damaged_names.append(name)
        if is_slack:
            messages = [
                _Message(float(one.timestamp), one.line, one.to_json()) for one in slack.list_messages(text)
            ]
            self._slack_days.append(_Chat(file.names, messages))
            self._blank_messages += [(name, time) for time in slack.list_blank_times(text)]
        else:
            self._texts.append((file.names, text))
        return True

    def select(self, period: Period) -> tuple[list[StreamedFile], list[UnreadFile]]:
        """Return the excerpts for a period, and notices of what they leave out.

        Without a period, a chat of at most one day is taken to be the incident's. Of a longer one, nothing is kept.
        """
        notices = list(self._encoding_notices)
        chats = [*self._slack_days, *self._parse_texts(period, notices)]
        times = [message.time for chat in chats for message in chat.messages]
        is_ambiguous = period == UNBOUNDED_WINDOW and max(times, default=0) - min(times, default=0) > DAY_S
        excerpts = []
        cut_names = []
        omitted_count = 0
        for chat in chats:
            kept = (
                [] if is_ambiguous else [one for one in chat.messages if period[0] <= one.time <= period[1]]
            )
            if kept:
                data = _write_excerpt(chat, kept).encode(errors="replace")
                excerpts.append(StreamedFile(chat.names, ByteStream([data]), len(data)))
            if len(kept) < len(chat.messages):
                cut_names.append(chat.names[0])
                omitted_count += len(chat.messages) - len(kept)
        rule = f"the period is unknown: {_PERIOD_HINT}"
        if not is_ambiguous:
            rule = f"only those {_describe_period(period)} are kept"
        omitted = format_count(omitted_count, "message")
        empty_names = [chat.names[0] for chat in chats if not chat.messages]
        blank_names = [name for name, time in self._blank_messages if period[0] <= time <= period[1]]
        for names, reason in (
            (cut_names, f"had {omitted} left out, because {rule}"),
            (self._damaged_names, "had damaged messages; the intact ones were read"),
            (self._refused_names, _UNFILTERED_REASON),
            (empty_names, "had no message with text"),
            (
                [name for name in dict.fromkeys(blank_names) if name not in empty_names],
                f"had {format_count(len(blank_names), 'message')} without text",
            ),
            (self._metadata_names, "had no messages: a chat's members and channels are not stored"),
        ):
            if names:
                others = f"and {len(names) - 1} more " if names[1:] else ""
                notices.append(UnreadFile(names[0], others + reason))
        return excerpts, notices

    def _parse_texts(self, period: Period, notices: list[UnreadFile]) -> list[_Chat]:
        """Return the chats in plain text, whose dates may need the period's year. Add the unusable to `notices`."""
        near = next(filter(math.isfinite, period), None)
        chats = []
        for names, text in self._texts:
            try:
                notes = parse_notes(text, names[0], near=near, zone=self._zones.find(names[0]))
            except InputError as error:
                problem = error.problems[0]
                notices.append(
                    UnreadFile(names[0], f"gave no notes (line {problem.line}: {problem.message})")
                )
                continue
            messages = [_Message(one.time, one.line, f"{_format_time(one.time)} {one.text}") for one in notes]
            chats.append(_Chat(names, messages, text))
        return chats


def _is_structured_chat(head: str) -> bool:
    """Return whether a file is the export of a chat program, in a format that meshlab does not read."""
    return any(all(re.search(regex, head, re.IGNORECASE) for regex in row) for row in _STRUCTURED_CHATS)


def _decode(chunks: Iterable[bytes]) -> str:
    return b"".join(normalize_line_endings(chunks)).decode(errors="replace")


def _write_excerpt(chat: _Chat, kept: Sequence[_Message]) -> str:
    """Return a file with these messages on their original lines.

    A message in plain text gets its full time, because its date and zone may have come from an omitted line.
    """
    if chat.text and len(kept) == len(chat.messages):
        return chat.text
    parts = []
    line = 1
    for message in kept:
        parts.append("\n" * (message.line - line) + message.stored)
        line = message.line
    return f"{''.join(parts)}\n{EXCERPT_NOTICE}\n" if chat.text else f"[{','.join(parts)}]\n"


def _describe_period(period: Period) -> str:
    ends = zip(("from", "until"), period, strict=True)
    return " ".join(f"{word} {_format_time(time)}" for word, time in ends if math.isfinite(time))


def _format_time(time: float) -> str:
    return f"{datetime.fromtimestamp(time, UTC):%Y-%m-%d %H:%M:%S} UTC"
