"""Lines that no parser accepts. Their text is kept, with whatever time, level and failure can be recognized."""

import re

from meshlab.incident.parse.parsers.classifier import GENERIC_ERROR_CLASSIFIER, normalize_level
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.patterns import lazy_regex
from meshlab.incident.parse.timestamps import parse_iso_timestamp

MAX_TEXT_LENGTH = 8_000
"""Characters of a line that are stored. The copy of the file has the rest."""
PANIC_PATTERN = re.compile(r'(?:panic|fatal error): |Exception in thread "main" |Unhandled exception\. ')
"""The first line that the Go, Java or .NET runtime prints when it ends a program."""
EXCEPTION_PATTERN = re.compile(
    r"Caused by:|[\w$.]+(?:Exception|Error|\.(?:errors|exceptions)\.[A-Z]\w+)(?::|$)"
)
"""The line of a stack trace that names an exception."""
_RELAYED_ERROR_PATTERN = re.compile(r" (?:(?:Fatal|Parse) error: |Uncaught \w*(?:Exception|Error)\b)")
"""The error of a worker, which a process manager logs at a level of its own."""
_KILLED_PATTERN = re.compile(
    r"(?:\S+: (?:line )?\d+: +\d+ )?(?:Killed|Aborted|Segmentation fault)(?:$|  | \(core)"
)
"""What a shell prints when a signal ends its command."""
_TIMESTAMP_PREFIX_PATTERN = re.compile(r'(?:\[?|\{.{0,2000}?"@?(?:time|timestamp|ts)": ?")(?=2\d{3}-)')
_RUNTIME_PREFIX_PATTERN = re.compile(r"\d{4}-\S+ (?:std(?:out|err) [FP] )?")
_LOG_LEVEL_PATTERN = re.compile(
    r"\b(TRACE|DEBUG|INFO|NOTICE|WARN|ERR|FATAL|CRIT|PANIC)(?:ING|OR?|ICAL)?\b"
    r'|(?:\[|\] {2,}(?=\w+: )|"(?:level|severity)": ?"|\blevel=)'
    r"(trace|debug|info|notice|warn|err|fatal|crit|emerg|panic)"
    r"(?:rmation(?:al)?|ing|or?|ical|ency)?(?![\w-])"
)
_MESSAGE_FIELD_PATTERN = re.compile(r'\b(?:msg|message|err|error)(?:": ?|=)"((?:[^"\\]|\\.)+)"')
_ERROR_WORD_PATTERN = re.compile(
    r"(?<![\w/.-])(?<!no )(?<!\b0 )(?<!without )(?:error|fail(?:ed|ure)|fatal|panic(?:ked)?|cannot|can't"
    r"|could(?: not|n't)|unable to|denied|refused|timed out|no such|no space left|out of memory|unreachable"
    r"|corrupt(?:ed|ion)?|segfault|exception|x509|deadline exceeded|i/o timeout|too many open)"
    r'(?![\w/-]|"?[=:] ?(?:0\b|""|null|<nil>|false))'
)
REQUEST_PATTERN = lazy_regex(
    r"\b(GET|POST|PUT|PATCH|DELETE|HEAD)\b(?:[^/]{1,80}(?://[^/\s]*)?(/[a-zA-Z_-]*))?"
)
_STATUS_PATTERN = lazy_regex(
    r'(?:HTTP/[\d.]+\\?"? (?:- )?|(?:[sS]tatus|_code|Code)"?[=: ] ?"?|(?:/[+-]?\d+){4} '
    r"|\b[A-Z]{3,6} (?:https?:)?/\S* (?:-> |HTTP )?)([1-5]\d\d)(?![\w.]| ms)"
)
"""The status in the Common Log Format, in a field, after HAProxy's timers, or after the path."""
_COLUMN_NAME = r'"?[A-Za-z@_][\w@./%()-]*+(?: [A-Za-z(][\w./%()-]*+){0,3}"?'
_TABLE_HEADER_PATTERN = re.compile(
    r'"?(?i:@?time(?:stamp)?|date)"?[,;\t](?!.*\d\d:\d\d).+'  # An export, whose series can have any name.
    rf"|{_COLUMN_NAME}(?:[,;]{_COLUMN_NAME}){{2,}}"
    rf"|\|(?: *{_COLUMN_NAME} *\|){{2,}}"
    r"|(?!(?:ERROR|FATAL|WARN|PANIC|CRIT)\w*\s)[A-Z][A-Z ()/%-]*?(?:  |\t)[A-Z\t ()/%-]+"
)


def strip_timestamp(text: str) -> str:
    """Return a line without the timestamp that a container runtime or log collector put before it."""
    prefix = _RUNTIME_PREFIX_PATTERN.match(text)
    return text[prefix.end() :] if prefix else text


def guess_level(text: str) -> str:
    """Return the level that a line names, ``error`` if its words describe a failure, or an empty string.

    Examples
    --------
    >>> guess_level("exec /app: no such file or directory"), guess_level("12 passed, 0 failed")
    ('error', '')
    """
    message = strip_timestamp(text)
    if PANIC_PATTERN.match(message) or _KILLED_PATTERN.match(message):
        return "critical"
    if EXCEPTION_PATTERN.match(message) or _RELAYED_ERROR_PATTERN.search(message, 0, 120):
        return "error"
    if level_match := _LOG_LEVEL_PATTERN.search(text, 0, 120):
        return normalize_level(level_match[1] or level_match[2])
    return "error" if describes_failure(text) else ""


def extract_message(text: str) -> str:
    """Return the message and error fields of a structured line, or else what follows its timestamp and level.

    Examples
    --------
    >>> extract_message("10:00:00 [7] FATAL:  disk full"), extract_message('{"msg":"save","error":"disk full"}')
    ('disk full', 'save: disk full')
    """
    if fields := _MESSAGE_FIELD_PATTERN.findall(text):
        return ": ".join(fields)
    level = _LOG_LEVEL_PATTERN.search(text, 0, 120)
    return (text[level.end() :].lstrip(']:", ') if level else "") or strip_timestamp(text)


def describes_failure(text: str) -> bool:
    """Return whether a line has a word such as "failed" or "refused", whatever its level."""
    return bool(_ERROR_WORD_PATTERN.search(text.lower()))


def find_status(text: str) -> int:
    """Return the HTTP status in a line of an access log, or 0.

    Examples
    --------
    >>> find_status('"GET /cart HTTP/1.1" 502 157'), find_status("GET /cart took 502 ms")
    (502, 0)
    """
    status = _STATUS_PATTERN.search(text) if REQUEST_PATTERN.search(text) else None
    return int(status[1]) if status else 0


def is_table_header(text: str) -> bool:
    """Return whether a line only names columns, such as ``errors``, and so reports nothing.

    Examples
    --------
    >>> [is_table_header(line) for line in ("Time,Level,Error", "NAME   LAST ERROR", "error, retrying")]
    [True, True, False]
    """
    return bool(_TABLE_HEADER_PATTERN.fullmatch(text[:2_000].strip()))


def make_unparsed_record(text: str) -> LogRecord:
    """Return a record for a line of an unknown format."""
    if len(text) > MAX_TEXT_LENGTH:
        text = f"{text[: MAX_TEXT_LENGTH // 2]} … {text[-MAX_TEXT_LENGTH // 2 :]}"
    prefix_match = _TIMESTAMP_PREFIX_PATTERN.match(text)
    level = guess_level(text)
    timestamp = parse_iso_timestamp(text, prefix_match.end()) if prefix_match else None
    if level not in ("warning", "error", "critical"):
        return LogRecord(text, timestamp, level)
    return GENERIC_ERROR_CLASSIFIER.classify(text).to_record(text, timestamp, level)
