"""Evaluation of identity policies within one account (IAM user guide, "Policy evaluation logic").

Unsupported elements and operators raise an error instead of being ignored.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from typing import Any

_ELEMENTS = {"Sid", "Effect", "Action", "Resource", "Condition"}
_OPERATORS: Mapping[str, Callable[[str, str], bool]] = {"StringEquals": str.__eq__, "StringLike": fnmatchcase}


@dataclass(frozen=True)
class Request:
    """An action on a resource, with the condition keys of its request context."""

    action: str
    resource: str
    context: Mapping[str, Sequence[str]] = field(default_factory=dict)


def allows(statements: Iterable[Mapping[str, Any]], request: Request) -> bool:
    """Return whether a statement allows the request and none denies it.

    Raises
    ------
    ValueError
        A statement uses an unsupported element or operator.
    """
    effects = {statement["Effect"] for statement in statements if _applies(statement, request)}
    return effects == {"Allow"}


def _applies(statement: Mapping[str, Any], request: Request) -> bool:
    if unknown := set(statement) - _ELEMENTS:
        raise ValueError(f"the AWS emulator does not support {', '.join(sorted(unknown))} in a policy")
    return (
        any(fnmatchcase(request.action.lower(), pattern.lower()) for pattern in _listed(statement["Action"]))
        and any(_names(pattern, request.resource) for pattern in _listed(statement["Resource"]))
        and all(
            _holds(operator, request.context.get(key), _listed(expected))
            for operator, keys in statement.get("Condition", {}).items()
            for key, expected in keys.items()
        )
    )


def _names(pattern: str, resource: str) -> bool:
    """Match an ARN segment by segment, so that a wildcard cannot span segments."""
    pattern_parts = pattern.split(":", 5)
    resource_parts = resource.split(":", 5)
    return pattern == "*" or (
        len(pattern_parts) == len(resource_parts) and all(map(fnmatchcase, resource_parts, pattern_parts))
    )


def _holds(operator: str, given: Sequence[str] | None, wanted: Sequence[str]) -> bool:
    qualifier, _, name = operator.rpartition(":")
    if name not in _OPERATORS or qualifier not in ("", "ForAllValues", "ForAnyValue"):
        raise ValueError(f"the AWS emulator does not support the policy operator {operator}")
    matches = [any(_OPERATORS[name](value, pattern) for pattern in wanted) for value in given or ()]
    return all(matches) if qualifier == "ForAllValues" else any(matches)


def _listed(value: str | Sequence[str]) -> Sequence[str]:
    return [value] if isinstance(value, str) else value
