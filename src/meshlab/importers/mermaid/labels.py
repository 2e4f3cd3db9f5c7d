"""A label as a person reads it in the drawing: without quotes, mark-up and icons, entities as their characters."""

from __future__ import annotations

import html
import re

_ICON = re.compile(r"\bfa[bklrs]?:fa-[\w-]+")
_BREAK = re.compile(r"(?i:</?br\b[^<>]*>)|\\n")
_TAG = re.compile(r"</?[A-Za-z][^<>]*>")
_ENTITY = re.compile(r"#(\w+);")
_EMPHASIS = re.compile(
    r"(?P<stars>\*{1,3})(?=[^\s*])(?P<strong>[^*]*+)(?<=\S)(?P=stars)"
    r"|(?<!\w)(?P<lines>_{1,3})(?=[^\s_])(?P<slanted>[^_]*+)(?<=\S)(?P=lines)(?!\w)"
)


def seen(text: str, markdown: bool = False) -> str:
    """Gives the text that is drawn for a label; `markdown` says that it is some, as one in backquotes is anyway."""
    text = text.strip()
    if len(text) > 1 and text[0] == text[-1] == '"':
        text = text[1:-1]
    if len(text) > 1 and text[0] == text[-1] == "`":
        text = text[1:-1]
        markdown = True
    text = _TAG.sub("", _BREAK.sub("\n", _ICON.sub("", text)))
    if markdown:
        text = _EMPHASIS.sub(lambda words: words["strong"] or words["slanted"], text)
    text = html.unescape(_ENTITY.sub(_character, text))
    return "\n".join(" ".join(line.split()) for line in text.strip().split("\n"))


def _character(entity: re.Match[str]) -> str:
    """Mermaid writes `#quot;` and `#35;` for what HTML writes as `&quot;` and `&#35;`."""
    return f"&#{entity[1]};" if entity[1].isdecimal() else f"&{entity[1]};"
