"""Fault injection for the AWS emulator: throttling, server errors, lost replies and denied calls."""

import fnmatch
from dataclasses import dataclass, field

from meshlab.emulate.aws.log import ACCOUNT, RequestLogEntry
from meshlab.emulate.aws.wire import AwsFault, AwsRequest
from meshlab.emulate.network.api_faults import ApiFault, ApiFaultInjector


class LostReply(Exception):
    """Raised to drop the connection after a call has been executed."""


_IAM_SERVICE_PREFIXES = {"service-quotas": "servicequotas", "resourcegroupstaggingapi": "tag"}
"""Services whose IAM action prefix differs from their boto3 name."""

_ACCESS_DENIED_CODES = {
    "ec2": "UnauthorizedOperation",
    "kms": "AccessDeniedException",
    "ssm": "AccessDeniedException",
}


def get_iam_action(call: AwsRequest | RequestLogEntry) -> str:
    """Return the IAM action of a call, such as ``ec2:RunInstances``."""
    return f"{_IAM_SERVICE_PREFIXES.get(call.service, call.service)}:{call.operation}"


def build_access_denied_error(call: AwsRequest, detail: str) -> AwsFault:
    code = _ACCESS_DENIED_CODES.get(call.service, "AccessDenied")
    return AwsFault(code, f"You are not authorized to perform this operation: {detail}.", 403)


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


def _build_throttling_error(call: AwsRequest) -> AwsFault:
    if call.service == "ec2":
        return AwsFault("RequestLimitExceeded", "Request limit exceeded.", 503)
    return AwsFault("Throttling", "Request limit exceeded.", 400)


@dataclass
class AwsFaultInjector:
    """The faults that apply to upcoming AWS calls.

    Operations are named as in the API; ``*`` and ``?`` are wildcards.
    """

    _faults_before_call: list[_ScheduledFault] = field(default_factory=list)
    _faults_after_call: list[_ScheduledFault] = field(default_factory=list)
    _denied_patterns: set[str] = field(default_factory=set)
    api_faults: ApiFaultInjector = field(default_factory=ApiFaultInjector)
    """The source of random faults, as opposed to scheduled ones."""
    _response_faults: dict[str, ApiFault] = field(default_factory=dict)
    """Random faults to raise after a call has run, by request ID."""
    full_zones: set[str] = field(default_factory=set)
    """Availability zones that have no capacity for instances."""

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
        """Deny matching operations until :meth:`allow` is called."""
        self._denied_patterns.add(operation)

    def allow(self, operation: str) -> None:
        """Undo :meth:`deny`."""
        self._denied_patterns.discard(operation)

    def exhaust_capacity(self, zone: str) -> None:
        """Fail launches and starts in a zone until :meth:`restore_capacity` is called."""
        self.full_zones.add(zone)

    def restore_capacity(self, zone: str) -> None:
        """Undo :meth:`exhaust_capacity`."""
        self.full_zones.discard(zone)

    def clear(self) -> None:
        """Remove all explicitly injected faults."""
        self._faults_before_call.clear()
        self._faults_after_call.clear()
        self._denied_patterns.clear()
        self.full_zones.clear()

    def inject_before_call(self, call: AwsRequest) -> None:
        """Raise any scheduled or random fault that prevents the call from executing."""
        random_fault = self.api_faults.draw_fault("aws")
        if random_fault is ApiFault.THROTTLED:
            raise _build_throttling_error(call)
        if random_fault is ApiFault.ERROR_BEFORE_COMMIT:
            raise AwsFault("InternalError", "An internal error has occurred", 500)
        if random_fault:
            self._response_faults[call.request_id] = random_fault
        for scheduled_fault in self._faults_before_call:
            if scheduled_fault.consume_if_matching(call):
                assert scheduled_fault.fault is not None
                raise scheduled_fault.fault if scheduled_fault.fault.code else _build_throttling_error(call)
        if any(fnmatch.fnmatchcase(call.operation, pattern) for pattern in self._denied_patterns):
            resource_suffix = f" on resource: arn:aws:ec2:{call.region}:{ACCOUNT}:instance/*"
            raise build_access_denied_error(
                call, call.operation + (resource_suffix if call.operation == "RunInstances" else "")
            )

    def inject_after_call(self, call: AwsRequest) -> None:
        """Raise any fault that replaces the reply to an executed call."""
        self.inject_random_response_fault(call)
        for scheduled_fault in self._faults_after_call:
            if scheduled_fault.consume_if_matching(call):
                if scheduled_fault.fault is None:
                    raise LostReply(call.operation)
                raise scheduled_fault.fault

    def inject_random_response_fault(self, call: AwsRequest) -> None:
        """Raise the random fault drawn for this call's response, if any. It also replaces error responses."""
        random_fault = self._response_faults.pop(call.request_id, None)
        if random_fault is ApiFault.ERROR_AFTER_COMMIT:
            raise AwsFault("InternalError", "An internal error has occurred", 500)
        if random_fault is ApiFault.LOST_REPLY:
            raise LostReply(call.operation)
