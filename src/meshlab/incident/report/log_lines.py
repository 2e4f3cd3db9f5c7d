"""Make an original log line readable as a quote."""

import json
import re

_COLOUR_PATTERN = re.compile(r"\x1b\[[0-9;]*[A-Za-z]")
_MESSAGE_KEYS = ("msg", "message", "@message", "MESSAGE", "log")
_ERROR_KEYS = ("error", "err")
_ROUTINE_KEYS = frozenset(
    ("ts", "time", "timestamp", "level", "lvl", "severity", "caller", "logger", "stacktrace", "stream", "v")
)
_MAX_PREFIX_LENGTH = 100
"""talosctl, kubectl and the container runtime put a node, pod or time before a line."""


def remove_colours(text: str) -> str:
    """Return a text without ANSI escape sequences."""
    return _COLOUR_PATTERN.sub("", text)


def format_log_line(text: str) -> str:
    """Return a JSON line as its message, error and other fields. Any other line only loses its colours.

    Examples
    --------
    >>> format_log_line('{"level":"warn","ts":1.5,"msg":"slow fdatasync","took":"18s"}')
    'slow fdatasync took=18s'
    """
    text = remove_colours(text)
    start = text.find("{", 0, _MAX_PREFIX_LENGTH)
    if start < 0 or re.search(r"[A-Za-z]{2}:? [A-Za-z]{2}", text[:start]):  # The JSON is part of a sentence.
        return text
    try:
        fields = json.loads(text[start:])
    except ValueError, RecursionError:
        return text
    message_key = next((key for key in _MESSAGE_KEYS if isinstance(fields.get(key), str)), None)
    if message_key is None:
        return text
    parts = [fields.pop(message_key).strip()]
    for key in sorted(fields, key=lambda key: key not in _ERROR_KEYS):
        if key.removeprefix("@") not in _ROUTINE_KEYS and not key.startswith("_"):
            parts.append(f"{key}={_format_value(fields[key])}")
    return remove_colours(" ".join(parts))


def _format_value(value: object) -> str:
    if not isinstance(value, str):
        return json.dumps(value, ensure_ascii=False, separators=(",", ":"))
    return f'"{value}"' if " " in value or not value else value
