"""Parse error messages that have no timestamp or program name, such as command output or pasted text."""

import re

from meshlab.incident.parse.parsers.classifier import GENERIC_ERROR_CLASSIFIER
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.parsers.kubernetes.messages import MESSAGE_CLASSIFIER

_ERROR_START_PATTERN = re.compile(
    r"(?:(?P<last>panic|fatal error|[Ff]atal|FATAL|CRIT(?:ICAL)?)|(?P<warns>WARN(?:ING)?)|ERRO?R?|[Ee]rror)"
    r"(?::|(?: [^\s:]+){1,8}:) \S"
    r"|(?:Problem|Message|Reason|Cause): (?=\S+ \S+ )|(?:Mount|Attach)Volume\."
    r"|[a-z][a-z-]{1,20}: (?:failed|error|cannot|could not|unable) \S"
    r"|[Ff]ailed to (?:[^\s:=]+ ){1,8}(?:err(?:or)?=|[^\s:=]+: )\S",
)
"""The start of such a line: an error keyword and an optional subject, up to a colon.

The group ``last`` marks a fatal error, and ``warns`` a warning.
"""


def parse_bare_error(text: str) -> LogRecord | None:
    """Parse a line that no other parser accepts, or return None if it does not look like an error.

    It is classified with the Kubernetes and Go message tables.
    """
    match = _ERROR_START_PATTERN.match(text)
    if match is None:
        return None
    classification = MESSAGE_CLASSIFIER.classify(text)
    classification = classification if classification.kind else GENERIC_ERROR_CLASSIFIER.classify(text)
    if match["last"]:
        return classification._replace(kind=classification.kind or "crash").to_record(text, None, "critical")
    return classification.to_record(text, None, "warning" if match["warns"] else "error")
