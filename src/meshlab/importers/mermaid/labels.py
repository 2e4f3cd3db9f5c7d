"""Convert a Mermaid label to plain text: strip quotes, markup and icons, and decode entities."""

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


def render_label(text: str, markdown: bool = False) -> str:
    """Return a label's displayed text. It is treated as Markdown if `markdown` is set or it is in backticks."""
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
    """Convert a Mermaid entity (`#quot;`, `#35;`) to HTML (`&quot;`, `&#35;`)."""
    return f"&#{entity[1]};" if entity[1].isdecimal() else f"&{entity[1]};"
