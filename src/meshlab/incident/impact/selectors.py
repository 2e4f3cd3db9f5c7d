"""The series that a statement names as the record of what the users of a service saw."""

import re
from collections.abc import Mapping
from dataclasses import asdict, dataclass
from enum import StrEnum
from typing import Any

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


class SeriesKind(StrEnum):
    """How a series counts requests: per second, or since its process started."""

    RATE = "rate"
    COUNTER = "counter"


@dataclass(frozen=True)
class StatedSeries:
    """The selectors of one service's series. Without any, `kind` is that of the usual series."""

    total: tuple[str, ...] = ()
    failed: tuple[str, ...] = ()
    success: tuple[str, ...] = ()
    error_ratio: tuple[str, ...] = ()
    kind: SeriesKind | None = None

    @property
    def has_selectors(self) -> bool:
        return bool(self.failed or self.success or self.error_ratio)

    def to_entry(self) -> dict[str, str | list[str]]:
        """Return it as a statement has it."""
        entry: dict[str, str | list[str]] = {}
        for key, selectors in asdict(self).items():
            if isinstance(selectors, tuple) and selectors:
                entry[key.replace("_", "-")] = list(selectors) if selectors[1:] else selectors[0]
        return entry | ({"kind": self.kind.value} if self.kind else {})

    @classmethod
    def from_dict(cls, fields: Mapping[str, Any]) -> StatedSeries:
        """Return it from its fields as JSON. In a summary of 0.7.0, each is one selector."""
        entry = {key.replace("_", "-"): value for key, value in fields.items() if value}
        return parse_stated_series(entry, "")


def parse_stated_series(entry: object, service: str) -> StatedSeries:
    """Return an entry of a statement's ``requests``.

    Raises
    ------
    InputError
        Its keys, its kind or a selector are invalid.
    """
    argument = f"requests.{service[:60]}"
    if not isinstance(entry, Mapping) or not (set(entry) == {"kind"} or set(entry) - {"kind"} in _FORMS):
        raise InputError.single(argument, "does not say which requests failed", _FORMS_HINT)
    if "kind" in entry and entry["kind"] not in list(SeriesKind):
        raise InputError.single(f"{argument}.kind", "must be rate (per second) or counter (cumulative)")
    selectors = {
        key.replace("-", "_"): _parse_selectors(value, f"{argument}.{key}")
        for key, value in entry.items()
        if key != "kind"
    }
    return StatedSeries(**selectors, kind=SeriesKind(entry["kind"]) if "kind" in entry else None)


def _parse_selectors(value: object, argument: str) -> tuple[str, ...]:
    """Return one selector or a list of them. YAML reads a column such as ``502`` as a number."""
    items = value if isinstance(value, list | tuple) else [value]
    if not items or any(type(item) not in (str, int) for item in items):
        raise InputError.single(
            argument, "must be the name of a series, or a list of them", "put it in quotes"
        )
    for item in items:
        parse_selector(str(item), argument)
    return tuple(str(item).strip() for item in items)
