"""Parse AWS audit events, Auto Scaling activities and instance descriptions.

Supported formats: CloudTrail records 1.08 to 1.11, ``describe-scaling-activities``, EventBridge,
``describe-instances``, ``describe-instance-status``, ``get-console-output``, CloudWatch Logs, and VPC flow logs
version 2 to 5.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

import orjson

from meshlab.base.parsing.coercion import as_mapping, as_mappings
from meshlab.incident.parse.parsers.classifier import GENERIC_ERROR_CLASSIFIER
from meshlab.incident.parse.parsers.interface import Item, LogParser, LogRecord
from meshlab.incident.parse.patterns import lazy_regex
from meshlab.incident.parse.timestamps import ParsedTimestamp, parse_iso_timestamp

_INSTANCE_ID_PATTERN = lazy_regex(r"i-[0-9a-f]{8}(?:[0-9a-f]{9})?(?![\w-])")
_IPV4_PATTERN = lazy_regex(r"(?:\d{1,3}\.){3}\d{1,3}$")
_INITIATOR_BY_REASON = {
    "Client.UserInitiatedShutdown": "request",
    "User initiated": "request",
    "Client.InstanceInitiatedShutdown": "itself",
    "Server.ScheduledStop": "aws",
    "Server.InternalError": "aws",
    "Server.InsufficientInstanceCapacity": "aws",
    "Server.SpotInstanceTermination": "aws",
    "Server.SpotInstanceShutdown": "aws",
}
"""The initiator of a stop or termination, by the StateReason of the EC2 API."""
_INSTANCE_STATES = ("pending", "running", "stopping", "stopped", "shutting-down", "terminated")
_ACTIVITY_STATUSES = (
    "Successful",
    "InProgress",
    "Failed",
    "Cancelled",
    "PreInService",
    "WaitingForInstanceId",
)
_AUTO_SCALING_FIELDS = {"actor": "AutoScaling", "service": True}
_STATE_FIELDS = {"previousState": "before", "currentState": "state", "instanceState": "state"}
_LIFECYCLE_EVENT = lazy_regex(
    r"(?:Run|Start|Stop|Reboot|Terminate)Instances?|BidEvicted|SpotInstance|CreateFleet"
)
_READ_ONLY_EVENT = lazy_regex(
    r"Describe|Get|List|Head|Lookup|Search|Select|Query|Scan|BatchGet|AssumeRole|Decrypt|Generate"
)
_CAPACITY_ERROR_PATTERN = lazy_regex(r"(?i:capacity|limit ?exceeded|throttl|too many requests|quota)")
_TIMED_DECISION = lazy_regex(r"At (\d{4}-\d\d-\d\dT[\d:.]+Z),? (.*?)(?=\s+At \d{4}-\d\d-\d\dT|\s*$)", re.S)
_CAUSE_LINE_PATTERN = lazy_regex(r"\W*Cause\b|\s*At \d{4}-")
_SCALING_REASONS = (
    ("rebalance", re.compile(r"to balance instances|to aid in balancing")),
    ("refresh", re.compile(r"instance refresh")),
    ("gone", re.compile(r"it has been terminated or stopped")),
    ("unhealthy", re.compile(r"health[ -]check|status checks? |volume status")),
    ("spot", re.compile(r"rebalance recommendation|[Ss]pot ")),
    ("lifetime", re.compile(r"instance lifetime")),
    ("schedule", re.compile(r"scheduled action")),
    ("policy", re.compile(r"triggered policy")),
    ("request", re.compile(r"user request")),
)
"""Why an Auto Scaling group launched or terminated an instance. The first match is the trigger.

``gone`` means that the group only noticed an instance that someone else had terminated. Every cause mentions "a
difference between desired and actual capacity", which is a consequence and is ignored. The wording comes from
the user guide ("View the reason for health check failures") and from publicly posted activities.
"""
_TRANSITIONS = {
    **dict.fromkeys(("terminated", "shutting-down", "TerminateInstances", "BidEvictedEvent"), "ended"),
    **dict.fromkeys(("TerminateInstanceInAutoScalingGroup", "Terminating"), "ended"),
    **dict.fromkeys(("stopped", "stopping", "StopInstances"), "stopped"),
    **dict.fromkeys(("running", "pending", "RunInstances", "StartInstances", "Launching"), "launched"),
    "RebootInstances": "rebooted",
}
"""The lifecycle transition that an instance state, API call or scaling activity implies.

It is stored in the ``became`` field. ``ended`` means terminated.
"""
_TRANSITION_REASON_PATTERN = lazy_regex(r"(.*?) \((\d{4}-\d\d-\d\d \d\d:\d\d:\d\d) (?:GMT|UTC)\)")
_FLOW_LOG_PATTERN = lazy_regex(
    r"[2-9] (?:\d{12}|unknown) (eni-\w+) (\S+) (\S+) (\S+) (\S+) (\S+) (\S+) (\S+) (\d{9,11}) (\d{9,11}) "
    r"(ACCEPT|REJECT|-) (OK|NODATA|SKIPDATA)(?: |$)"
)
_TEXT_OUTPUT = lazy_regex(r"(RESERVATIONS|INSTANCES|ACTIVITIES|EVENTS|INSTANCESTATUSES)\t")
_TEXT_OUTPUT_CONTINUATION = lazy_regex(
    r"(?!INSTANCES\t|ACTIVITIES\t|EVENTS\t|INSTANCESTATUSES\t|RESERVATIONS\t)[A-Z]{3,}(?:\t|$)"
)
"""``--output text`` prints one line per object, then its nested objects, without column names."""
_PROTOCOLS = {"1": "ICMP", "6": "TCP", "17": "UDP"}
_SUBJECT_PARAMETERS = (
    "autoScalingGroupName",
    "groupId",
    "volumeId",
    "networkInterfaceId",
    "routeTableId",
    "subnetId",
    "loadBalancerName",
    "targetGroupArn",
    "keyId",
    "bucketName",
    "userName",
    "roleName",
)
"""Request parameters that identify the subject of a call that names no instance."""


class AwsParser(LogParser):
    """Parses AWS CLI output and AWS service logs."""

    name = "aws"

    def parse_line(self, text: str) -> LogRecord | None:
        if "Terminating EC2 instance: " in text and (instance_match := _INSTANCE_ID_PATTERN.search(text)):
            return _parse_pasted_activity(text, instance_match[0])
        if text[1:2] == " " and (match := _FLOW_LOG_PATTERN.match(text)):
            return _parse_flow_log(*match.groups())
        if "\t" in text and (match := _TEXT_OUTPUT.match(text)):
            return _parse_text_output(match[1], text)
        if text[:2] == "i-" or "\ti-" in text or "  i-" in text:
            cells = re.split(r"\t+| {2,}", text.strip())
            if len(cells) < 12 and any(_INSTANCE_ID_PATTERN.fullmatch(cell) for cell in cells):
                return _parse_instance_row({str(index): cell for index, cell in enumerate(cells)})
        return None

    def parse_row(self, cells: Mapping[str, str]) -> LogRecord | None:
        has_instance = any(map(_INSTANCE_ID_PATTERN.fullmatch, cells.values()))
        return _parse_instance_row(cells) if has_instance else None

    def parse_item(self, item: Item) -> Iterable[LogRecord] | None:
        for key, parse_item in _PARSERS_BY_KEY.items():
            if key in item and (records := list(parse_item(item))):
                return records
        return None


def _parse_lookup_event(item: Item) -> Iterator[LogRecord]:
    """Parse an event of ``cloudtrail lookup-events``, which embeds the record as a JSON string."""
    try:
        record = orjson.loads(str(item["CloudTrailEvent"]))
    except ValueError:
        record = {"eventName": item.get("EventName", ""), "readOnly": item.get("ReadOnly") == "true"}
    if not isinstance(record, dict):
        return
    instance_ids = [
        str(entry.get("ResourceName"))
        for entry in as_mappings(item.get("Resources"))
        if entry.get("ResourceType") == "AWS::EC2::Instance"
    ]
    yield from _convert_cloudtrail_event(
        record, str(item.get("Username") or ""), instance_ids, _parse_time(item.get("EventTime"))
    )


def _parse_trail_record(item: Item) -> Iterator[LogRecord]:
    """Parse a record of a CloudTrail log file."""
    if "eventSource" in item and "eventTime" in item:
        yield from _convert_cloudtrail_event(item)


def _convert_cloudtrail_event(
    record: Mapping[str, Any],
    user: str = "",
    instance_ids: Iterable[str] = (),
    default_timestamp: ParsedTimestamp | None = None,
) -> Iterator[LogRecord]:
    name = str(record.get("eventName", ""))
    actor, service = _identify_actor(record.get("userIdentity"), user)
    timestamp = _parse_time(record.get("eventTime")) or default_timestamp
    error = str(record.get("errorCode") or "")
    fields = {
        "event": name,
        "actor": actor,
        "service": service,
        "from": record.get("sourceIPAddress", ""),
        "region": record.get("awsRegion", ""),
    }
    kind = "" if record.get("readOnly") is True or _READ_ONLY_EVENT.match(name) else "change"
    if _LIFECYCLE_EVENT.search(name):
        kind = "instance"
    level = "notice" if kind else "info"
    if error:
        fields["error"] = " ".join(filter(None, (error, str(record.get("errorMessage") or ""))))
        kind = "overload" if _CAPACITY_ERROR_PATTERN.search(fields["error"]) else ""
        level = "warning"
    states = _find_affected_instances(record)
    for instance_id in instance_ids:
        states.setdefault(instance_id, {})
    error_suffix = f", refused: {fields['error']}" if error else ""
    if not states:
        parameters = as_mapping(record.get("requestParameters"))
        subject = next((str(parameters[key]) for key in _SUBJECT_PARAMETERS if key in parameters), "")
        text = f"{actor}: {name} {subject}".rstrip() + error_suffix
        yield LogRecord(text, timestamp, level, "cloudtrail", subject, kind=kind, fields=fields)
    if name in _TRANSITIONS and not error:
        fields["became"] = _TRANSITIONS[name]
    for instance, state in states.items():
        change = f" ({state['before']} to {state['state']})" if "before" in state and "state" in state else ""
        text = f"{actor}: {name} {instance}{change}{error_suffix}"
        yield LogRecord(
            text, timestamp, level, "cloudtrail", instance, kind, {**fields, "instance": instance, **state}
        )


def _identify_actor(identity: object, user: str) -> tuple[str, bool]:
    """Return the caller's name, and whether it is an AWS service."""
    principal = as_mapping(identity)
    invoked_by = str(principal.get("invokedBy") or "")
    arn = str(principal.get("arn") or "")
    is_service = invoked_by.endswith(".amazonaws.com") or "/AWSServiceRoleFor" in arn
    if is_service:
        name = user or arn.rpartition("/")[2] or invoked_by.partition(".")[0]
        return ("AutoScaling" if name.lower() == "autoscaling" else name), True
    if principal.get("type") == "Root":
        return "root", False
    return user or str(principal.get("userName") or "") or arn.partition("/")[2] or "somebody", False


def _find_affected_instances(record: Mapping[str, Any]) -> dict[str, dict[str, str]]:
    """Return the previous state, new state and address of each instance in a record."""
    instances: dict[str, dict[str, str]] = {}
    for section in (record.get("requestParameters"), record.get("responseElements")):
        if not isinstance(section, dict):
            continue
        if _INSTANCE_ID_PATTERN.fullmatch(str(section.get("instanceId", ""))):
            instances.setdefault(section["instanceId"], {})
        for entry in as_mappings(as_mapping(section.get("instancesSet")).get("items")):
            if "instanceId" not in entry:
                continue
            state = instances.setdefault(str(entry["instanceId"]), {})
            for key, name in _STATE_FIELDS.items():
                if state_name := as_mapping(entry.get(key)).get("name"):
                    state[name] = str(state_name)
            if entry.get("privateIpAddress"):
                state["address"] = str(entry["privateIpAddress"])
    return instances


def _parse_scaling_activity(item: Item) -> Iterator[LogRecord]:
    """Yield each timestamped decision in an activity's cause, then the activity itself."""
    if "AutoScalingGroupName" not in item or "StartTime" not in item:
        return
    group = str(item["AutoScalingGroupName"])
    cause = str(item.get("Cause", ""))
    common_fields = {**_AUTO_SCALING_FIELDS, "group": group}
    for timestamp, decision in _TIMED_DECISION.findall(cause):
        instance_match = _INSTANCE_ID_PATTERN.search(decision)
        subject = instance_match[0] if instance_match else group
        text = f"AutoScaling, {group}: {' '.join(decision.split()).rstrip('.')}"
        fields = {**common_fields, "reason": decision, **_classify_scaling_cause(decision)}
        yield LogRecord(
            text, parse_iso_timestamp(timestamp), "notice", "autoscaling", subject, "change", fields
        )
    start = _parse_time(item["StartTime"])
    end = _parse_time(item.get("EndTime"))
    description = str(item.get("Description", ""))
    instance_match = _INSTANCE_ID_PATTERN.search(description)
    status = str(item.get("StatusCode", ""))
    if instance_match:
        common_fields["instance"] = instance_match[0]
    if transition := _TRANSITIONS.get(description.split(" ", 1)[0]):
        common_fields["became"] = transition
    failed = status in ("Failed", "Cancelled")
    kind, level = ("unhealthy", "error") if failed else ("instance", "notice")
    if failed and _CAPACITY_ERROR_PATTERN.search(str(item.get("StatusMessage", ""))):
        kind = "overload"
    text = f"AutoScaling, {group}: {description} ({status}). {item.get('StatusMessage') or cause}".strip()
    fields = {**common_fields, "status": status, "reason": cause, **_classify_scaling_cause(cause)}
    fields |= GENERIC_ERROR_CLASSIFIER.classify(text).fields
    subject = instance_match[0] if instance_match else group
    duration_s = max(end.seconds - start.seconds, 0.0) if start and end else 0.0
    yield LogRecord(
        " ".join(text.split()), end or start, level, "autoscaling", subject, kind, fields, duration_s
    )


def _parse_pasted_activity(text: str, instance: str) -> LogRecord:
    """Parse a scaling activity copied from the AWS console. Its cause is on the following lines."""
    decision = _TIMED_DECISION.search(text)
    # The group's name is unknown. This placeholder completes the phrase "the group ..." in findings.
    fields = {**_AUTO_SCALING_FIELDS, "group": "it is in", "instance": instance, "became": "ended"}
    fields |= _classify_scaling_cause(text)
    timestamp = parse_iso_timestamp(decision[1]) if decision else None
    record = LogRecord(
        " ".join(text.split()), timestamp, "notice", "autoscaling", instance, kind="instance", fields=fields
    )
    return record.continued_by(_CAUSE_LINE_PATTERN)


def _classify_scaling_cause(cause: str) -> dict[str, str]:
    return next(({"why": name} for name, pattern in _SCALING_REASONS if pattern.search(cause)), {})


def _parse_eventbridge_event(item: Item) -> Iterator[LogRecord]:
    detail = item.get("detail")
    if not isinstance(detail, dict) or "time" not in item:
        return
    if "eventName" in detail and "eventSource" in detail:
        yield from _convert_cloudtrail_event(detail)
        return
    if "AutoScalingGroupName" in detail and "StartTime" in detail:
        yield from _parse_scaling_activity(detail)
        return
    detail_type = str(item["detail-type"])
    source = str(item.get("source", "aws"))
    resources = str(item.get("resources", ""))
    instance = str(detail.get("instance-id") or detail.get("EC2InstanceId") or "")
    if not instance and (instance_match := _INSTANCE_ID_PATTERN.search(resources)):
        instance = instance_match[0]
    state = str(detail.get("state") or detail.get("instance-action") or "")
    fields = {"event": detail_type, "instance": instance, "state": state, "region": item.get("region", "")}
    if state in _TRANSITIONS:
        fields["became"] = _TRANSITIONS[state]
    kind = "instance" if instance else "change"
    if source == "aws.health":
        kind = "unhealthy"
    parts = (detail_type, instance, state, str(detail.get("eventTypeCode") or detail.get("Cause") or ""))
    level = "warning" if "Interruption" in detail_type or kind == "unhealthy" else "notice"
    text = " ".join(filter(None, parts))
    yield LogRecord(
        text, _parse_time(item["time"]), level, source.removeprefix("aws."), instance, kind, fields
    )


def _parse_reservation(item: Item) -> Iterator[LogRecord]:
    """Parse a reservation of ``describe-instances``."""
    for entry in as_mappings(item["Instances"]):
        if "InstanceId" in entry:
            yield from _parse_instance(entry)


def _parse_instance(item: Item) -> Iterator[LogRecord]:
    if "PrivateIpAddress" not in item and "State" not in item and "Tags" not in item:
        return
    tags = as_mappings(item.get("Tags"))
    name = next((str(tag.get("Value", "")) for tag in tags if tag.get("Key") == "Name"), "")
    state = item.get("State")
    status = str(state.get("Name", "")) if isinstance(state, dict) else str(state or "")
    instance = str(item["InstanceId"])
    yield _make_instance_record(instance, str(item.get("PrivateIpAddress") or ""), name, status)
    if launched_at := _parse_time(item.get("LaunchTime")):
        fields = {"instance": instance, "state": "running", "became": "launched"}
        yield LogRecord(
            f"{instance} was launched", launched_at, "notice", "ec2", instance, "instance", fields
        )
    reason = _TRANSITION_REASON_PATTERN.match(str(item.get("StateTransitionReason") or ""))
    if reason:
        message = str(as_mapping(item.get("StateReason")).get("Message") or "")
        fields = {"instance": instance, "state": status, "reason": message or reason[1]}
        if status in _TRANSITIONS:
            fields["became"] = _TRANSITIONS[status]
        if initiator := _INITIATOR_BY_REASON.get((message or reason[1]).partition(":")[0]):
            fields["by"] = initiator
        text = f"{instance} went {status}: {message or reason[1]}"
        yield LogRecord(
            text, parse_iso_timestamp(reason[2] + "Z"), "notice", "ec2", instance, "instance", fields
        )


def _parse_instance_status(item: Item) -> Iterator[LogRecord]:
    """Parse the status checks and scheduled events of ``describe-instance-status``."""
    instance = str(item.get("InstanceId", ""))
    for check in ("SystemStatus", "InstanceStatus"):
        result = item.get(check)
        if not isinstance(result, dict):
            continue
        status = str(result.get("Status", ""))
        details = as_mappings(result.get("Details"))
        since = next(
            (_parse_time(entry["ImpairedSince"]) for entry in details if entry.get("ImpairedSince")), None
        )
        kind = {"ok": "healthy", "impaired": "unhealthy"}.get(status, "state")
        fields = {"instance": instance, "check": check, "status": status}
        level = "error" if kind == "unhealthy" else "info"
        yield LogRecord(f"{instance}: {check} is {status}", since, level, "ec2", instance, kind, fields)
    for event in as_mappings(item.get("Events")):
        text = f"{instance}: {event.get('Code')} planned: {event.get('Description')}"
        fields = {"instance": instance, "event": event.get("Code", "")}
        yield LogRecord(
            text, _parse_time(event.get("NotBefore")), "warning", "ec2", instance, "instance", fields
        )


def _parse_target_health(item: Item) -> Iterator[LogRecord]:
    """Parse a target of ``elbv2 describe-target-health``."""
    target = item.get("Target")
    health = item["TargetHealth"]
    if isinstance(target, dict) and isinstance(health, dict):
        subject = str(target.get("Id", ""))
        state = str(health.get("State", ""))
        kind = {"healthy": "healthy", "unhealthy": "unhealthy"}.get(state, "state")
        text = f"the load balancer reports {subject} as {state} {health.get('Description') or ''}".strip()
        level = "warning" if kind == "unhealthy" else "info"
        yield LogRecord(
            text, None, level, "elb", subject, kind, {"state": state, "reason": health.get("Reason", "")}
        )


def _parse_console_output(item: Item) -> Iterator[LogRecord]:
    """Yield each line of ``get-console-output`` as a wrapped log line."""
    if "InstanceId" in item:
        instance = str(item["InstanceId"])
        for line in str(item["Output"] or "").splitlines():
            if line.strip():
                yield LogRecord(line, None, "", "console", instance, wrapped_line=line)


def _parse_cloudwatch_event(item: Item) -> Iterator[LogRecord]:
    """Parse a CloudWatch Logs event, which wraps another program's line."""
    if "message" in item and isinstance(item.get("timestamp"), int):
        line = str(item["message"])
        timestamp = ParsedTimestamp(item["timestamp"] / 1000, 1e-3)
        yield LogRecord(
            line, timestamp, "", "cloudwatch", str(item.get("logStreamName", "")), wrapped_line=line
        )


_PARSERS_BY_KEY = {
    "CloudTrailEvent": _parse_lookup_event,
    "eventName": _parse_trail_record,
    "ActivityId": _parse_scaling_activity,
    "detail-type": _parse_eventbridge_event,
    "Instances": _parse_reservation,
    "SystemStatus": _parse_instance_status,
    "TargetHealth": _parse_target_health,
    "Output": _parse_console_output,
    "ingestionTime": _parse_cloudwatch_event,
    "InstanceId": _parse_instance,
}
"""The parser for each type of object, by a key that identifies the type."""


def _parse_instance_row(cells: Mapping[str, str]) -> LogRecord:
    """Parse a row of an instance table, identifying the cells by their format."""
    instance = address = name = state = ""
    for heading, cell in cells.items():
        if _INSTANCE_ID_PATTERN.fullmatch(cell):
            instance = instance or cell
        elif _IPV4_PATTERN.match(cell):
            address = address or cell
        elif cell in _INSTANCE_STATES:
            state = cell
        elif heading in ("name", "hostname", "machine", "node") or (
            heading.isdigit()
            and not name
            and re.match(r"(?!None$)[a-z][\w.-]*$", cell)
            and not _is_aws_identifier(cell)
        ):
            name = cell if cell not in ("-", "None", "<none>") else ""
    return _make_instance_record(instance, address, name, state)


def _parse_text_output(object_type: str, text: str) -> LogRecord | None:
    """Parse ``--output text``. Its columns have no names, so they are identified by their format."""
    cells = text.split("\n")[0].split("\t")[1:]
    times = [cell for cell in cells if re.match(r"\d{4}-\d\d-\d\dT", cell)]
    records: list[LogRecord] = []
    if object_type == "RESERVATIONS":
        records = [LogRecord(text.replace("\t", " "), None, "info", "ec2")]
    elif object_type == "EVENTS":
        record = next((cell for cell in cells if cell[:1] == "{"), "")
        records = list(_parse_lookup_event({"CloudTrailEvent": record}))
    elif object_type == "ACTIVITIES" and times:
        activity = {"AutoScalingGroupName": cells[1] if len(cells) > 1 else "", "StartTime": times[-1]}
        activity["EndTime"] = times[0] if len(times) > 1 else ""
        activity["Cause"] = next((cell for cell in cells if cell.startswith("At ")), "")
        activity["Description"] = next(
            (cell for cell in cells if cell.startswith(("Launching", "Terminating"))), ""
        )
        activity["StatusCode"] = next((cell for cell in cells if cell in _ACTIVITY_STATUSES), "")
        records = list(_parse_scaling_activity(activity))
    elif any(_INSTANCE_ID_PATTERN.fullmatch(cell) for cell in cells):
        instance = next(cell for cell in cells if _INSTANCE_ID_PATTERN.fullmatch(cell))
        address = next((cell for cell in cells if _IPV4_PATTERN.match(cell)), "")
        name = re.search(r"\nTAGS\tName\t([^\t\n]+)", text)
        state = re.search(r"\n(?:INSTANCE)?STATE\t\d+\t([a-z-]+)", text)
        records = [
            _make_instance_record(instance, address, name[1] if name else "", state[1] if state else "")
        ]
        if failed := re.search(r"\n(SYSTEMSTATUS|INSTANCESTATUS)\timpaired", text):
            fields = {"instance": instance, "check": failed[1], "status": "impaired"}
            text = f"{instance}: {failed[1]} is impaired"
            records = [LogRecord(text, None, "error", "ec2", instance, "unhealthy", fields)]
    return records[-1]._replace(continuation=_TEXT_OUTPUT_CONTINUATION) if records else None


def _is_aws_identifier(cell: str) -> bool:
    """Return whether a cell is a zone (``us-east-1b``), an instance type (``m6i.large``) or a resource ID."""
    return bool(re.match(r"[a-z]{2}-[a-z-]+-\d[a-z]?$|[a-z]\w*\.\w+$|(?:ami|vpc|subnet|sg|eni|vol)-", cell))


def _make_instance_record(instance: str, address: str, name: str, state: str) -> LogRecord:
    fields = {"instance": instance, "address": address, "name": name, "state": state}
    text = f"{instance} is {name or 'a machine without a name'}" + (f" at {address}" if address else "")
    return LogRecord(text + (f", {state}" if state else ""), None, "info", "ec2", instance, "state", fields)


def _parse_flow_log(
    interface: str,
    source: str,
    target: str,
    source_port: str,
    port: str,
    protocol: str,
    packets: str,
    size: str,
    start: str,
    end: str,
    action: str,
    status: str,
) -> LogRecord:
    """Build a record from the fields of a VPC flow log line."""
    timestamp = ParsedTimestamp(float(end), 1.0)
    duration_s = max(float(end) - float(start), 0.0)
    if status == "SKIPDATA":
        text = f"flows of {interface} were not recorded"
        return LogRecord(text, timestamp, "warning", "vpc", interface, "gap", duration_s=duration_s)
    if status == "NODATA":
        return LogRecord(
            f"no traffic at {interface}", timestamp, "info", "vpc", interface, duration_s=duration_s
        )
    protocol_name = _PROTOCOLS.get(protocol, f"protocol {protocol}")
    sizes = {"port": _parse_count(port), "packets": _parse_count(packets), "bytes": _parse_count(size)}
    fields = {"source": source, "target": target, "protocol": protocol_name, **sizes}
    verdict = "kept out" if action == "REJECT" else "let through"
    text = f"{verdict}: {packets} packets {protocol_name} from {source}:{source_port} to {target}:{port}"
    kind = "blocked" if action == "REJECT" else ""
    return LogRecord(
        text, timestamp, "warning" if kind else "info", "vpc", interface, kind, fields, duration_s
    )


def _parse_count(text: str) -> int:
    return int(text) if text.isdigit() else 0


def _parse_time(value: object) -> ParsedTimestamp | None:
    """Parse an AWS time: an RFC 3339 string or Unix seconds."""
    if isinstance(value, (int, float)) and not isinstance(value, bool):
        return ParsedTimestamp(float(value), 1e-3)
    return parse_iso_timestamp(str(value)) if value else None
