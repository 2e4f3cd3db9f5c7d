"""Fault injection for the AWS emulator: throttling, server errors, lost replies and denied calls."""

from dataclasses import dataclass, field

from meshlab.emulate.aws.log import RequestLogEntry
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


def build_throttling_error(call: AwsRequest) -> AwsFault:
    if call.service == "ec2":
        return AwsFault("RequestLimitExceeded", "Request limit exceeded.", 503)
    return AwsFault("Throttling", "Request limit exceeded.", 400)


@dataclass
class AwsFaultInjector:
    """The faults that apply to upcoming AWS calls."""

    api_faults: ApiFaultInjector = field(default_factory=ApiFaultInjector)
    """The source of random faults."""
    _response_faults: dict[str, ApiFault] = field(default_factory=dict)
    """Random faults to raise after a call has run, by request ID."""
    full_zones: set[str] = field(default_factory=set)
    """Availability zones that have no capacity for instances."""

    def exhaust_capacity(self, zone: str) -> None:
        """Fail launches and starts in a zone until :meth:`restore_capacity` is called."""
        self.full_zones.add(zone)

    def restore_capacity(self, zone: str) -> None:
        """Undo :meth:`exhaust_capacity`."""
        self.full_zones.discard(zone)

    def inject_before_call(self, call: AwsRequest) -> None:
        """Raise any random fault that prevents the call from executing."""
        random_fault = self.api_faults.draw_fault("aws")
        if random_fault is ApiFault.THROTTLED:
            raise build_throttling_error(call)
        if random_fault is ApiFault.ERROR_BEFORE_COMMIT:
            raise AwsFault("InternalError", "An internal error has occurred", 500)
        if random_fault:
            self._response_faults[call.request_id] = random_fault

    def inject_after_call(self, call: AwsRequest) -> None:
        """Raise any fault that replaces the reply to an executed call."""
        self.inject_random_response_fault(call)

    def inject_random_response_fault(self, call: AwsRequest) -> None:
        """Raise the random fault drawn for this call's response, if any. It also replaces error responses."""
        random_fault = self._response_faults.pop(call.request_id, None)
        if random_fault is ApiFault.ERROR_AFTER_COMMIT:
            raise AwsFault("InternalError", "An internal error has occurred", 500)
        if random_fault is ApiFault.LOST_REPLY:
            raise LostReply(call.operation)
