"""Read a team's timeline: a list or table in Markdown or plain text, or a copied chat. Notes prove no fault.

An entry is a line that begins with a clock time, or a chat message under its author and time. People leave out what
they know, so the rest is inferred:

- The date is the last one above the entry. Without any, the first entry is placed nearest to the incident. A time that
  is more than half a day before the previous one is on the next day.
- The zone is the entry's own, else the last one that the file states, else the caller's.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from pathlib import Path, PurePath

from meshlab.base.masking.text import mask_text
from meshlab.base.messages.sanitize import sanitize_text
from meshlab.base.parsing import cells, read_bytes
from meshlab.base.parsing.table import decode_table
from meshlab.incident.clocks.zones import ZONE_PATTERN, ZoneOffsetFunction, parse_written_zone, parse_zone
from meshlab.incident.parse.timestamps import DAY_S
from meshlab.incident.store import slack
from meshlab.model import InputError

MAX_NOTES_BYTES = 1 << 20
"""A larger file is read as a log."""
MAX_ENTRY_LENGTH = 500
NOTES_SUFFIXES = (".md", ".markdown", ".txt")
EXCERPT_NOTICE = "Messages outside the period of the incident were not stored."
"""The last line of the excerpt of a chat in plain text."""
_HINT = "begin each entry with its time, as in `- 10:22 UTC On-call paged`"
_MONTH = r"(?i:jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]{0,6}\.?"
_DATE = (
    r"(?:(?i:mon|tue|wed|thu|fri|sat|sun)[a-z]{0,6},? )?(?P<date>\d{4}[-/]\d\d[-/]\d\d|\d\d?[./]\d\d?[./](?:\d\d){1,2}"
    rf"|(?:\d\d?(?:st|nd|rd|th|\.)? {_MONTH}|{_MONTH} \d\d?(?:st|nd|rd|th)?)(?:,? \d{{4}})?)(?![\d:])"
)
_DATE_PATTERN = re.compile(rf"(?<!\w){_DATE}")
_TIME_PATTERN = re.compile(
    rf"(?<![\w:.])(?:{_DATE}(?:T|[ ,|]+(?:at )?))?"
    r"(?P<hour>[01]?\d|2[0-3])[:h](?P<minute>[0-5]\d)(?::(?P<second>[0-5]\d)(?:\.\d+)?)?(?!:?\d)"
    r"(?:(?: ?[–—]| ?- | to |-(?=\d\d?:\d\d ))\s?(?P<until>\d\d?:\d\d))?"
    rf"(?: ?(?P<half>[AaPp])\.?[Mm]\b\.?)?(?: ?\(?(?P<zone>{ZONE_PATTERN})\)?)?"
)
_STATED_ZONE_PATTERN = re.compile(
    rf"(?i:\btime(?:s|stamps?|line| ?zone)?\b|^#).{{0,40}}?(?<!\w)({ZONE_PATTERN})"
)
_MARKUP_PATTERN = re.compile(r"^(?:[\s>#*+•|-]|\d{1,3}[.)] |\[[ x]\])+|(?P<mask>\*{8})|\*\*|__|`|[\s|]+$")
_LEAD_PATTERN = re.compile(r"(?i)[\s\[(~≈_]*(?:(?:at|around|about|approx\.?|ca\.|by) )?~?")
_AUTHOR_PATTERN = re.compile(
    r"(?P<name>@?\w[\w.'-]*(?: [\w.'-]+){0,2}?)[\s,—–-]*(?:(?:Today|Yesterday) at )?[\[(]?"
)
_SEPARATORS = " \t])_|:,—–-"
_LOG_LINE_PATTERN = re.compile(r"\d:\d\d:\d\d[.,]\d|\b(?:INFO|WARN|WARNING|ERROR|DEBUG)\b|\blevel\"?[=:]")
_SECONDS_PATTERN = re.compile(r"\d:\d\d:\d\d")
_NAME_PATTERN = re.compile(r"(?i)(?<![a-z])(?:notes?|timeline|chat|slack|post-?mortem)(?![a-z])")
_CHAT_NAME_PATTERN = re.compile(r"(?i)(?<![a-z])(?:chat|slack)(?![a-z])")
_MESSAGE_PATTERN = re.compile(r"<\S{1,40}> |[^:]{1,40}: ")
"""The author at the start of an entry."""
_SAMPLE_LENGTH = 1 << 15
"""The part of a text that decides whether it is a chat."""
_MAX_HEADER_LINES = 10
_USER_NAME = r"(?P<user>[\w.]{2,32}(?:#\d{4})?)(?: \(pinned\))?"
_TURN_PATTERN = re.compile(
    r"\]?\s+<[ @+%~&]?(?P<nick>[^\W\d][\w|^`\[\]-]{0,30})> \S"
    r"|(?:\]| -)? (?P<name>[@+~]?\w[\w.'-]*(?::[\w.-]+| [\w.'-]+){0,3}): \S"
    r"|\t[@+]?(?P<column>\w[\w-]*)\t\S"
    rf"|\] {_USER_NAME}$"
)
"""The author after the time of a message: in IRC, before a colon, between tabs, or alone above the text."""
_PRESENCE_PATTERN = re.compile(r"\]?\s+(?:\*+|-!-|<?-->?)\s")
"""IRC's notices of who joined or left."""
_NO_PERSON_PATTERN = re.compile(
    r"(?i)trace|debug|dbg|info(?:rmation)?|inf|notice|warn(?:ing)?|wrn|err(?:or)?|crit(?:ical)?|fatal|panic|alert"
    r"|emerg|verbose|log|main|std(?:in|out|err)|system|kernel|server|client|app|unknown|none|null|nil"
    r"|.*(?:thread|worker|pool|service|daemon).*|.*[-_]\d+"
)
_MESSENGER_TIME_PATTERN = re.compile(r"(?:[^\W\d]{3}, .*\d{4}|\d\d?[./]\d\d?[./]\d\d), \d")
"""The times of Element and WhatsApp, which no logging library writes."""
_CHANNEL_HEADER_PATTERN = re.compile(r"(?m)^Guild: .*\nChannel: ")
_PERSONAL_PATTERN = re.compile(r"\bI\b(?!/)|(?i:\b(?:we|you|my|our|thanks|anyone|let's)\b)|\w\?$")


@dataclass(frozen=True)
class Note:
    """An entry of a timeline, with its secrets masked. `time` is in Unix seconds, and `line` counts from 1."""

    time: float
    text: str
    line: int


@dataclass(frozen=True)
class _Entry:
    """An entry as it is written. `clock_s` counts from midnight, or from 1970 if `date` is None."""

    line: int
    text: str
    clock_s: float
    date: str | None
    zone: str


def read_notes(path: str | Path, *, near: float | None = None, zone: str = "") -> list[Note]:
    """Return the entries of a timeline or chat in the order of the file.

    Parameters
    ----------
    near
        A time of the incident in Unix seconds. It gives the date or year to entries that lack it.
    zone
        The zone of times for which the file states none, such as ``Europe/Berlin``. The default is UTC.

    Raises
    ------
    InputError
        The file cannot be read, has no entry, or has one whose date or zone cannot be determined.
    """
    return parse_notes(decode_table(read_bytes(path), str(path)), str(path), near=near, zone=zone)


def parse_notes(text: str, file: str, *, near: float | None = None, zone: str = "") -> list[Note]:
    """Like `read_notes`, for the text of a file.

    Examples
    --------
    >>> notes = parse_notes("Times are CET.\\n- 23:50 Paged\\n- 00:10 Fixed", "notes.md", near=86_400)
    >>> [(note.time / 60, note.text) for note in notes]
    [(1370.0, 'Paged'), (1390.0, 'Fixed')]
    """
    # Masking could damage JSON, and each entry is masked again below.
    entries = _list_slack_messages(text) or list_entries(mask_text(text, keep_lines=True))
    if not entries:
        raise InputError.single(file, "has no entry with a time", _HINT)
    is_day_first = cells.detect_day_first([entry.date for entry in entries if entry.date])
    notes: list[Note] = []
    date, day, previous = None, 0.0, 0.0
    for entry in entries:
        try:
            get_offset = parse_written_zone(entry.zone, zone) if entry.zone else parse_zone(zone)
            if entry.date is None:
                day = 0.0
            elif entry.date != date:
                day = _find_day(entry, near, is_day_first, get_offset)
            elif day + entry.clock_s < previous - DAY_S / 2:
                day += DAY_S
            # The newest entry is first.
            elif not entry.date and day + entry.clock_s > previous + 0.75 * DAY_S:
                day -= DAY_S
        except ValueError as error:
            raise InputError.single(
                file, str(error), "write it as in `2026-12-14 10:22 +01:00`", entry.line
            ) from None
        date, previous = entry.date, day + entry.clock_s
        words = " ".join(sanitize_text(mask_text(entry.text), single_line=True).split())[:MAX_ENTRY_LENGTH]
        notes.append(Note(previous - (get_offset(previous, False) if get_offset else 0.0), words, entry.line))
    return notes


def is_notes(name: str, text: str) -> bool:
    """Return whether people wrote a file, rather than a program. A file that mostly quotes logs is a log."""
    path = PurePath(name)
    if text.rstrip().endswith(EXCERPT_NOTICE):
        return True
    lines = [line for line in text.splitlines() if line.strip()]
    if not lines or 2 * sum(bool(_LOG_LINE_PATTERN.search(line, 0, 200)) for line in lines) > len(lines):
        return False
    if _NAME_PATTERN.search(path.name):
        return True
    # Without such a name, only the form tells: programs write seconds, and people put their output in code blocks.
    if any(_SECONDS_PATTERN.search(block) for block in text.split("```")[1::2]):
        return False
    entries = [entry for entry in list_entries(text) if not _LOG_LINE_PATTERN.search(entry.text)]
    if path.suffix in (".md", ".markdown"):
        return len(entries) > 1
    in_seconds = sum(bool(_SECONDS_PATTERN.search(line)) for line in lines)
    return 4 * (len(entries) - in_seconds) > max(len(lines), 4)


def is_chat(name: str, text: str) -> bool:
    """Return whether a file is the export of a chat in plain text. Unlike a copied passage, it dates each message."""
    if text.rstrip().endswith(EXCERPT_NOTICE):
        return True
    path, sample = PurePath(name), text.lstrip()[:_SAMPLE_LENGTH]
    has_chat_name = _CHAT_NAME_PATTERN.search(path.name) is not None
    is_text = path.suffix.lower() in NOTES_SUFFIXES
    if is_text and _NAME_PATTERN.search(path.name) and not has_chat_name:
        return False
    if _is_conversation(sample):
        return True
    if not is_text or not is_notes(name, sample):
        return False
    entries = list_entries(sample)
    if not entries or any(entry.date == "" for entry in entries):
        return False
    authored_count = sum(bool(_MESSAGE_PATTERN.match(entry.text)) for entry in entries)
    return has_chat_name or 2 * authored_count > len(entries)


def _is_conversation(text: str) -> bool:
    """Return whether a text consists of dated messages of people, whatever its file is called.

    A log can also have a time, a name and a colon on each line. So the layout must be one that only chat programs
    write, or else several authors must speak as people do.
    """
    lines = [
        line.strip("\ufeff\u200e \r").replace("\u202f", " ") for line in text.split("\n") if line.strip()
    ]
    authors = []
    dated_count = typical_count = logged_count = 0
    for index, line in enumerate(lines):
        if index > _MAX_HEADER_LINES and not dated_count:
            return False
        time = _TIME_PATTERN.match(line, int(line.startswith("[")))
        rest = line[time.end() :] if time else line
        logged_count += bool(_LOG_LINE_PATTERN.search(rest, 0, 200))
        if not time or not time["date"] or _PRESENCE_PATTERN.match(rest):
            continue
        dated_count += 1
        turn = _TURN_PATTERN.match(rest)
        author = next(filter(None, turn.groups())) if turn else ""
        if turn and not _NO_PERSON_PATTERN.fullmatch(author):
            authors.append(author)
            typical_count += bool(turn["nick"] or _MESSENGER_TIME_PATTERN.match(time[0]))
    if 2 * len(authors) <= dated_count:
        return False
    if _CHANNEL_HEADER_PATTERN.search(text, 0, 500):
        return True
    if 2 * logged_count > len(lines):
        return False
    personal_count = sum(bool(_PERSONAL_PATTERN.search(line)) for line in set(lines))
    return 2 * typical_count > dated_count or (
        len(set(authors)) > 1 and 4 * personal_count > max(dated_count, 4)
    )


def list_entries(text: str) -> list[_Entry]:
    """Return the entries of a text as they are written."""
    return _list_slack_messages(text) or [entry for entry in _iter_entries(text) if entry.text]


def _find_day(
    entry: _Entry, near: float | None, is_day_first: bool | None, get_offset: ZoneOffsetFunction | None
) -> float:
    """Return the midnight before an entry, as if its zone were UTC."""
    date = re.sub(r"(?<=\d)(?:st|nd|rd|th)\b", "", entry.date or "")
    if date and not re.search(r"\d{4}|\d[./]\d+[./]\d", date) and near is not None:
        year = datetime.fromtimestamp(near, UTC).year
        days = (cells.parse_date_cell(f"{date} {year + shift}").timestamp() for shift in (-1, 0, 1))
        return min(days, key=lambda day: abs(day - near))
    if date:
        return cells.parse_date_cell(date, is_day_first).timestamp()
    if near is None:
        raise ValueError("the date of this entry is unknown")
    return round((near + (get_offset(near, False) if get_offset else 0.0) - entry.clock_s) / DAY_S) * DAY_S


def _iter_entries(text: str) -> Iterator[_Entry]:
    """Yield the entries of a list, table or chat. Indented lines, and the lines of a message, continue an entry."""
    date = zone = ""
    entry = None
    is_message = is_code = awaits_text = False
    for number, raw in enumerate(text.lstrip("\ufeff").split("\n"), 1):
        is_fence = raw.lstrip().startswith(("```", "~~~"))
        is_code ^= is_fence and raw.count("```") < 2
        line = _MARKUP_PATTERN.sub(r"\g<mask>", " ".join(raw[: 4 * MAX_ENTRY_LENGTH].split()))
        if is_fence or not line or (is_code and _LOG_LINE_PATTERN.search(line)):
            continue
        match = _TIME_PATTERN.search(line)
        split = _split_entry(line, match, raw.lstrip().startswith("|")) if match else None
        heading = _DATE_PATTERN.search(line)
        is_heading = raw.startswith(("#", "=====")) or bool(heading and len(line) - len(heading[0]) < 12)
        if match and split:
            yield from filter(None, [entry])
            date = match["date"] or (heading["date"] if heading and heading.end() <= match.start() else date)
            zone = zone or (match["zone"] or "") * (entry is None)
            words, is_message = split
            # Discord has the author after the time, and the text below.
            awaits_text = bool(match["date"] and re.fullmatch(rf"\] {_USER_NAME}", line[match.end() :]))
            is_message |= awaits_text
            words += f" (until {match['until']})" if match["until"] else ""
            entry = _Entry(number, words, _read_clock(match), date, match["zone"] or zone)
        elif entry and not is_heading and (is_message or raw[:1].isspace()):
            entry = replace(entry, text=f"{entry.text}{':' * awaits_text} {line}".strip())
            awaits_text = False
        else:
            is_message = False
            date = heading["date"] if heading and (is_heading or not entry) else date
            if stated := _STATED_ZONE_PATTERN.search("#" * raw.startswith("#") + line):
                zone = stated[1]
    yield from filter(None, [entry])


def _split_entry(line: str, time: re.Match[str], is_table: bool) -> tuple[str, bool] | None:
    """Return the text of an entry and whether it continues below; None if the line only mentions a time."""
    before, after = line[: time.start()], line[time.end() :].lstrip(_SEPARATORS)
    if is_table:
        texts = (cell.strip(" ~") for cell in f"{before}|{after}".split("|"))
        return " – ".join(cell for cell in texts if cell and not cell.isdecimal()), False
    if _LEAD_PATTERN.fullmatch(before):
        return after, not after
    author = _AUTHOR_PATTERN.fullmatch(before)
    if author and (
        before[-1] in "[(" or not (after or re.search(r" (?:at|by|until|since|to) $", author["name"] + " "))
    ):
        return f"{author['name']}: {after}", not after
    return None


def _read_clock(time: re.Match[str]) -> float:
    hour = int(time["hour"])
    if time["half"] and hour <= 12:
        hour = hour % 12 + 12 * (time["half"] in "Pp")
    return 3600.0 * hour + 60 * int(time["minute"]) + int(time["second"] or 0)


def _list_slack_messages(text: str) -> list[_Entry]:
    messages = slack.list_messages(text)
    return [
        _Entry(one.line, f"{one.author}: {one.text}", float(one.timestamp), None, "UTC") for one in messages
    ]
