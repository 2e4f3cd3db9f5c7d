"""The types of design review rules and their findings.

A rule inspects a topology and yields findings. Each finding has a severity, a reason (``why``), evidence and a fix.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import asdict, dataclass, replace
from dataclasses import field as dataclass_field
from functools import partial
from typing import Any, Literal, Self

from meshlab.base.messages import sanitize
from meshlab.model.components import Component, Machine
from meshlab.model.components import is_specified as is_specified
from meshlab.model.topology import Topology
from meshlab.review.edits import Edit

Severity = Literal["error", "warning", "info"]
FieldReference = tuple[Component, str]
"""A component and the name of a field that a finding depends on."""
SEVERITY_ORDER: tuple[Severity, ...] = ("error", "warning", "info")
_MAX_JOINED_NAMES = 10


@dataclass(frozen=True)
class Finding:
    """A design review finding.

    ``error``: the design fails or loses data. ``warning``: a foreseeable event breaks it, or a value is unspecified.
    ``info``: a check passed, or the finding is advisory or based on assumed values.

    With ``lacks_input``, the finding concerns something that the spec does not describe, and that may be in order.
    ``accepted`` is the spec's reason for accepting a warning, whose severity is then ``info``.
    ``edit`` applies the ``fix`` to a topology, if it is mechanical; see `meshlab.review.fixes`.
    """

    rule: str
    severity: Severity
    components: tuple[str, ...]
    message: str
    why: str
    evidence: str
    fix: str
    lacks_input: bool = dataclass_field(default=False, kw_only=True)
    accepted: str = dataclass_field(default="", kw_only=True)
    edit: Edit | None = dataclass_field(default=None, kw_only=True, compare=False, repr=False)

    @property
    def is_passed(self) -> bool:
        """Whether it only reports a check that passed. The message of such a finding starts with ``checked:``."""
        return self.severity == "info" and not self.lacks_input and self.message.startswith("checked:")

    @property
    def rank(self) -> tuple[int, bool, bool, bool]:
        """The sort key: errors, warnings, accepted risks, unknown inputs, advice, and then passed checks."""
        return (
            SEVERITY_ORDER.index(self.severity),
            self.is_passed,
            not self.accepted,
            not self.lacks_input and self.severity == "info",
        )

    def downgrade_if_assumed(self, *grounds: FieldReference) -> Self:
        """Return the finding, downgraded to ``info`` with a note if any of these fields is assumed."""
        assumed_fields = dict.fromkeys(
            f"{field} of {component.name}"
            for component, field in grounds
            if not is_specified(component, field)
        )
        if not assumed_fields:
            return self
        message = f"{self.message}; based on assumed values: {join_names(list(assumed_fields))}"
        return replace(self, severity="info", message=message, lacks_input=True, edit=None)

    def as_json(self) -> dict[str, Any]:
        """Return the finding as ``meshlab review --json`` prints it."""
        document = asdict(self) | {"components": list(self.components)}
        del document["edit"]
        return document


report = partial(Finding, "")
"""Return a finding without a rule id. The rule that yields it adds its own."""
report_error = partial(Finding, "", "error")
report_warning = partial(Finding, "", "warning")
report_info = partial(Finding, "", "info")

RuleFunction = Callable[[Topology], Iterator[Finding]]


class ReviewRule:
    """A rule function with its permanent id and the URLs of the public documents behind it."""

    def __init__(self, rule_id: str, sources: Iterable[str], function: RuleFunction) -> None:
        self.id = rule_id
        self.sources = tuple(sources)
        self._function = function
        self.__name__ = function.__name__
        self.__doc__ = function.__doc__

    def __repr__(self) -> str:
        return f"<ReviewRule {self.id}>"

    def check(self, topology: Topology) -> Iterator[Finding]:
        """Yield the rule's findings for a design."""
        for finding in self._function(topology):
            lacks_id = isinstance(finding, Finding) and finding.rule == ""  # A plug-in can yield anything.
            yield replace(finding, rule=self.id) if lacks_id else finding

    __call__ = check


def review_rule(rule_id: str, *, sources: Iterable[str]) -> Callable[[RuleFunction], ReviewRule]:
    """Return a decorator that turns a function into a rule. It runs if it is in a topic module or an entry point."""
    return lambda function: ReviewRule(rule_id, sources, function)


def list_location_fields(topology: Topology, *machines: Machine) -> list[FieldReference]:
    """Return the fields that determine where machines are: their zone, their site, and the site's own definition."""
    fields: list[FieldReference] = []
    for machine in machines:
        fields += [(machine, "zone"), (machine, "site")]
        fields += [(site, "site") for site in topology.sites if site.name == machine.site]
    return fields


def join_names(given: tuple[str, ...] | list[str]) -> str:
    """Join names as ``a, b and c``. A long list ends with a count; `Finding.components` has every name."""
    if len(given) > _MAX_JOINED_NAMES:
        return sanitize.join_truncated(given, _MAX_JOINED_NAMES - 2)
    return sanitize.join_names(given)
