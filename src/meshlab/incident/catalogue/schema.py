"""Read and validate rule files. Every problem is reported with its file and line."""

import math
import re
import shlex
from collections.abc import Collection, Mapping
from dataclasses import MISSING, asdict, fields, replace
from pathlib import Path
from typing import Any

from meshlab.base.errors import Problem
from meshlab.base.messages.suggestions import suggest_names
from meshlab.base.parsing import parse_yaml, read_text
from meshlab.incident.catalogue import patterns
from meshlab.incident.catalogue.interface import (
    CONFIRMING_STATES,
    LEVELS,
    PRIORS,
    SEVERITIES,
    VARIABLE_PATTERN,
    FaultAdvice,
    FaultDefinition,
    InjectedLog,
    Injection,
    Signature,
)

_ID_PATTERN = re.compile(r"[a-z0-9][a-z0-9_-]{0,63}")
_CHOICES = {
    "role": (*PRIORS, "harmless"),
    "severity": SEVERITIES,
    "subject": ("node", "pod", "vault", "chain"),
    "state": ("degraded", "down", "unreachable", "sealed", "syncing", "none"),
    "level": LEVELS,
    "confirmed-by": CONFIRMING_STATES,
}
_NESTED_TYPES = {FaultAdvice: FaultAdvice, Injection: Injection, InjectedLog | None: InjectedLog}
_SIGNATURE_LISTS = ("signatures", "recovery", "confirmation")
_COMMAND_VARIABLES = ("node", "address", "pod", "namespace", "host", "port")


class RuleReader:
    """Builds the faults of one file and collects its `problems`."""

    def __init__(self, file: str, document: Any, group: str = "") -> None:
        """Read a parsed rule file. `group` names a built-in file, and is empty for a user's rules."""
        self.file = file
        self.document = document
        self.problems: list[Problem] = []
        self.faults: dict[str, FaultDefinition] = {}
        if not isinstance(document, dict) or not document:
            self.report(None, "", "expected a map from fault ids to rules", "see docs/faults.md")
            return
        for name in document:
            if not _ID_PATTERN.fullmatch(name):
                self.report(
                    document, name, f"invalid id {name[:70]!r}", "use lower-case letters, digits and '-'"
                )
            elif fault := self._build(FaultDefinition, document, name, id=name, group=group):
                self.faults[name] = replace(fault, kind=fault.kind or name)

    @classmethod
    def read(cls, path: Path, group: str = "") -> RuleReader:
        """Read a YAML file. Raises InputError if it is unreadable or not YAML."""
        return cls(str(path), parse_yaml(read_text(path), str(path)), group)

    def report(self, parent: Any, key: str | int, message: str, hint: str = "") -> None:
        """Record a problem at a key or item of the document."""
        line, column = getattr(parent, "places", {}).get(key, (1, 1))
        self.problems.append(Problem(self.file, line, column, message, hint))

    def _report_unknown(
        self, parent: Any, key: str, category: str, name: str, known: Collection[str]
    ) -> None:
        suggestions = suggest_names(name, known)
        listed = f"use one of: {', '.join(sorted(known))}" if len(known) < 25 else "see docs/faults.md"
        self.report(
            parent,
            key,
            f"unknown {category} {name[:70]!r}",
            f"did you mean {suggestions[0]!r}?" if suggestions else listed,
        )

    def _build(self, cls: Any, parent: Any, key: str | int, **values: Any) -> Any:
        """Build a dataclass from a map whose keys are its field names; return None after a problem."""
        node = parent[key]
        problem_count = len(self.problems)
        field_by_key = {
            field.name.replace("_", "-"): field for field in fields(cls) if field.name not in values
        }
        if not isinstance(node, dict):
            self.report(parent, key, "expected a map", f"its keys are {', '.join(field_by_key)}")
            return None
        for name in node:
            if name in field_by_key:
                values[field_by_key[name].name] = self._parse_value(field_by_key[name].type, node, name)
            else:
                self._report_unknown(node, name, "key", name, field_by_key)
        for name, field in field_by_key.items():
            if field.default is MISSING and not node.get(name):
                self.report(parent, key, f"{name!r} is required")
        return cls(**values) if len(self.problems) == problem_count else None

    def _parse_value(self, annotation: Any, node: Any, key: str) -> Any:
        value = node[key]
        if annotation in _NESTED_TYPES:
            return self._build(_NESTED_TYPES[annotation], node, key)
        if key in _SIGNATURE_LISTS:
            if isinstance(value, list):
                return tuple(self._build(Signature, value, index) for index in range(len(value)))
            self.report(node, key, f"{key!r} must be a list", "start each signature with '- '")
        elif annotation is bool:
            if not isinstance(value, bool):
                self.report(node, key, f"{key!r} must be true or false")
        elif annotation in (int, float):
            if type(value) not in (int, float) or not 0 <= value < math.inf:
                self.report(node, key, f"{key!r} must be a number, zero or more")
        else:
            items = value if annotation is not str and isinstance(value, (list, tuple)) else [value]
            if not all(isinstance(item, str) for item in items):
                self.report(node, key, f"{key!r} must be text", "put it in single quotes")
            elif key in _CHOICES and value not in _CHOICES[key]:
                self._report_unknown(node, key, key, value, _CHOICES[key])
            return value if annotation is str else tuple(items)
        return value

    def verify(self, events: Collection[str], known: Collection[str]) -> None:
        """Check patterns, examples, templates and references; `known` holds all fault ids and kinds."""
        for name, fault in self.faults.items():
            node = self.document[name]
            problem_count = len(self.problems)
            if not fault.signatures and not fault.group:
                self.report(self.document, name, f"rule {name!r} has no signatures, so it can never match")
            for key in _SIGNATURE_LISTS:
                for index, signature in enumerate(getattr(fault, key)):
                    self._verify_signature(signature, node[key], index, events)
            if len(self.problems) == problem_count:
                self._verify_templates(fault, node)
            for other in (other for other in fault.leads_to if other not in known):
                self._report_unknown(node, "leads-to", "fault or kind", other, known)

    def _verify_signature(
        self, signature: Signature, parent: Any, index: int, events: Collection[str]
    ) -> None:
        node = parent[index]
        problem_count = len(self.problems)
        if not (patterns.get_required_patterns(signature) or signature.event):
            self.report(parent, index, "a signature needs 'error', 'operation' or 'event'")
        if not signature.matches:
            self.report(parent, index, "a signature needs an example", "add a log line under 'matches'")
        for event in (event for event in signature.event if event not in events):
            self._report_unknown(node, "event", "event", event, events)
        for key in (key for key in ("operation", "error", "unless") if node.get(key)):
            try:
                patterns.compile_pattern(node[key])
                patterns.check_cost(node[key])
            except ValueError as error:
                hint = "use RE2 syntax, without lookaround, backreferences or long counted repeats"
                self.report(node, key, f"invalid {key!r} pattern: {error}", hint)
        if len(self.problems) > problem_count:
            return
        # Whether a line is an `event` depends on its parser, so its text alone cannot exclude it.
        for key in ("matches",) if signature.event else ("matches", "ignores"):
            for number, example in enumerate(getattr(signature, key)):
                matched = patterns.matches_text(signature, patterns.encode_text(example))
                if matched != (key == "matches"):
                    message = (
                        f"the signature {'matches' if matched else 'does not match'} this {key!r} example"
                    )
                    if isinstance(node[key], list):
                        self.report(node[key], number, message)
                    else:
                        self.report(node, key, message)

    def _verify_templates(self, fault: FaultDefinition, node: Any) -> None:
        advice = node.get("advice", {})
        for parent, key in (
            (node, "title"),
            *((advice, key) for key in ("do", "why", "never", "destructive")),
        ):
            allowed = ["component", "program"] if key == "title" else ["component"]
            for name in sorted(set(VARIABLE_PATTERN.findall(parent.get(key, ""))).difference(allowed)):
                self._report_unknown(parent, key, "variable", name, allowed)
        variables = set(_COMMAND_VARIABLES).union(*map(patterns.get_group_names, fault.signatures))
        if fault.group == "objects":
            variables |= {"name", "program"}
        for parent, key, commands in (
            (node, "check", fault.check),
            (advice, "commands", fault.advice.commands),
            (advice, "destructive-commands", fault.advice.destructive_commands),
        ):
            for command in commands:
                for name in sorted(set(VARIABLE_PATTERN.findall(command)) - variables):
                    self._report_unknown(parent, key, "variable", name, variables)
                try:
                    shlex.split(command)
                except ValueError as error:
                    self.report(parent, key, f"invalid shell command: {error}")


def fault_to_dict(fault: FaultDefinition) -> dict[str, Any]:
    """Return the fields of a fault that ranking and advice need, in rule file format."""
    data = asdict(
        fault,
        dict_factory=lambda pairs: {
            key.replace("_", "-"): list(value) if isinstance(value, tuple) else value for key, value in pairs
        },
    )
    omitted = ("id", "group", "injection", *_SIGNATURE_LISTS)
    return {fault.id: {key: value for key, value in data.items() if key not in omitted}}


def fault_from_dict(data: Mapping[str, Any]) -> FaultDefinition:
    """Return the fault that `fault_to_dict` wrote. Raises ValueError if the data is damaged."""
    reader = RuleReader("", data)
    if reader.problems:
        raise ValueError(reader.problems[0].message)
    (fault,) = reader.faults.values()
    return fault
