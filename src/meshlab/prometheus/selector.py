"""PromQL label matchers: parse them, add them to queries, and apply them to saved series."""

import json
import re
from collections.abc import Mapping
from typing import NamedTuple

from meshlab.base.errors import InputError

_MATCHER_PATTERN = re.compile(
    r"""\s* (?P<label>[A-Za-z_]\w*) \s* (?P<operator>=~|!~|!=|=) \s*
    (?P<value>"(?:[^"\\]|\\.)*" | '[^']*' | [^\s,"'={}~]*) \s* (?:,|$)""",
    re.VERBOSE | re.ASCII,
)
_BRACES_PATTERN = re.compile(r"\{([^{}]*)\}")


class LabelMatcher(NamedTuple):
    """One condition on a label, such as ``cluster="prod"``."""

    label: str
    operator: str
    value: str

    def __str__(self) -> str:
        return f"{self.label}{self.operator}{json.dumps(self.value, ensure_ascii=False)}"

    def matches(self, value: str) -> bool:
        """Return whether a label value meets the condition. A missing label has the empty value."""
        matched = bool(re.fullmatch(self.value, value)) if "~" in self.operator else value == self.value
        return matched != self.operator.startswith("!")


Selector = tuple[LabelMatcher, ...]


def parse_selector(selector: str | Mapping[str, str] | None) -> Selector:
    """Parse label matchers. Braces and quotes are optional, because shells remove quotes.

    Examples
    --------
    >>> selector_text(parse_selector("{cluster=prod, region=~'eu-.*'}"))
    'cluster="prod",region=~"eu-.*"'
    """
    if isinstance(selector, Mapping):
        selector = ",".join(str(LabelMatcher(label, "=", str(value))) for label, value in selector.items())
    text = str(selector or "").strip()
    if text.startswith("{") and text.endswith("}"):
        text = text[1:-1].strip()
    matchers = []
    while text:
        try:
            matcher, text = _parse_first_matcher(text)
        except ValueError, re.error:
            hint = 'use PromQL label matchers, such as cluster="prod"'
            raise InputError.single("selector", f"invalid label matcher {text[:80]!r}", hint) from None
        matchers.append(matcher)
    return tuple(matchers)


def _parse_first_matcher(text: str) -> tuple[LabelMatcher, str]:
    match = _MATCHER_PATTERN.match(text)
    if match is None:
        raise ValueError(text)
    literal = match["value"]
    value = json.loads(literal) if literal.startswith('"') else literal.strip("'")
    if "~" in match["operator"]:
        re.compile(value)
    return LabelMatcher(match["label"], match["operator"], value), text[match.end() :]


def selector_text(selector: Selector) -> str:
    """Return the matchers as PromQL, without braces."""
    return ",".join(map(str, selector))


def restrict(query: str, selector: Selector) -> str:
    """Add the matchers to each pair of braces. Every metric in `query` must have braces, even empty ones.

    Examples
    --------
    >>> restrict('a{} / b{job="x"}', parse_selector("cluster=prod"))
    'a{cluster="prod"} / b{job="x",cluster="prod"}'
    """

    def add_matchers(braces: re.Match[str]) -> str:
        matchers = ",".join(filter(None, (braces[1], selector_text(selector))))
        return f"{{{matchers}}}" if matchers else ""

    return _BRACES_PATTERN.sub(add_matchers, query)
