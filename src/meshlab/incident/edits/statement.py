"""Read and write the statement of an incident: its period, faults and notes, in a file that a person edits.

A statement is the `EpisodeEdits` of a period that the operator chose. Times without a zone are in the zone of that
period, and a time of day is on the date that brings it closest to the period.
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import asdict, fields, replace
from datetime import UTC, datetime, timedelta, timezone
from pathlib import Path
from typing import Any

from meshlab.base.formats import check_format
from meshlab.base.messages.suggestions import suggest_names
from meshlab.base.parsing import YAML_LIMITS, parse_yaml, read_text
from meshlab.incident.clocks.file_zones import TABLES
from meshlab.incident.clocks.zones import get_tzinfo, parse_zone
from meshlab.incident.collect.files.store import STATEMENT_FILE
from meshlab.incident.edits.citations import mask_conversation
from meshlab.incident.edits.model import MAX_PARAGRAPH_LENGTH, EpisodeEdits, StatedCause, clean_text
from meshlab.incident.episodes.scope import SHARED_CAUSE
from meshlab.incident.impact.selectors import parse_stated_series
from meshlab.incident.summary.written import ChosenEvent, ReportDetails, TimelineEvent, WriteUp
from meshlab.model import InputError
from meshlab.model.components import Component
from meshlab.model.spec.validation.source_map import YamlSourceMap

MAX_PERIOD = timedelta(days=31)
_DETAILS = tuple(field.name for field in fields(ReportDetails))
_EVIDENCE_KEYS = ("files", "requests")
_RESPONSE_KEYS = ("detected", "responded")
_LIST_KEYS = ("notes", "timeline", "lessons", "actions")
_KEYS = (
    "meshlab",
    "period",
    "timezone",
    "faults",
    "leaders",
    "cause",
    *_DETAILS,
    *_RESPONSE_KEYS,
    *_LIST_KEYS,
)
_CLOCK_TIME_PATTERN = re.compile(r"(?:\d{4}-\d\d-\d\d[T ])?\d\d?:\d\d[\d:.+Z-]*(?: UTC)?")
_TIME_OF_DAY_PATTERN = re.compile(r"(\d\d?)(:\d\d(?::\d\d(?:\.\d+)?)?(?:Z|[+-][\d:]{2,5})?)")
_FAULT_HINT = "for example {at: '09:02', fail: us-east-1a, for: 2h}"


def parse_clock_time(value: object, near: datetime | None, argument: str, zone: str = "") -> datetime:
    """Return a time with its zone, which is by default `zone`, that of `near`, or UTC."""
    text = re.sub(r"\s*UTC$", "Z", str(value).strip())
    if time_of_day := _TIME_OF_DAY_PATTERN.fullmatch(text):
        if near is None:
            raise InputError.single(
                argument, f"{text} has no date", f"include one, as in '2026-11-28 {text}'"
            )
        text = f"{near:%Y-%m-%d} {time_of_day[1]:0>2}{time_of_day[2]}"
    try:
        time = datetime.fromisoformat(text)
    except ValueError:
        hint = "write a clock time, such as '09:02' or '2026-11-28 09:02+01:00'"
        raise InputError.single(argument, f"{text[:40]!r} is not a date and time", hint) from None
    if time.tzinfo is None and (get_offset := parse_zone(zone)):
        offset_s = get_offset(time.replace(tzinfo=UTC).timestamp(), False)
        time = time.replace(tzinfo=timezone(timedelta(seconds=offset_s)))
    elif time.tzinfo is None:
        time = time.replace(tzinfo=near.tzinfo if near else UTC)
    return time + timedelta(days=round((near - time) / timedelta(days=1))) if near and time_of_day else time


def parse_period(start: object, end: object, near: datetime | None = None, zone: str = "") -> tuple[str, str]:
    """Return a period in RFC 3339. An `end` without a date is the first such time after the start."""
    first = parse_clock_time(start, near, "start", zone)
    last = parse_clock_time(end, first + timedelta(hours=12), "end", zone)
    if not timedelta(0) < last - first <= MAX_PERIOD:
        raise InputError.single("end", f"must be after the start, by at most {MAX_PERIOD.days} days")
    return first.isoformat(), last.isoformat()


def get_midpoint(edit: EpisodeEdits) -> datetime | None:
    """Return the middle of the edited period, in the zone of its start."""
    if not edit.start:
        return None
    start = datetime.fromisoformat(edit.start)
    return start + (datetime.fromisoformat(edit.end or edit.start) - start) / 2


def parse_fault(entry: object, near: datetime | None, zone: str = "") -> dict[str, Any]:
    """Return a scenario entry with ``at`` in RFC 3339, and ``until`` converted to ``for``."""
    if not isinstance(entry, Mapping) or "at" not in entry:
        raise InputError.single("faults", "each fault must be a mapping with the key 'at'", _FAULT_HINT)
    at = parse_clock_time(entry["at"], near, "at", zone)
    fault = {str(key): _to_plain_data(value) for key, value in entry.items() if key not in ("at", "until")}
    if "until" in entry:
        duration = parse_clock_time(entry["until"], at + timedelta(hours=12), "until", zone) - at
        if "for" in entry or duration <= timedelta(0):
            raise InputError.single("until", "must be after 'at', and cannot be combined with 'for'")
        fault["for"] = _to_plain_data(duration)
    if SHARED_CAUSE in entry:
        if not isinstance(entry[SHARED_CAUSE], str | int) or entry[SHARED_CAUSE] is False:
            hint = f"give related faults the same name, as in {SHARED_CAUSE}: rollout, and omit it from the others"
            raise InputError.single(SHARED_CAUSE, "must be a name", hint)
        fault[SHARED_CAUSE] = clean_text(str(entry[SHARED_CAUSE]), SHARED_CAUSE)
    return {"at": at.isoformat(), **fault}


def parse_actions(entries: Iterable[object]) -> dict[str, str]:
    """Return the owner of each action, by its text. An action without an owner has an empty one."""
    owners = {}
    for entry in entries:
        action: Mapping[str, Any] = entry if isinstance(entry, Mapping) else {"text": entry}
        if not set(action) <= {"text", "owner"}:
            hint = "for example {text: Alert on errors, owner: Platform team}"
            raise InputError.single("actions", "an action has only a text and an owner", hint)
        owner = clean_text(str(action["owner"]), "owner") if action.get("owner") else ""
        owners[clean_text(action.get("text", ""), "actions")] = owner
    return owners


def _parse_chosen_event(entry: object, near: datetime | None, zone: str) -> ChosenEvent:
    if isinstance(entry, Mapping) and set(entry) == {"at", "text"}:
        at = parse_clock_time(entry["at"], near, "at", zone)
        return ChosenEvent(at.astimezone(UTC).isoformat(), clean_text(str(entry["text"] or ""), "text"))
    if _CLOCK_TIME_PATTERN.fullmatch(str(entry)):
        return ChosenEvent(parse_clock_time(entry, near, "timeline", zone).astimezone(UTC).isoformat())
    if not isinstance(entry, str):
        hint = "for example '09:05', paged, or {at: '09:05', text: Paged}"
        raise InputError.single("timeline", "each entry must be a time, some words, or both", hint)
    return ChosenEvent(text=clean_text(entry, "timeline"))


def _to_plain_data(value: Any) -> Any:
    if isinstance(value, list | tuple):
        return [_to_plain_data(item) for item in value]
    if isinstance(value, timedelta):
        seconds = value.total_seconds()
        return f"{seconds:.12g}s" if seconds % 60 else f"{seconds / 60:.0f}m"
    if isinstance(value, Component):
        return value.name
    return value if type(value) in (int, float) else str(value)


def _parse_file_zone(entry: object) -> str:
    if not isinstance(entry, Mapping) or set(entry) != {"timezone"} or not entry["timezone"]:
        hint = "for example grafana.csv: {timezone: Europe/Berlin}"
        raise InputError.single("files", "each file needs the key 'timezone', and no other", hint)
    zone = str(entry["timezone"])
    parse_zone(zone)
    return zone


def is_statement(path: Path) -> bool:
    """Return whether a file is a statement: it has the usual name, or is YAML with the top-level key ``period``."""
    if path.suffix not in (".yaml", ".yml") or not path.is_file():
        return False
    with path.open("rb") as file:
        return path.name == STATEMENT_FILE or bool(re.search(rb"^period:", file.read(16_384), re.MULTILINE))


def read_statement(path: Path) -> EpisodeEdits:
    """Return the statement in a file. Its faults are checked against a cluster when it is applied.

    Raises
    ------
    InputError
        The file is invalid or has a newer format. The error names the line.
    """
    root = parse_yaml(read_text(path, YAML_LIMITS), str(path))
    source_map = YamlSourceMap(str(path), root)

    @contextmanager
    def located(*keys: str | int) -> Iterator[None]:
        try:
            yield
        except InputError as error:
            problem = error.problems[0]
            message = f"{problem.file.replace('--zone', 'timezone')}: {problem.message}"
            raise InputError.single(path, message, problem.hint, source_map.locate(keys)[0]) from None

    def get(key: str, expected: type) -> Any:
        with located(key):
            if not isinstance(value := root.get(key) or expected(), expected):
                raise InputError.single(key, f"must be a {'list' if expected is list else 'mapping'}")
        return value

    with located("period"):
        if not isinstance(root, dict) or not isinstance(root.get("period"), list) or len(root["period"]) != 2:
            hint = "for example period: [2026-11-28 09:00, 2026-11-28 11:30]"
            raise InputError.single("period", "must be a list of a start and an end", hint)
    check_format("statement", root.get("meshlab", "v1"), path)
    known = (*_KEYS, *_EVIDENCE_KEYS)
    for key in (key for key in root if key not in known):
        with located(key):
            hint = f"use {', '.join(suggest_names(str(key), known)[:1] or known)}"
            raise InputError.single(str(key)[:60], "unknown key", hint)
    zone = str(root.get("timezone") or "")
    with located("timezone"):
        parse_zone(zone)
    with located("period"):
        start, end = parse_period(root["period"][0], root["period"][1], zone=zone)
    near = get_midpoint(EpisodeEdits(start, end))
    faults, events, texts = [], [], {}
    for index, entry in enumerate(get("faults", list)):
        with located("faults", index):
            faults.append(parse_fault(entry, near, zone))
    for index, note in enumerate(get("notes", list)):
        with located("notes", index):
            if not isinstance(note, dict) or set(note) != {"at", "text"}:
                raise InputError.single(
                    "notes", "each note needs a time and a text", "{at: '09:05', text: Paged}"
                )
            at = parse_clock_time(note["at"], near, "at", zone).astimezone(UTC)
            events.append(TimelineEvent(at.isoformat(), clean_text(str(note["text"] or ""), "text")))
    masked = mask_conversation(event.text for event in events)
    events = [replace(event, text=text) for event, text in zip(events, masked, strict=True)]
    actions: dict[str, str] = {}
    for index, action in enumerate(get("actions", list)):
        with located("actions", index):
            actions |= parse_actions([action])
    lessons, chosen, response = [], [], {}
    for index, lesson in enumerate(get("lessons", list)):
        with located("lessons", index):
            lessons.append(clean_text(lesson, "lessons"))
    for index, entry in enumerate(get("timeline", list)):
        with located("timeline", index):
            chosen.append(_parse_chosen_event(entry, near, zone))
    for key in filter(root.get, _RESPONSE_KEYS):
        with located(key):
            response[key] = parse_clock_time(root[key], near, key, zone).astimezone(UTC).isoformat()
    owners = {text: owner for text, owner in actions.items() if owner}
    for key in filter(root.get, ("cause", *_DETAILS)):
        with located(key):
            texts[key] = clean_text(root[key], key, MAX_PARAGRAPH_LENGTH)
    requests, file_zones = {}, {}
    for service, entry in get("requests", dict).items():
        with located("requests", service):
            requests[str(service)] = parse_stated_series(entry, str(service))
    for name, entry in get("files", dict).items():
        with located("files", name):
            file_zones[str(name)] = _parse_file_zone(entry)
    if zone not in ("", "UTC"):
        file_zones[TABLES] = zone
    cause = texts.pop("cause", "")
    return EpisodeEdits(
        start,
        end,
        confirmed=(StatedCause(text=cause),) if cause else (),
        actions=tuple(actions),
        details=ReportDetails(**texts),
        added_events=tuple(events),
        is_stated=True,
        faults=tuple(faults),
        leaders={str(group): str(leader) for group, leader in get("leaders", dict).items()},
        fault_lines=tuple((path.name, source_map.locate(("faults", n))[0]) for n in range(len(faults))),
        requests=requests,
        request_lines={name: (path.name, source_map.locate(("requests", name))[0]) for name in requests},
        file_zones=file_zones,
        timezone=zone,
        write_up=WriteUp(tuple(lessons), owners, tuple(chosen), **response),
    )


def dump_statement(edit: EpisodeEdits) -> str:
    """Return the YAML of a statement, with all times in the zone of its period."""
    import yaml

    near = get_midpoint(edit)
    assert near is not None

    zone = edit.timezone or (near.isoformat()[-6:] if near.utcoffset() else "UTC")
    write_up = edit.write_up

    def format_time(timestamp: str | None, *, is_short: bool = True) -> str:
        """Return the shortest form that reads as this time. In a repeated hour, that needs the offset."""
        time = datetime.fromisoformat(str(timestamp)).astimezone(get_tzinfo(zone))
        precision = "auto" if time.second or time.microsecond else "minutes"
        text = time.replace(tzinfo=None).isoformat(" ", precision)
        forms = [text[11:], text] if is_short and abs(time - near) < timedelta(hours=11) else [text]
        exact = (form for form in forms if _reads_as(form, time, near, zone))
        return next(exact, time.isoformat(" ", precision))

    def format_choice(event: ChosenEvent) -> object:
        if event.at and event.text:
            return {"at": format_time(event.at), "text": event.text}
        return event.text or format_time(event.at)

    # The key `timezone` would also move the tables, so an offset that only the period had stays there.
    period_offset = "" if edit.timezone or zone == "UTC" else zone
    document = {
        "meshlab": "v1",
        "period": [
            format_time(timestamp, is_short=False) + period_offset for timestamp in (edit.start, edit.end)
        ],
        "timezone": "" if period_offset else zone,
        "files": {name: {"timezone": own} for name, own in edit.file_zones.items() if name != TABLES},
        "requests": {service: series.to_entry() for service, series in edit.requests.items()},
        "faults": [{**fault, "at": format_time(fault["at"])} for fault in edit.faults],
        "leaders": dict(edit.leaders),
        "cause": "; ".join(filter(None, (cause.text for cause in edit.confirmed))),
        **asdict(edit.details),
        "detected": write_up.detected and format_time(write_up.detected),
        "responded": write_up.responded and format_time(write_up.responded),
        "notes": [{"at": format_time(event.at), "text": event.text} for event in edit.added_events],
        "timeline": list(map(format_choice, write_up.timeline)),
        "lessons": list(write_up.lessons),
        "actions": [
            {"text": text, "owner": write_up.owners[text]} if text in write_up.owners else text
            for text in edit.actions
        ],
    }
    lines = []
    for key, value in document.items():
        if key in ("faults", *_LIST_KEYS) and value:
            items = (yaml.safe_dump([item], **_ONE_LINE).strip()[1:-1] for item in value)
            lines += [f"{key}:", *(f"  - {item}" for item in items)]
        elif key in _EVIDENCE_KEYS and value:
            items = (
                yaml.safe_dump({name: entry}, **_ONE_LINE).strip()[1:-1] for name, entry in value.items()
            )
            lines += [f"{key}:", *(f"  {item}" for item in items)]
        elif value or key == "faults":
            lines.append(yaml.safe_dump({key: value}, **_ONE_LINE).strip()[1:-1])
    return "\n".join([*lines, ""])


def _reads_as(text: str, time: datetime, near: datetime, zone: str) -> bool:
    try:
        return parse_clock_time(text, near, "time", zone).timestamp() == time.timestamp()
    except InputError:
        return False


_ONE_LINE: dict[str, Any] = {
    "default_flow_style": True,
    "sort_keys": False,
    "allow_unicode": True,
    "width": 1_000_000,
}


def merge_statement(edits: Sequence[EpisodeEdits], statement: EpisodeEdits) -> tuple[EpisodeEdits, ...]:
    """Return the edits with this statement. What its file cannot hold, such as cited lines, is kept."""
    saved = next((edit for edit in edits if edit.is_stated), EpisodeEdits())
    text = "; ".join(cause.text for cause in statement.confirmed)
    confirmed = [replace(cause, text=text) for cause in saved.confirmed[:1] if text or cause.name]
    merged = replace(
        statement,
        confirmed=tuple(confirmed) or statement.confirmed,
        rejected=saved.rejected,
        removed_events=saved.removed_events,
        removed_actions=saved.removed_actions,
        first_actions=saved.first_actions,
    )
    return (*(edit for edit in edits if not edit.is_stated), merged)
