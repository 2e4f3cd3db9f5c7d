"""Faults that can be injected into the emulated cloud: what a careful client must survive."""

from __future__ import annotations

import fnmatch
from dataclasses import dataclass, field

from meshlab.emulate.aws.log import ACCOUNT, Entry
from meshlab.emulate.aws.wire import AwsFault, Call
from meshlab.emulate.network.api_faults import Trouble, Weather


class LostReply(Exception):
    """The call was carried out and its reply must never reach the client."""


_IN_POLICIES = {"service-quotas": "servicequotas", "resourcegroupstaggingapi": "tag"}
"""Services that policies call differently."""

_DENIED = {"ec2": "UnauthorizedOperation", "kms": "AccessDeniedException", "ssm": "AccessDeniedException"}


def action(call: Call | Entry) -> str:
    """Gives the name that policies have for a call."""
    return f"{_IN_POLICIES.get(call.service, call.service)}:{call.operation}"


def refusal(call: Call, what: str) -> AwsFault:
    """Gives what a service answers to who may not do something."""
    code = _DENIED.get(call.service, "AccessDenied")
    return AwsFault(code, f"You are not authorized to perform this operation: {what}.", 403)


@dataclass
class _Planned:
    pattern: str
    left: int
    fault: AwsFault | None

    def takes(self, call: Call) -> bool:
        if self.left <= 0 or not fnmatch.fnmatchcase(call.operation, self.pattern):
            return False
        self.left -= 1
        return True


def _throttled(call: Call) -> AwsFault:
    """What a service answers to too many calls."""
    if call.service == "ec2":
        return AwsFault("RequestLimitExceeded", "Request limit exceeded.", 503)
    return AwsFault("Throttling", "Request limit exceeded.", 400)


@dataclass
class Faults:
    """What is to go wrong, and how often still.

    Operations are named as in the API; ``*`` and ``?`` are wildcards.
    """

    _before: list[_Planned] = field(default_factory=list)
    _after: list[_Planned] = field(default_factory=list)
    _denied: set[str] = field(default_factory=set)
    weather: Weather = field(default_factory=Weather)
    _struck: dict[str, Trouble] = field(default_factory=dict)
    full_zones: set[str] = field(default_factory=set)

    def throttle(self, operation: str = "*", n: int = 1) -> None:
        """The next ``n`` calls are refused for their rate: RequestLimitExceeded on EC2, Throttling elsewhere."""
        self._before.append(_Planned(operation, n, AwsFault("", "Request limit exceeded.", 503)))

    def error_before_commit(self, operation: str, n: int = 1, code: str = "InternalError") -> None:
        """The next ``n`` calls answer 500 and change nothing."""
        self._before.append(_Planned(operation, n, AwsFault(code, "An internal error has occurred", 500)))

    def error_after_commit(self, operation: str, n: int = 1, code: str = "InternalError") -> None:
        """The next ``n`` calls are carried out and answer 500 all the same."""
        self._after.append(_Planned(operation, n, AwsFault(code, "An internal error has occurred", 500)))

    def lose_reply(self, operation: str, n: int = 1) -> None:
        """The next ``n`` calls are carried out and the connection breaks before the reply."""
        self._after.append(_Planned(operation, n, None))

    def deny(self, operation: str) -> None:
        """The credentials may not do this (wildcards allowed), until :meth:`allow`."""
        self._denied.add(operation)

    def allow(self, operation: str) -> None:
        """Takes back :meth:`deny`."""
        self._denied.discard(operation)

    def insufficient_capacity(self, zone: str) -> None:
        """The zone has no machines to give: launches and starts there fail, until :meth:`enough_capacity`."""
        self.full_zones.add(zone)

    def enough_capacity(self, zone: str) -> None:
        """Takes back :meth:`insufficient_capacity`."""
        self.full_zones.discard(zone)

    def clear(self) -> None:
        """Nothing more goes wrong."""
        self._before.clear()
        self._after.clear()
        self._denied.clear()
        self.full_zones.clear()

    def before(self, call: Call) -> None:
        """Raises what is planned to happen instead of the call, or what the weather does to it."""
        trouble = self.weather.strikes("aws")
        if trouble is Trouble.THROTTLED:
            raise _throttled(call)
        if trouble is Trouble.FAILED:
            raise AwsFault("InternalError", "An internal error has occurred", 500)
        if trouble:
            self._struck[call.request_id] = trouble
        for planned in self._before:
            if planned.takes(call):
                assert planned.fault is not None
                raise planned.fault if planned.fault.code else _throttled(call)
        if any(fnmatch.fnmatchcase(call.operation, pattern) for pattern in self._denied):
            launched = f" on resource: arn:aws:ec2:{call.region}:{ACCOUNT}:instance/*"
            raise refusal(call, call.operation + (launched if call.operation == "RunInstances" else ""))

    def after(self, call: Call) -> None:
        """Raises what is planned to happen to the reply of a call that was carried out."""
        self.unheard(call)
        for planned in self._after:
            if planned.takes(call):
                if planned.fault is None:
                    raise LostReply(call.operation)
                raise planned.fault

    def unheard(self, call: Call) -> None:
        """Raises what the weather does to a call's answer, be it a refusal."""
        trouble = self._struck.pop(call.request_id, None)
        if trouble is Trouble.DONE_AND_FAILED:
            raise AwsFault("InternalError", "An internal error has occurred", 500)
        if trouble is Trouble.UNANSWERED:
            raise LostReply(call.operation)
