"""An emulated AWS account in which a test schedules the faults of particular calls."""

import fnmatch
from dataclasses import dataclass, field
from typing import Any

from meshlab.emulate.aws.cloud import AwsCloud
from meshlab.emulate.aws.faults import (
    AwsFaultInjector,
    LostReply,
    build_access_denied_error,
    build_throttling_error,
)
from meshlab.emulate.aws.log import ACCOUNT
from meshlab.emulate.aws.settings import AwsTimings
from meshlab.emulate.aws.wire import AwsFault, AwsRequest

INSTANT = AwsTimings(0.0, 0.0, 0.0, 0.0, (0.0, 0.0), 0.0, 0.0, 0.0)
"""Zero delays, for tests that do not depend on timing."""


@dataclass
class _ScheduledFault:
    pattern: str
    """A glob that matches operation names."""
    remaining: int
    fault: AwsFault | None
    """None drops the reply. An empty error code stands for the service's throttling error."""

    def consume_if_matching(self, call: AwsRequest) -> bool:
        if self.remaining <= 0 or not fnmatch.fnmatchcase(call.operation, self.pattern):
            return False
        self.remaining -= 1
        return True


@dataclass
class ScheduledFaultInjector(AwsFaultInjector):
    """Operations are named as in the API; ``*`` and ``?`` are wildcards."""

    _faults_before_call: list[_ScheduledFault] = field(default_factory=list)
    _faults_after_call: list[_ScheduledFault] = field(default_factory=list)
    _denied_patterns: set[str] = field(default_factory=set)

    def throttle(self, operation: str = "*", n: int = 1) -> None:
        """Throttle the next ``n`` calls, with RequestLimitExceeded for EC2 and Throttling for other services."""
        self._faults_before_call.append(
            _ScheduledFault(operation, n, AwsFault("", "Request limit exceeded.", 503))
        )

    def error_before_commit(self, operation: str, n: int = 1, code: str = "InternalError") -> None:
        """Fail the next ``n`` calls with HTTP 500 without executing them."""
        self._faults_before_call.append(
            _ScheduledFault(operation, n, AwsFault(code, "An internal error has occurred", 500))
        )

    def error_after_commit(self, operation: str, n: int = 1, code: str = "InternalError") -> None:
        """Execute the next ``n`` calls, but respond with HTTP 500."""
        self._faults_after_call.append(
            _ScheduledFault(operation, n, AwsFault(code, "An internal error has occurred", 500))
        )

    def lose_reply(self, operation: str, n: int = 1) -> None:
        """Execute the next ``n`` calls, but drop the connection before replying."""
        self._faults_after_call.append(_ScheduledFault(operation, n, None))

    def deny(self, operation: str) -> None:
        """Deny matching operations until :meth:`clear` is called."""
        self._denied_patterns.add(operation)

    def clear(self) -> None:
        """Remove all explicitly injected faults."""
        self._faults_before_call.clear()
        self._faults_after_call.clear()
        self._denied_patterns.clear()
        self.full_zones.clear()

    def inject_before_call(self, call: AwsRequest) -> None:
        super().inject_before_call(call)
        for scheduled_fault in self._faults_before_call:
            if scheduled_fault.consume_if_matching(call):
                assert scheduled_fault.fault is not None
                raise scheduled_fault.fault if scheduled_fault.fault.code else build_throttling_error(call)
        if any(fnmatch.fnmatchcase(call.operation, pattern) for pattern in self._denied_patterns):
            resource_suffix = f" on resource: arn:aws:ec2:{call.region}:{ACCOUNT}:instance/*"
            raise build_access_denied_error(
                call, call.operation + (resource_suffix if call.operation == "RunInstances" else "")
            )

    def inject_after_call(self, call: AwsRequest) -> None:
        super().inject_after_call(call)
        for scheduled_fault in self._faults_after_call:
            if scheduled_fault.consume_if_matching(call):
                if scheduled_fault.fault is None:
                    raise LostReply(call.operation)
                raise scheduled_fault.fault


class ScheduledFaultCloud(AwsCloud):
    """An `AwsCloud` whose `faults` can be scheduled."""

    faults: ScheduledFaultInjector

    def __init__(self, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        self.faults = ScheduledFaultInjector()
