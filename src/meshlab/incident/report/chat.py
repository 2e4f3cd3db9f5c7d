"""Show a chat message as plain text. Slack's markup is described at https://api.slack.com/reference/surfaces/formatting."""

import re

from meshlab.base.masking.text import mask_text

_USER_ID = r"[UWB](?:0[A-Z\d]{1,11}|(?=[A-Z]*\d)[A-Z\d]{8,11})"
_NOTICE_PATTERN = re.compile(
    r"(?i)\b(?:has (?:joined|left)(?: the (?:channel|group|room|huddle)| #[\w-]+)"
    r"|(?:joined|left) (?:the (?:channel|room)|#[\w-]+)|was added to (?:the channel|#[\w-]+)(?: by .{1,60})?)\.?$"
)
_EMOJI = r":(?:[a-z][a-z\d_+-]*|[+-]1|100):"
_REWRITES = tuple(
    (re.compile(pattern), replacement)
    for pattern, replacement in (
        (r"<(?:https?://|mailto:)[^<>|\s]+\|([^<>]+)>", r"\1"),
        (r"<(https?://[^<>|\s]+)>", r"\1"),
        (r"<([@#])\w+\|([^<>]+)>", r"\1\2"),
        (r"<#\w+\|?>", "another channel"),
        (r"<!(here|channel|everyone)(?:\|[^<>]*)?>", r"@\1"),
        (r"<!(?:subteam|date)\^[^<>|]+\|([^<>]+)>", r"\1"),
        (r"<!subteam\^\w+>", "@a team"),
        (rf"<@\w+>|(?<!\w)@{_USER_ID}\b", "@someone"),
        (rf"^(?:{_USER_ID}|unknown): ", ""),
        # The boundaries spare times, IPv6 addresses and the names of recording rules.
        (rf"(?<![\w:])(?:{_EMOJI})+(?![\w:])", ""),
        (r"```|`(?=\S)|(?<=\S)`", ""),
        (r"(?<!\S)\*(\w[^*]*?)(?<=\S)\*(?![\w*])", r"\1"),
        (r"&lt;", "<"),
        (r"&gt;", ">"),
        (r"&amp;", "&"),
    )
)
_ONLY_AUTHOR_PATTERN = re.compile(r"[^:]{0,40}:")


def to_plain_message(text: str) -> str:
    """Return a note without markup, emoji codes and user ids; empty if it says nothing else, or only who joined.

    Examples
    --------
    >>> to_plain_message("U024BE7LH: rolled back 2 -&gt; 1 :tada: see <https://example.org/runs/7|the run>")
    'rolled back 2 -> 1 see the run'
    """
    plain = text
    for pattern, replacement in _REWRITES:
        plain = pattern.sub(replacement, plain)
    plain = " ".join(plain.split())
    if _NOTICE_PATTERN.search(plain):
        return ""
    if plain == text:
        return text
    # Markup can hide the form by which a secret is recognised.
    return "" if _ONLY_AUTHOR_PATTERN.fullmatch(plain) else mask_text(plain)
