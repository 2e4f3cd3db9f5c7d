"""A capacity plan as data: sections of sentences, tables and figures in which every number has its basis.

A `Basis` names the method and the sources behind a number, and a `Number` is a formatted value with its basis.
A `Line`, such as a sentence or a table cell, is a tuple of strings and numbers.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from enum import Enum

from meshlab.base.reporting.blocks import (
    Basis,
    Figure,
    ItemList,
    Line,
    Number,
    Section,
    Sentence,
    Table,
    Text,
    get_fragments,
    to_plain_text,
)
from meshlab.capacity.purchasing.bill_steps import BillStep
from meshlab.model.tables.loading import SourceDocument
from meshlab.review import Finding

_NUMBER_PATTERN = re.compile(
    r"(?P<name>`[^`]*`|[Nn]\+1|\d+(?:\.\d+){3}(?:/\d+)?(?::\d+)?|=\s?[\w.,]+)"
    r"|\d{4}-\d\d-\d\d|(?<![\w.\-/])\d(?:[\d,.]*\d)?(?:[a-zA-Z]+|\s?%)?"
)
"""A number in running text, with an attached unit. The group ``name`` matches digits that are not quantities: those in
code, addresses (10.0.0.0/8) and settings (masters=5). Digits inside a name, such as worker-3 or p95, do not match."""
_QUALITY_BY_TAG = {
    "M": "measured",
    "S": "documented",
    "T": "user-specified",
    "D": "derived",
    "R": "unverified",
    "E": "estimate",
}
"""The tags of a source, from the most to the least reliable."""


@dataclass(frozen=True)
class Source:
    """One input of the plan: its location (a data table row or spec field), value and provenance.

    ``text`` is the provenance as stored; ``resolved_text`` is the same with source codes resolved to documents.
    """

    place: str
    value: str
    text: str
    resolved_text: tuple[str | SourceDocument, ...] = ()

    @property
    def tag(self) -> str:
        """The quality of the value, such as ``measured`` or ``estimate``; empty if it is not rated."""
        tags = re.findall(r"\[([SDREMT])[\] ]", self.text)
        return _QUALITY_BY_TAG[max(tags, key=list(_QUALITY_BY_TAG).index)] if tags else ""


@dataclass(frozen=True)
class Method:
    """How a kind of number is calculated: a title, and one paragraph that includes the assumptions."""

    title: str
    text: str


def numbered(text: str, basis: Basis) -> Line:
    """Split `text` into strings and numbers, so that each number links to the method and sources in `basis`."""
    parts: list[str | Number] = []
    position = 0
    for match in _NUMBER_PATTERN.finditer(text):
        if match["name"]:
            continue
        if match.start() > position:
            parts.append(text[position : match.start()])
        parts.append(Number(match.group(), basis))
        position = match.end()
    return (*parts, text[position:]) if position < len(text) else tuple(parts)


@dataclass(frozen=True)
class Risk:
    """A problem, its consequence, and the action that removes it.

    `failed_requests` is the expected number in a year, if it is known. An urgent risk is no matter of chance: it
    is an error of the design, or it comes on a date unless someone acts.
    """

    consequence: Consequence
    problem: Line
    action: Line
    failed_requests: float | None = None
    is_urgent: bool = False

    @classmethod
    def cite(
        cls, consequence: Consequence, problem: str, action: str, basis: Basis, *, is_urgent: bool = False
    ) -> Risk:
        """Return a risk whose numbers link to `basis`. Whatever does not work today is urgent."""
        is_urgent = is_urgent or consequence is Consequence.BROKEN
        return cls(consequence, numbered(problem, basis), numbered(action, basis), is_urgent=is_urgent)

    @property
    def line(self) -> Line:
        """The consequence, followed by the problem."""
        return (f"{self.consequence.value}: ", *self.problem)

    def to_dict(self) -> dict[str, str | float | None]:
        """Return JSON data."""
        return {
            "consequence": self.consequence.name.lower().replace("_", "-"),
            "problem": to_plain_text(self.problem),
            "action": to_plain_text(self.action),
            "failed_requests_per_year": self.failed_requests,
        }


@dataclass(frozen=True)
class Verdict:
    """One key result. `question` is its stable key, and `mark` the verdict, such as ``● yes``.

    Pages label the result with `topic`. If that is empty, they leave it out of the key results.
    """

    question: str
    topic: str
    mark: Line
    answer: Line


@dataclass(frozen=True)
class Summary:
    """The opening of a plan: the answer (`headline`), its qualifications, the main risks and the key results."""

    headline: tuple[Line, ...] = ()
    """What invalidates the plan, if anything does, and then one sentence and one next step."""
    context: tuple[Line, ...] = ()
    """What is always shown with the headline: the limits that the headline does not name, and last the bill."""
    details: tuple[Line, ...] = ()
    risks: tuple[Risk, ...] = ()
    risks_heading: str = "Main risks"
    verdicts: tuple[Verdict, ...] = ()
    chains: Table | None = None
    """One row for each blockchain workload."""
    bill_steps: tuple[BillStep, ...] = ()
    orders: Table | None = None
    """The `bill_steps` as text."""
    money: tuple[Line, ...] = ()
    """The total, the budget, and what qualifies the orders."""
    bill_parts: Mapping[str, int] = field(default_factory=dict, hash=False)
    bill: Table | None = None
    """The `bill_parts` as text."""
    promises: Table | None = None
    """One row for each group of users and chain."""

    def list_rows(self) -> list[list[str]]:
        """Return the question, verdict and answer of each key result."""
        return [
            [item.question, to_plain_text(item.mark), to_plain_text(item.answer)] for item in self.verdicts
        ]


@dataclass(frozen=True)
class Report:
    """A capacity plan as data. Render it with `html` or `markdown`."""

    title: str
    subtitle: Line
    sections: tuple[Section, ...]
    methods: Mapping[str, Method]
    sources: Mapping[str, Source]
    signed: str = ""
    summary: Summary = Summary()

    def lines(self) -> Iterator[Text]:
        """Yield every paragraph, list item, caption and table cell in order."""
        yield self.subtitle
        for section in self.sections:
            for block in section.blocks:
                if isinstance(block, Sentence):
                    yield block.line
                elif isinstance(block, ItemList):
                    yield from block.items
                elif isinstance(block, Table | Figure):
                    yield block.caption
                if isinstance(block, Table):
                    for row in block.rows:
                        yield from row

    def bases(self) -> tuple[Basis, ...]:
        """Return the distinct provenances of all numbers, in order of appearance."""
        parts = (piece for line in self.lines() for piece in get_fragments(line))
        return tuple(dict.fromkeys(piece.basis for piece in parts if isinstance(piece, Number)))


class Consequence(Enum):
    """The kinds of consequence, worst first. The values are shown to the user."""

    BROKEN = "Does not work today"
    FAILED_REQUESTS = "Failed requests"
    CLUSTER_OUTAGE = "Control-plane outage"
    DATA_LOSS = "Outage or data loss"
    EXPOSURE = "Open to the internet"
    WORKLOAD_OUTAGE = "Workload outage"
    EXHAUSTION = "Runs out"
    BLOCKED_MAINTENANCE = "Blocked maintenance"
    SITE_OUTAGE = "Outage if a site or link fails"
    OTHER = "Other risk"

    @property
    def rank(self) -> int:
        return list(Consequence).index(self)


RULES_BY_CONSEQUENCE = {
    Consequence.BROKEN: ("disk-too-slow", "network-too-slow", "node-not-ready"),
    Consequence.CLUSTER_OUTAGE: (
        "asg-around-etcd",
        "discovery-down-reboot",
        "endpoint-is-one-machine",
        "etcd-over-slow-link",
        "omni-kms-reboot",
        "quorum-in-one-zone",
        "quorum-on-one-host",
        "single-voter",
    ),
    Consequence.DATA_LOSS: ("single-replica-local-disk",),
    Consequence.EXPOSURE: (
        "api-public",
        "chain-api-public",
        "etcd-ports-public",
        "node-ports-public",
        "talos-api-public",
    ),
    Consequence.WORKLOAD_OUTAGE: (
        "budget-allows-outage",
        "chain-pods-unprotected",
        "pods-pending-after-loss",
        "replicas-share-failure-domain",
        "shamir-seal-needs-people",
        "single-uplink",
        "tolerates-lost-node",
        "uplink-too-slow",
    ),
    Consequence.EXHAUSTION: ("disk-too-small", "etcd-quota", "host-overcommitted"),
    Consequence.BLOCKED_MAINTENANCE: ("budget-blocks-drain",),
    Consequence.SITE_OUTAGE: ("quorum-in-one-site",),
}


def get_consequence(finding: Finding) -> Consequence:
    """Return a finding's consequence. An error of an unlisted rule means that something does not work."""
    default = Consequence.BROKEN if finding.severity == "error" else Consequence.OTHER
    return next((kind for kind, rules in RULES_BY_CONSEQUENCE.items() if finding.rule in rules), default)
