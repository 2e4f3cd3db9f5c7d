"""Evaluation of identity policies within one account (IAM user guide, "Policy evaluation logic").

Unsupported elements and operators raise an error instead of being ignored.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from ipaddress import ip_address, ip_network
from typing import Any

_SUPPORTED_ELEMENTS = {"Sid", "Effect", "Action", "Resource", "Condition"}
_OPERATORS: Mapping[str, Callable[[str, str], bool]] = {
    "StringEquals": str.__eq__,
    "StringLike": fnmatchcase,
    "IpAddress": lambda address, network: ip_address(address) in ip_network(network),
}


@dataclass(frozen=True)
class IamRequest:
    """An action on a resource, with the condition keys of its request context."""

    action: str
    resource: str
    context: Mapping[str, Sequence[str]] = field(default_factory=dict)


def allows(statements: Iterable[Mapping[str, Any]], request: IamRequest) -> bool:
    """Return whether a statement allows the request and none denies it.

    Raises
    ------
    ValueError
        A statement uses an unsupported element or operator.
    """
    effects = {statement["Effect"] for statement in statements if _applies(statement, request)}
    return effects == {"Allow"}


def _applies(statement: Mapping[str, Any], request: IamRequest) -> bool:
    if unknown := set(statement) - _SUPPORTED_ELEMENTS:
        raise ValueError(f"the AWS emulator does not support {', '.join(sorted(unknown))} in a policy")
    return (
        any(fnmatchcase(request.action.lower(), pattern.lower()) for pattern in _as_list(statement["Action"]))
        and any(_matches_arn(pattern, request.resource) for pattern in _as_list(statement["Resource"]))
        and all(
            _evaluate_condition(operator, request.context.get(key), _as_list(expected))
            for operator, keys in statement.get("Condition", {}).items()
            for key, expected in keys.items()
        )
    )


def _matches_arn(pattern: str, resource: str) -> bool:
    """Match an ARN segment by segment, so that a wildcard cannot span segments."""
    pattern_parts = pattern.split(":", 5)
    resource_parts = resource.split(":", 5)
    return pattern == "*" or (
        len(pattern_parts) == len(resource_parts)
        and all(map(fnmatchcase, resource_parts, pattern_parts, strict=True))
    )


def _evaluate_condition(operator: str, actual: Sequence[str] | None, expected: Sequence[str]) -> bool:
    qualifier, _, name = operator.rpartition(":")
    if name not in _OPERATORS or qualifier not in ("", "ForAllValues", "ForAnyValue"):
        raise ValueError(f"the AWS emulator does not support the policy operator {operator}")
    matches = [any(_OPERATORS[name](value, pattern) for pattern in expected) for value in actual or ()]
    return all(matches) if qualifier == "ForAllValues" else any(matches)


def _as_list(value: str | Sequence[str]) -> Sequence[str]:
    return [value] if isinstance(value, str) else value
