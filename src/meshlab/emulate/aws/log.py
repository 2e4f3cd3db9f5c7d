"""The AWS request log, which backs CloudTrail lookups, incident collection and test assertions."""

import json
import time
import uuid
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from meshlab.emulate.aws.wire import AwsFault, AwsRequest

ACCOUNT = "123456789012"
_REDACTED = "<sensitiveDataRemoved>"
_SENSITIVE_PARAMS = {"UserData", "Plaintext", "SecretString", "Password"}
_ENDPOINT_PREFIXES = {
    "service-quotas": "servicequotas",
    "resourcegroupstaggingapi": "tagging",
}
_MAX_PAGE_SIZE = 50


@dataclass(frozen=True)
class RequestLogEntry:
    """One request, without its body.

    ``code`` is "ok", the error code, or "lost-reply"; ``params`` hold no secrets.
    """

    time: float
    service: str
    operation: str
    request_id: str
    token: str | None
    """The client (idempotency) token, if one was sent."""
    mutating: bool
    dry_run: bool
    code: str
    committed: bool
    """Whether the call changed the account, even if the client received an error or no reply."""
    params: dict[str, Any] = field(repr=False)
    resources: tuple[str, ...] = ()
    message: str = ""
    access_key: str = ""
    user_agent: str = ""
    region: str = ""
    invoked_by: str = ""
    """The AWS service that made the call. Empty for a direct call."""


def redact_params(value: Any) -> Any:
    """Return parameters as CloudTrail shows them, with secrets and binary values redacted."""
    if isinstance(value, Mapping):
        return {k: _REDACTED if k in _SENSITIVE_PARAMS else redact_params(v) for k, v in value.items()}
    if isinstance(value, list):
        return [redact_params(item) for item in value]
    if isinstance(value, bytes):
        return _REDACTED
    if isinstance(value, datetime):
        return value.isoformat()
    return value


class RequestLog:
    """All requests in order of completion, optionally also appended to a JSON Lines file."""

    def __init__(self, path: Path | None = None) -> None:
        self._entries: list[RequestLogEntry] = []
        self._path = path

    def add(
        self,
        call: AwsRequest,
        code: str,
        *,
        message: str = "",
        committed: bool,
        resources: tuple[str, ...] = (),
    ) -> None:
        """Record a completed request."""
        entry = RequestLogEntry(
            time.time(),
            call.service,
            call.operation,
            call.request_id,
            call.token,
            call.mutating,
            call.dry_run,
            code,
            committed,
            redact_params(call.params),
            resources,
            message,
            call.access_key,
            next((v for k, v in call.headers.items() if k.lower() == "user-agent"), ""),
            # CloudTrail records global services in us-east-1.
            "us-east-1" if call.service in ("iam", "route53") else call.region,
        )
        self._append(entry)

    def record_autoscaling_termination(self, instance_id: str, region: str) -> None:
        """Record a TerminateInstances call by Auto Scaling, without terminating the instance."""
        # The fields of `RequestLogEntry` from `service` to `committed`.
        call = ("ec2", "TerminateInstances", str(uuid.uuid4()), None, True, False, "ok", True)
        params = {"InstanceIds": [instance_id]}
        service = "autoscaling.amazonaws.com"
        self._append(
            RequestLogEntry(time.time(), *call, params, (instance_id,), region=region, invoked_by=service)
        )

    def _append(self, entry: RequestLogEntry) -> None:
        self._entries.append(entry)
        if self._path is not None:
            with self._path.open("a", encoding="utf-8") as file:
                file.write(json.dumps(entry.__dict__, default=str) + "\n")

    def __len__(self) -> int:
        return len(self._entries)

    def __iter__(self) -> Iterator[RequestLogEntry]:
        return iter(list(self._entries))

    def find(self, operation: str) -> list[RequestLogEntry]:
        """Return the requests for an operation."""
        return [entry for entry in self._entries if entry.operation == operation]

    def find_committed(self, operation: str) -> list[RequestLogEntry]:
        """Return the requests for an operation that committed a change, regardless of the response."""
        return [entry for entry in self.find(operation) if entry.committed]

    def lookup_events(self, params: Mapping[str, Any], *, lag_s: float, region: str) -> dict[str, Any]:
        """Implement CloudTrail LookupEvents: newest first, at most 50 per page, and at most one lookup attribute.

        Source: CloudTrail API reference, LookupEvents. Other regions and the last ``lag_s`` seconds are absent.
        """
        attributes = params.get("LookupAttributes") or []
        if len(attributes) > 1:
            raise AwsFault("InvalidLookupAttributesException", "You can specify only one lookup attribute.")
        start = _to_unix_seconds(params.get("StartTime"))
        end = _to_unix_seconds(params.get("EndTime"))
        if start is not None and end is not None and start > end:
            raise AwsFault("InvalidTimeRangeException", "The start time is after the end time.")
        visible_until = time.time() - lag_s
        rows = []
        for entry in (logged for logged in reversed(self._entries) if logged.region == region):
            event_time = int(entry.time)
            if (
                entry.time > visible_until
                or (start is not None and event_time < start)
                or (end is not None and event_time > end)
            ):
                continue
            row = _build_cloudtrail_event(entry)
            if all(
                _matches_attribute(entry, row, attribute["AttributeKey"], attribute["AttributeValue"])
                for attribute in attributes
            ):
                rows.append(row)
        page_size = min(int(params.get("MaxResults") or _MAX_PAGE_SIZE), _MAX_PAGE_SIZE)
        offset = int(params.get("NextToken") or 0)
        result: dict[str, Any] = {"Events": rows[offset : offset + page_size]}
        if offset + page_size < len(rows):
            result["NextToken"] = str(offset + page_size)
        return result


def _to_unix_seconds(value: datetime | None) -> int | None:
    if value is None:
        return None
    return int((value if value.tzinfo else value.replace(tzinfo=UTC)).timestamp())


def _matches_attribute(entry: RequestLogEntry, row: Mapping[str, Any], key: str, value: str) -> bool:
    if key == "ResourceName":
        return value in entry.resources
    if key == "ResourceType":
        return any(r["ResourceType"] == value for r in row["Resources"])
    if key not in ("EventId", "EventName", "ReadOnly", "Username", "EventSource", "AccessKeyId"):
        raise AwsFault("InvalidLookupAttributesException", f"Unknown lookup attribute {key}.")
    return bool(row[key] == value)


_RESOURCE_TYPES = {
    "i": "AWS::EC2::Instance",
    "vpc": "AWS::EC2::VPC",
    "subnet": "AWS::EC2::Subnet",
    "sg": "AWS::EC2::SecurityGroup",
    "igw": "AWS::EC2::InternetGateway",
    "rtb": "AWS::EC2::RouteTable",
    "eni": "AWS::EC2::NetworkInterface",
    "vol": "AWS::EC2::Volume",
    "ami": "AWS::EC2::Ami",
    "lt": "AWS::EC2::LaunchTemplate",
    "eipalloc": "AWS::EC2::EIP",
}


def _build_cloudtrail_event(entry: RequestLogEntry) -> dict[str, Any]:
    source = f"{_ENDPOINT_PREFIXES.get(entry.service, entry.service)}.amazonaws.com"
    event_time = datetime.fromtimestamp(int(entry.time), UTC)
    failed = entry.code not in ("ok", "lost-reply")
    event_id = str(uuid.uuid5(uuid.NAMESPACE_OID, entry.request_id))
    response_elements = (
        {"resources": list(entry.resources)} if entry.mutating and not failed and entry.resources else None
    )
    identity = {"type": "IAMUser", "accessKeyId": entry.access_key, "userName": "meshlab"}
    if entry.invoked_by:
        identity = {"type": "AssumedRole", "invokedBy": entry.invoked_by}
    record = {
        "eventVersion": "1.11",
        "userIdentity": {"accountId": ACCOUNT, **identity},
        "eventTime": event_time.strftime("%Y-%m-%dT%H:%M:%SZ"),
        "eventSource": source,
        "eventName": entry.operation,
        "awsRegion": entry.region,
        "sourceIPAddress": "127.0.0.1",
        "userAgent": entry.user_agent,
        "requestParameters": entry.params or None,
        "responseElements": response_elements,
        **({"errorCode": entry.code, "errorMessage": entry.message} if failed else {}),
        "requestID": entry.request_id,
        "eventID": event_id,
        "readOnly": not entry.mutating,
        "eventType": "AwsApiCall",
        "managementEvent": True,
        "recipientAccountId": ACCOUNT,
        "eventCategory": "Management",
    }
    resources = [
        {"ResourceType": _RESOURCE_TYPES.get(name.partition("-")[0], "AWS::Other"), "ResourceName": name}
        for name in entry.resources
    ]
    return {
        "EventId": event_id,
        "EventName": entry.operation,
        "ReadOnly": str(not entry.mutating).lower(),
        "AccessKeyId": entry.access_key,
        "EventTime": event_time,
        "EventSource": source,
        "Username": identity.get("userName", "AutoScaling"),
        "Resources": resources,
        "CloudTrailEvent": json.dumps(record, default=str),
    }
