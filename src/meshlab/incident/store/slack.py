"""Read the messages of a Slack export, and recognise its files that describe people and channels."""

import json
import re
from collections.abc import Iterator
from pathlib import PurePosixPath
from typing import Any, NamedTuple

from meshlab.base.parsing.coercion import as_string, dig

_PREAMBLE = r"\ufeff?(?:\s*+(?:```|//|#)[^\n]*+){0,5}\s*+"
"""A comment or a Markdown fence above the JSON."""
_LIST_START_PATTERN = re.compile(_PREAMBLE + r'(?:\{[^\[]{0,500}"messages"\s*:\s*(?=\[))?')
"""A day of an export is a list. The API wraps that list in an object, and JSON Lines has no brackets."""
_OBJECT_START_PATTERN = re.compile(r"[\s,\[\]]*+(?=\{)")
_TIMESTAMP_PATTERN = re.compile(r"\d{10}(?:\.\d+)?")
_MESSAGE_TYPE_PATTERN = re.compile(r'"type"\s*:\s*"message"')
_MEMBERSHIP_PATTERN = re.compile(r"(?:channel|group)_(?:join|leave)")
_MENTION_PATTERN = re.compile(r"<@(\w+)>")
_MAX_DEPTH = 10
_METADATA_FILES = frozenset(
    [
        "users",
        "org_users",
        "channels",
        "dms",
        "mpims",
        "integration_logs",
        "canvases",
        "file_conversations",
        "huddle_transcripts",
        "lists",
    ]
)
_MEMBER_LIST_PATTERN = re.compile(
    _PREAMBLE + r'(?:(?:\{[^\[]{0,200}\[|\[)?\s*\{(?=.{0,4000}?"id"\s*:\s*"[UWCGD][A-Z\d]{2,12}")'
    r'.{0,4000}?"(?:profile"\s*:\s*\{|members"\s*:\s*\[)'
    r'|"?username"?[,;]"?email"?[,;])',
    re.DOTALL,
)
"""A user with a profile or a channel with members, under any file name; or the CSV of a workspace's members."""


class SlackMessage(NamedTuple):
    """A message without its author's profile and its reactions. `line` is that of its ``ts``."""

    line: int
    timestamp: str
    author: str
    text: str

    def to_json(self) -> str:
        """Return one line that `list_messages` reads as this message."""
        message = {"type": "message", "ts": self.timestamp, "user": self.author, "text": self.text}
        return json.dumps(message, ensure_ascii=False)


def is_metadata(name: str, head: str) -> bool:
    """Return whether a file that starts with `head` lists the members, channels or other items of a workspace."""
    path = PurePosixPath(name)
    if path.suffix == ".json" and path.stem in _METADATA_FILES:
        return head.lstrip("\ufeff \t\r\n").startswith("[")
    return _MEMBER_LIST_PATTERN.match(head) is not None


def has_messages(head: str) -> bool:
    """Return whether a file that starts with `head` is a list of messages."""
    if not _MESSAGE_TYPE_PATTERN.search(head):
        return False
    items = [item for _, _, item in _iter_objects(head) if item is not None]
    return 2 * sum(map(_is_message, items)) > len(items)


def is_damaged(text: str) -> bool:
    """Return whether some messages cannot be read."""
    items = (item for _, _, item in _iter_objects(text))
    return any(item is None or (item.get("type") == "message" and not _is_message(item)) for item in items)


def list_blank_times(text: str) -> list[float]:
    """Return the Unix times of the messages that have neither a text nor an attachment with one."""
    items = (item for _, _, item in _iter_objects(text) if item and _is_message(item))
    return [float(item["ts"]) for item in items if not _read_content(item)]


def list_messages(text: str) -> list[SlackMessage]:
    """Return what people wrote. Notices of who joined or left are omitted, because they add up to a member list."""
    items = [(start, end, item) for start, end, item in _iter_objects(text) if item and _is_message(item)]
    profiles = ((as_string(item.get("user")), dig(item, "user_profile", "real_name")) for _, _, item in items)
    names = {user: as_string(name) for user, name in profiles if user and name}
    messages = []
    line, position = 1, 0
    for start, end, item in items:
        content = _read_content(item)
        if not content or _MEMBERSHIP_PATTERN.fullmatch(as_string(item.get("subtype"))):
            continue
        timestamp = str(item["ts"])
        offset = max(text.find(timestamp, start, end), start)
        line += text.count("\n", position, offset)
        position = offset
        user = as_string(item.get("user"))
        author = dig(item, "user_profile", "real_name") or names.get(user) or _get_bot_name(item) or user
        words = _MENTION_PATTERN.sub(lambda mention: f"@{names.get(mention[1], mention[1])}", content)
        messages.append(SlackMessage(line, timestamp, str(author or "unknown"), words))
    return messages


def _read_content(item: dict[str, Any]) -> str:
    """Return a message's text. An alert often has none, and then its attachments or blocks stand for it."""
    if item.get("text"):
        return str(item["text"])
    parts = _iter_texts([item.get(key) for key in ("attachments", "blocks", "files")], _MAX_DEPTH)
    return " ".join(dict.fromkeys(parts))


def _iter_texts(value: object, depth: int) -> Iterator[str]:
    """Yield the titles and texts inside attachments or blocks. ``fallback`` repeats them, with links."""
    if isinstance(value, dict):
        texts = [value[key] for key in ("pretext", "title", "text", "value") if as_string(value.get(key))]
        yield from (text for text in texts or [value.get("fallback")] if isinstance(text, str))
        value = [value.get(key) for key in ("text", "fields", "blocks", "elements")]
    if isinstance(value, list) and depth:
        for child in value:
            yield from _iter_texts(child, depth - 1)


def _get_bot_name(item: dict[str, Any]) -> str:
    return as_string(item.get("username") or dig(item, "bot_profile", "name"))


def _is_message(item: dict[str, Any]) -> bool:
    if item.get("type") != "message":
        return False
    return _TIMESTAMP_PATTERN.fullmatch(str(item.get("ts"))) is not None


def _iter_objects(text: str) -> Iterator[tuple[int, int, dict[str, Any] | None]]:
    """Yield the start, end and value of each object of a list. The value of a damaged object is None."""
    decoder = json.JSONDecoder(strict=False)
    opening = _LIST_START_PATTERN.match(text)
    assert opening is not None
    end = opening.end()
    while gap := _OBJECT_START_PATTERN.match(text, end):
        start = gap.end()
        try:
            item, end = decoder.raw_decode(text, start)
        except ValueError, RecursionError:
            # With one object per line, the others are still readable.
            item, end = None, text.find("\n{", start) + 1 or len(text)
        yield start, end, item
