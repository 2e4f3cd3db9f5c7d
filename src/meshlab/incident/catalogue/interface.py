"""The entries of the fault catalogue; docs/faults.md describes their YAML form."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field

CAUSE_PRIOR = 0.9
INTERMEDIATE_PRIOR = 0.5
SYMPTOM_PRIOR = 0.1
PRIORS = {"cause": CAUSE_PRIOR, "intermediate": INTERMEDIATE_PRIOR, "symptom": SYMPTOM_PRIOR}
"""The estimated probability, by role, that a fault is the root cause. It orders faults with equal evidence."""
SEVERITIES = ("critical", "major", "minor")
LEVELS = ("debug", "info", "notice", "warning", "error", "critical")
CONFIRMING_STATES = (
    *("subject-failing", "etcd-member-down", "vault-server-down"),
    *("dead-voter", "any-node-down", "operator"),
)
"""The states that can confirm destructive advice. `advise.confirmation` has their tests."""
BURST_GAP_S = 600.0
"""Silence that ends a burst: twice the longest back-off of the kubelet."""
VARIABLE_PATTERN = re.compile(r"(?<![{%$])\{([a-z_][a-z_0-9]*)\}")
"""A variable in a template. JSONPath, Go templates and shell variables are left alone."""


def fill_template(template: str, values: Mapping[str, str]) -> str:
    """Substitute the variables of a template. Values are never expanded again."""
    return VARIABLE_PATTERN.sub(lambda match: values.get(match[1], match[0]), template)


@dataclass(frozen=True)
class Signature:
    """Conditions on one log record, all of which must hold. The patterns are RE2 and ignore case."""

    program: tuple[str, ...] = ()
    not_program: tuple[str, ...] = ()
    operation: str = ""
    error: str = ""
    """`operation` and `error` are patterns that must both match, and `unless` is one that must not."""
    unless: str = ""
    event: tuple[str, ...] = ()
    """The accepted record kinds, as assigned by a parser. Empty means any."""
    level: str = ""
    """The minimum log level."""
    component: str = ""
    """A fixed component to report instead of the line's node or pod."""
    fallback: bool = False
    """Apply only if no other signature matches."""
    min_count: int = 1
    min_seconds: float = 0.0
    max_gap: float = BURST_GAP_S
    """Seconds of silence after which `min_count` and `min_seconds` start counting again."""
    matches: tuple[str, ...] = ()
    ignores: tuple[str, ...] = ()
    """`matches` and `ignores` are example lines that the signature must accept and reject."""


@dataclass(frozen=True)
class FaultAdvice:
    """The recommended action, its reason and the actions to avoid.

    `destructive` is a step that can lose data. It is given only if the state at capture passes the test that
    `confirmed_by` names, one of `CONFIRMING_STATES`. `prevent` keeps a chain replica from failing like this again.
    """

    do: str
    why: str = ""
    never: str = ""
    commands: tuple[str, ...] = ()
    destructive: str = ""
    destructive_commands: tuple[str, ...] = ()
    confirmed_by: str = "subject-failing"
    prevent: str = ""


@dataclass(frozen=True)
class InjectedLog:
    """Log lines that the emulator writes for a fault it cannot cause; data/faults/README.md explains the fields."""

    by: str
    """The writer: ``kernel``, ``kubelet``, ``etcd``, ``events`` or a container."""
    source: str
    """Where the real program has this text."""
    lines: str
    times: int = 1
    every: float = 0.0
    """Seconds between repeats. Each repeat writes `times` copies."""
    about: str = ""
    """The kind of object that a Kubernetes event refers to."""
    by_peer: bool = False
    """Logged by Vault on another machine."""
    anywhere: bool = False
    """Logged wherever the program runs."""


@dataclass(frozen=True)
class Injection:
    """Arguments of ``meshlab emulate`` that cause a fault (`effect`) or only report it (`symptoms`)."""

    effect: str = ""
    symptoms: str = ""
    limitation: str = ""
    log: InjectedLog | None = None


@dataclass(frozen=True)
class FaultDefinition:
    """One diagnosis: its signatures, effects, advice and reproduction."""

    id: str
    title: str
    kind: str = ""
    """The kind of its findings. Rule files default to the id."""
    role: str = "cause"
    severity: str = "major"
    subject: str = "node"
    state: str = "degraded"
    """The state of the affected component, whose type is `subject`."""
    persistent: bool = False
    """The fault lasts after its logging stops."""
    during_boot: bool = False
    """Its log lines are normal during a boot."""
    leads_to: tuple[str, ...] = ()
    check: tuple[str, ...] = ()
    """Templates of read-only commands. The first whose variables are known is shown."""
    advice: FaultAdvice = FaultAdvice("read the quoted line and the lines before it")
    signatures: tuple[Signature, ...] = field(default=(), compare=False, repr=False)
    recovery: tuple[Signature, ...] = field(default=(), compare=False, repr=False)
    confirmation: tuple[Signature, ...] = field(default=(), compare=False, repr=False)
    scenario: tuple[str, ...] = ()
    """Simulator faults that reproduce it. `pod_scenario` replaces them for a finding about a pod."""
    pod_scenario: tuple[str, ...] = ()
    injection: Injection = Injection()
    source: str = ""
    """Where the vendor emits the message."""
    group: str = ""
    """The built-in file that defines it, such as ``etcd``; empty for a user's rule."""

    @property
    def prior(self) -> float:
        """How often this fault, once detected, is the root cause."""
        return PRIORS[self.role]

    def describe(self, component: str, program: str = "") -> str:
        """Return the title for a component, or for a pair written as ``a--b``.

        A known program is named with the component, unless the component is named after it, as ``vault-0`` is.
        """
        title = self.title
        if program and program in component:
            title = title.replace("{program} on {component}", "{component}")
        elif program and "{program}" not in title:
            title = title.replace("{component}", "{program} on {component}")
        return fill_template(
            title, {"component": " and ".join(component.split("--")), "program": program or "a process"}
        )
