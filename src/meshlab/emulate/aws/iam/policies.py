"""Whether a policy allows a request (IAM user guide, "Policy evaluation logic"), for identity policies in one account.

A policy with an element or an operator that is not known here is an error, and never taken for less than it says.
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
    """One action on one resource, with the values of the condition keys that AWS gives for them."""

    action: str
    resource: str
    context: Mapping[str, Sequence[str]] = field(default_factory=dict)


def allows(statements: Iterable[Mapping[str, Any]], request: Request) -> bool:
    """Whether one statement allows it and none denies it.

    Raises
    ------
    ValueError
        A statement says what is not understood here.
    """
    effects = {statement["Effect"] for statement in statements if _applies(statement, request)}
    return effects == {"Allow"}


def _applies(statement: Mapping[str, Any], request: Request) -> bool:
    if unknown := set(statement) - _ELEMENTS:
        raise ValueError(f"the AWS emulator does not support {', '.join(sorted(unknown))} in a policy")
    return (
        any(fnmatchcase(request.action.lower(), one.lower()) for one in _listed(statement["Action"]))
        and any(_names(one, request.resource) for one in _listed(statement["Resource"]))
        and all(
            _holds(operator, request.context.get(key), _listed(wanted))
            for operator, keys in statement.get("Condition", {}).items()
            for key, wanted in keys.items()
        )
    )


def _names(pattern: str, resource: str) -> bool:
    """A wildcard in an ARN does not reach beyond its own part."""
    mine = pattern.split(":", 5)
    its = resource.split(":", 5)
    return pattern == "*" or (len(mine) == len(its) and all(map(fnmatchcase, its, mine)))


def _holds(operator: str, given: Sequence[str] | None, wanted: Sequence[str]) -> bool:
    which, _, name = operator.rpartition(":")
    if name not in _OPERATORS or which not in ("", "ForAllValues", "ForAnyValue"):
        raise ValueError(f"the AWS emulator does not support the policy operator {operator}")
    met = [any(_OPERATORS[name](value, one) for one in wanted) for value in given or ()]
    return all(met) if which == "ForAllValues" else any(met)


def _listed(value: str | Sequence[str]) -> Sequence[str]:
    return [value] if isinstance(value, str) else value
