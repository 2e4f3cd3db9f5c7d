"""Errors that stand alone: without a time and without who says it, as a command prints them or people copy them."""

from __future__ import annotations

import re

from meshlab.incident.parse.parsers.classifier import FAILURES
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.parsers.kubernetes.messages import MESSAGES

_ERROR = re.compile(
    r"(?:(?P<last>panic|fatal error|[Ff]atal|FATAL|CRIT(?:ICAL)?)|(?P<warns>WARN(?:ING)?)|ERRO?R?|[Ee]rror)"
    r"(?::|(?: [^\s:]+){1,8}:) \S"
    r"|(?:Problem|Message|Reason|Cause): (?=\S+ \S+ )|(?:Mount|Attach)Volume\."
    r"|[a-z][a-z-]{1,20}: (?:failed|error|cannot|could not|unable) \S"
    r"|[Ff]ailed to (?:[^\s:=]+ ){1,8}(?:err(?:or)?=|[^\s:=]+: )\S",
)
"""How such a line begins: with the word, and what it is about up to a colon."""


def error(text: str) -> LogRecord | None:
    """Gives what a line says that no reader knows and that begins as an error does; None where it does not.

    What it means is told by the words of Kubernetes and of Go's libraries.
    """
    match = _ERROR.match(text)
    if match is None:
        return None
    meaning = MESSAGES.of(text)
    meaning = meaning if meaning.kind else FAILURES.of(text)
    level = "critical" if match["last"] else "warning" if match["warns"] else "error"
    kind = meaning.kind or ("crash" if match["last"] else "")
    return LogRecord(text, None, meaning.severity or level, "", "", kind, meaning.fields)
