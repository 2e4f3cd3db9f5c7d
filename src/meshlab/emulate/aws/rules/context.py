"""Shared types for the AWS emulator's validation rules.

A rule is an async function that inspects a request before it reaches moto, and raises the error that AWS would
return. `RuleContext` gives it access to the account's state.
"""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

from meshlab.emulate.aws.faults import AwsFaultInjector
from meshlab.emulate.aws.instances import InstanceManager
from meshlab.emulate.aws.moto.backend import MotoBackend
from meshlab.emulate.aws.settings import AwsSettings
from meshlab.emulate.aws.wire import AwsRequest


@dataclass
class RuleContext:
    """The account state available to rules.

    Attributes
    ----------
    profile_visible_at
        The monotonic time at which each instance profile propagates to EC2.
    tags_by_arn
        The tags of every resource that the tagging API has ever listed.
    caller_references
        The caller references already used to create hosted zones.
    """

    settings: AwsSettings
    backend: MotoBackend
    instances: InstanceManager
    faults: AwsFaultInjector
    clock: Callable[[], float]
    profile_visible_at: dict[str, float] = field(default_factory=dict)
    tags_by_arn: dict[str, dict[str, str]] = field(default_factory=dict)
    caller_references: set[str] = field(default_factory=set)

    async def describe(self, operation: str, key: str, **filters: str) -> list[dict[str, Any]]:
        """Return the `key` list of an EC2 describe call. A keyword such as ``vpc_id`` sets the filter ``vpc-id``."""
        api_filters = [{"Name": name.replace("_", "-"), "Values": [value]} for name, value in filters.items()]
        result = await self.backend.call(
            "ec2", operation, **({"Filters": api_filters} if api_filters else {})
        )
        rows: list[dict[str, Any]] = result.get(key, [])
        return rows


Rule = Callable[[AwsRequest, RuleContext], Awaitable[None]]
Rules = Mapping[str, tuple[Rule, ...]]
