"""The series that a statement names as the record of what the users of a service saw."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import asdict, dataclass

from meshlab.model import InputError
from meshlab.prometheus.selector import LabelMatcher

MAX_SELECTOR_LENGTH = 500
_FORMS = ({"total", "failed"}, {"success"}, {"success", "total"}, {"error-ratio"}, {"error-ratio", "total"})
_FORMS_HINT = (
    "name total with failed, or a share from 0 to 1 as success or error-ratio; "
    "for example {total: rpc_requests_total, failed: rpc_errors_total}"
)
_MATCHER = r"""\s*(\w+)\s*(=~|!~|!=|=)\s*(?:"([^"]*)"|'([^']*)')\s*"""
_SELECTOR_PATTERN = re.compile(rf"([^{{}}]*)(?:\{{((?:{_MATCHER},)*(?:{_MATCHER}|\s*))\}})?")


@dataclass(frozen=True)
class Selector:
    """The name of a metric or the legend of a column, and PromQL's label matchers."""

    name: str
    matchers: tuple[LabelMatcher, ...] = ()

    def matches(self, name: str, labels: Mapping[str, str]) -> bool:
        """Return whether it selects a series. The case of names is ignored, because tables do not keep it."""
        if self.name and self.name.lower() != name.lower():
            return False
        return all(matcher.matches(labels.get(matcher.label.lower(), "")) for matcher in self.matchers)


def parse_selector(text: str, argument: str = "requests") -> Selector:
    """Parse ``name`` or ``name{code=~"5..", job="proxy"}``.

    Raises
    ------
    InputError
        It is neither.
    """
    match = _SELECTOR_PATTERN.fullmatch(text.strip()) if len(text) <= MAX_SELECTOR_LENGTH else None
    found = re.findall(_MATCHER, match[2] or "") if match else []
    if not match or not (match[1] or found):
        hint = """write a name, or a selector in quotes, such as 'http_requests_total{code=~"5.."}'"""
        raise InputError.single(argument, f"{text[:60]!r} is not the name of a series", hint)
    matchers = tuple(
        LabelMatcher(label, operator, double or single) for label, operator, double, single in found
    )
    for label, operator, value in matchers:
        try:
            re.compile(value if "~" in operator else "")
        except re.error as error:
            raise InputError.single(argument, f"the pattern of {label} is invalid: {error.msg}") from None
    return Selector(match[1].strip(), matchers)


@dataclass(frozen=True)
class StatedSeries:
    """The selectors of one service's series. `total` and `failed` are rates per second or cumulative counters."""

    total: str = ""
    failed: str = ""
    success: str = ""
    error_ratio: str = ""

    def to_entry(self) -> dict[str, str]:
        """Return it as a statement has it."""
        return {key.replace("_", "-"): selector for key, selector in asdict(self).items() if selector}


def parse_stated_series(entry: object, service: str) -> StatedSeries:
    """Return an entry of a statement's ``requests``.

    Raises
    ------
    InputError
        Its keys or a selector are invalid.
    """
    argument = f"requests.{service[:60]}"
    if not isinstance(entry, Mapping) or set(entry) not in _FORMS:
        raise InputError.single(argument, "does not say which requests failed", _FORMS_HINT)
    for key, selector in entry.items():
        if not isinstance(selector, str):
            raise InputError.single(f"{argument}.{key}", "must be the name of a series", "put it in quotes")
        parse_selector(selector, f"{argument}.{key}")
    return StatedSeries(**{key.replace("-", "_"): selector.strip() for key, selector in entry.items()})
