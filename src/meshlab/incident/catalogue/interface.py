"""The entries of the fault catalogue; docs/faults.md describes their YAML form."""

from __future__ import annotations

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
    unless: str = ""
    event: tuple[str, ...] = ()
    level: str = ""
    component: str = ""
    fallback: bool = False
    min_count: int = 1
    min_seconds: float = 0.0
    max_gap: float = BURST_GAP_S
    matches: tuple[str, ...] = ()
    ignores: tuple[str, ...] = ()


@dataclass(frozen=True)
class FaultAdvice:
    """The recommended action, its reason and the actions to avoid. `destructive` erases data or retires hardware."""

    do: str
    why: str = ""
    never: str = ""
    commands: tuple[str, ...] = ()
    destructive: str = ""
    destructive_commands: tuple[str, ...] = ()


@dataclass(frozen=True)
class InjectedLog:
    """Log lines that the emulator writes for a fault it cannot cause; data/faults/README.md explains the fields."""

    by: str
    source: str
    lines: str
    times: int = 1
    every: float = 0.0
    about: str = ""
    by_peer: bool = False
    anywhere: bool = False


@dataclass(frozen=True)
class Injection:
    """Arguments of ``meshlab emulate`` that cause a fault (`effect`) or only report it (`symptoms`)."""

    effect: str = ""
    symptoms: str = ""
    limitation: str = ""
    log: InjectedLog | None = None


@dataclass(frozen=True)
class FaultDefinition:
    """One diagnosis: how it is detected, what follows from it, what to do, and how it is reproduced."""

    id: str
    title: str
    kind: str = ""
    role: str = "cause"
    severity: str = "major"
    subject: str = "node"
    state: str = "degraded"
    persistent: bool = False
    during_boot: bool = False
    leads_to: tuple[str, ...] = ()
    explained_by: tuple[str, ...] = ()
    check: tuple[str, ...] = ()
    advice: FaultAdvice = FaultAdvice("read the quoted line and the lines before it")
    signatures: tuple[Signature, ...] = field(default=(), compare=False, repr=False)
    recovery: tuple[Signature, ...] = field(default=(), compare=False, repr=False)
    confirmation: tuple[Signature, ...] = field(default=(), compare=False, repr=False)
    scenario: tuple[str, ...] = ()
    pod_scenario: tuple[str, ...] = ()
    names_scenario: bool = False
    injection: Injection = Injection()
    source: str = ""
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
