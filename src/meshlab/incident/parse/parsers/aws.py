"""AWS: who changed what (CloudTrail), what a group of instances did by itself, and which machine is which instance.

Shapes are those that the AWS CLI prints and the services deliver: CloudTrail record contents 1.08 to 1.11,
``describe-scaling-activities``, EventBridge, ``describe-instances``, ``describe-instance-status``,
``get-console-output``, CloudWatch Logs, VPC flow logs version 2 to 5.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

import orjson

from meshlab.incident.parse.parsers.classifier import FAILURES
from meshlab.incident.parse.parsers.interface import Family, Item, LogRecord, objects, within
from meshlab.incident.parse.timestamps import Stamp, full

_INSTANCE = re.compile(r"i-[0-9a-f]{8}(?:[0-9a-f]{9})?(?![\w-])")
_ADDRESS = re.compile(r"(?:\d{1,3}\.){3}\d{1,3}$")
_BY = {
    "Client.UserInitiatedShutdown": "request",
    "User initiated": "request",
    "Client.InstanceInitiatedShutdown": "itself",
    "Server.ScheduledStop": "aws",
    "Server.InternalError": "aws",
    "Server.InsufficientInstanceCapacity": "aws",
    "Server.SpotInstanceTermination": "aws",
    "Server.SpotInstanceShutdown": "aws",
}
"""Who ended an instance, by the reason that it gives (StateReason in the EC2 API)."""
_STATES = ("pending", "running", "stopping", "stopped", "shutting-down", "terminated")
_STATUSES = ("Successful", "InProgress", "Failed", "Cancelled", "PreInService", "WaitingForInstanceId")
_LIFE = re.compile(r"(?:Run|Start|Stop|Reboot|Terminate)Instances?|BidEvicted|SpotInstance|CreateFleet")
_LOOKS = re.compile(
    r"Describe|Get|List|Head|Lookup|Search|Select|Query|Scan|BatchGet|AssumeRole|Decrypt|Generate"
)
_CAPACITY = re.compile(r"(?i:capacity|limit ?exceeded|throttl|too many requests|quota)")
_SAID = re.compile(r"At (\d{4}-\d\d-\d\dT[\d:.]+Z),? (.*?)(?=\s+At \d{4}-\d\d-\d\dT|\s*$)", re.S)
_CAUSE = re.compile(r"\W*Cause\b|\s*At \d{4}-")
_WHY = (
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
"""Why a group launches or ends an instance, by the words of its cause; the first that is found is what began it.

``gone``: somebody else had ended the instance, and the group only saw it. What all causes say, "a difference between
desired and actual capacity", is no reason: it is what the reason led to. Words as the service writes them (user guide:
"View the reason for health check failures", and activities that people posted).
"""
_BECAME = {
    **dict.fromkeys(("terminated", "shutting-down", "TerminateInstances", "BidEvictedEvent"), "ended"),
    **dict.fromkeys(("TerminateInstanceInAutoScalingGroup", "Terminating"), "ended"),
    **dict.fromkeys(("stopped", "stopping", "StopInstances"), "stopped"),
    **dict.fromkeys(("running", "pending", "RunInstances", "StartInstances", "Launching"), "launched"),
    "RebootInstances": "rebooted",
}
"""What became of an instance, by its state, by the call that was made, or by what a group did."""
_REASON = re.compile(r"(.*?) \((\d{4}-\d\d-\d\d \d\d:\d\d:\d\d) (?:GMT|UTC)\)")
_FLOW = re.compile(
    r"[2-9] (?:\d{12}|unknown) (eni-\w+) (\S+) (\S+) (\S+) (\S+) (\S+) (\S+) (\S+) (\d{9,11}) (\d{9,11}) "
    r"(ACCEPT|REJECT|-) (OK|NODATA|SKIPDATA)(?: |$)"
)
_TEXT = re.compile(r"(RESERVATIONS|INSTANCES|ACTIVITIES|EVENTS|INSTANCESTATUSES)\t")
_TEXT_MORE = re.compile(
    r"(?!INSTANCES\t|ACTIVITIES\t|EVENTS\t|INSTANCESTATUSES\t|RESERVATIONS\t)[A-Z]{3,}(?:\t|$)"
)
"""``--output text``: a line per object, what is in it on lines of its own below, and no names of the columns."""
_PROTOCOLS = {"1": "ICMP", "6": "TCP", "17": "UDP"}
_ABOUT = (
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
"""What a request names, where it names no instance."""


class Aws(Family):
    """What AWS recorded, and what it says of the instances."""

    name = "aws"

    def line(self, text: str) -> LogRecord | None:
        if "Terminating EC2 instance: " in text and (named := _INSTANCE.search(text)):
            return _copied(text, named[0])
        if text[1:2] == " " and (match := _FLOW.match(text)):
            return _flow(*match.groups())
        if "\t" in text and (match := _TEXT.match(text)):
            return _as_text(match[1], text)
        if text[:2] == "i-" or "\ti-" in text or "  i-" in text:
            parts = re.split(r"\t+| {2,}", text.strip())
            if len(parts) < 12 and any(_INSTANCE.fullmatch(part) for part in parts):
                return _listed({str(place): part for place, part in enumerate(parts)})
        return None

    def row(self, cells: Mapping[str, str]) -> LogRecord | None:
        return _listed(cells) if any(_INSTANCE.fullmatch(cell) for cell in cells.values()) else None

    def item(self, item: Item) -> Iterable[LogRecord] | None:
        for key, read in _ITEMS.items():
            if key in item:
                found = list(read(item))
                if found:
                    return found
        return None


def _lookup(item: Item) -> Iterator[LogRecord]:
    """Reads an event of ``cloudtrail lookup-events``: the record is in it, as text."""
    try:
        record = orjson.loads(str(item["CloudTrailEvent"]))
    except ValueError:
        record = {"eventName": item.get("EventName", ""), "readOnly": item.get("ReadOnly") == "true"}
    if not isinstance(record, dict):
        return
    named = [
        str(one.get("ResourceName"))
        for one in objects(item.get("Resources"))
        if one.get("ResourceType") == "AWS::EC2::Instance"
    ]
    yield from _event(record, str(item.get("Username") or ""), named, _when(item.get("EventTime")))


def _record(item: Item) -> Iterator[LogRecord]:
    """Reads a record of CloudTrail as its files hold it."""
    if "eventSource" in item and "eventTime" in item:
        yield from _event(item)


def _event(
    record: Mapping[str, Any], user: str = "", named: Iterable[str] = (), when: Stamp | None = None
) -> Iterator[LogRecord]:
    name = str(record.get("eventName", ""))
    actor, service = _actor(record.get("userIdentity"), user)
    stamp = _when(record.get("eventTime")) or when
    error = str(record.get("errorCode") or "")
    told = {
        "event": name,
        "actor": actor,
        "service": service,
        "from": record.get("sourceIPAddress", ""),
        "region": record.get("awsRegion", ""),
    }
    kind = "" if record.get("readOnly") is True or _LOOKS.match(name) else "change"
    if _LIFE.search(name):
        kind = "instance"
    level = "notice" if kind else "info"
    if error:
        told["error"] = " ".join(filter(None, (error, str(record.get("errorMessage") or ""))))
        kind = "overload" if _CAPACITY.search(told["error"]) else ""
        level = "warning"
    states = _touched(record)
    for one in named:
        states.setdefault(one, {})
    failed = f", refused: {told['error']}" if error else ""
    if not states:
        about = within(record.get("requestParameters"))
        of = next((str(about[key]) for key in _ABOUT if key in about), "")
        yield LogRecord(f"{actor}: {name} {of}".rstrip() + failed, stamp, level, "cloudtrail", of, kind, told)
    if name in _BECAME and not error:
        told["became"] = _BECAME[name]
    for instance, state in states.items():
        change = f" ({state['before']} to {state['state']})" if "before" in state and "state" in state else ""
        text = f"{actor}: {name} {instance}{change}{failed}"
        yield LogRecord(
            text, stamp, level, "cloudtrail", instance, kind, {**told, "instance": instance, **state}
        )


def _actor(identity: object, user: str) -> tuple[str, bool]:
    """Gives who did it, and whether that was a service of AWS by itself."""
    who = within(identity)
    invoked = str(who.get("invokedBy") or "")
    arn = str(who.get("arn") or "")
    service = invoked.endswith(".amazonaws.com") or "/AWSServiceRoleFor" in arn
    if service:
        name = user or arn.rpartition("/")[2] or invoked.partition(".")[0]
        return ("AutoScaling" if name.lower() == "autoscaling" else name), True
    if who.get("type") == "Root":
        return "root", False
    return user or str(who.get("userName") or "") or arn.partition("/")[2] or "somebody", False


def _touched(record: Mapping[str, Any]) -> dict[str, dict[str, str]]:
    """Gives the instances that a record names, each with its states before and after, and its address."""
    found: dict[str, dict[str, str]] = {}
    for part in (record.get("requestParameters"), record.get("responseElements")):
        if not isinstance(part, dict):
            continue
        if _INSTANCE.fullmatch(str(part.get("instanceId", ""))):
            found.setdefault(part["instanceId"], {})
        for one in objects(within(part.get("instancesSet")).get("items")):
            if "instanceId" not in one:
                continue
            state = found.setdefault(str(one["instanceId"]), {})
            for key, name in (
                ("previousState", "before"),
                ("currentState", "state"),
                ("instanceState", "state"),
            ):
                if told := within(one.get(key)).get("name"):
                    state[name] = str(told)
            if one.get("privateIpAddress"):
                state["address"] = str(one["privateIpAddress"])
    return found


def _activity(item: Item) -> Iterator[LogRecord]:
    """Reads what an Auto Scaling group did: the activity, and each decision that its cause tells with a time."""
    if "AutoScalingGroupName" not in item or "StartTime" not in item:
        return
    group = str(item["AutoScalingGroupName"])
    cause = str(item.get("Cause", ""))
    told = {"actor": "AutoScaling", "service": True, "group": group}
    for when, what in _SAID.findall(cause):
        named = _INSTANCE.search(what)
        of = named[0] if named else group
        text = f"AutoScaling, {group}: {' '.join(what.split()).rstrip('.')}"
        fields = {**told, "reason": what, **_why(what)}
        yield LogRecord(text, full(when), "notice", "autoscaling", of, "change", fields)
    begun = _when(item["StartTime"])
    ended = _when(item.get("EndTime"))
    said = str(item.get("Description", ""))
    named = _INSTANCE.search(said)
    status = str(item.get("StatusCode", ""))
    if named:
        told["instance"] = named[0]
    if became := _BECAME.get(said.split(" ", 1)[0]):
        told["became"] = became
    failed = status in ("Failed", "Cancelled")
    kind = "instance"
    if failed:
        kind = "overload" if _CAPACITY.search(str(item.get("StatusMessage", ""))) else "unhealthy"
    text = f"AutoScaling, {group}: {said} ({status}). {item.get('StatusMessage') or cause}".strip()
    took = ended.seconds - begun.seconds if begun and ended else 0.0
    yield LogRecord(
        " ".join(text.split()),
        ended or begun,
        "error" if failed else "notice",
        "autoscaling",
        named[0] if named else group,
        kind,
        {**told, "status": status, "reason": cause, **_why(cause), **FAILURES.of(text).fields},
        max(took, 0.0),
    )


def _copied(text: str, instance: str) -> LogRecord:
    """Gives an activity of a group that was copied from the console: its cause stands below."""
    said = _SAID.search(text)
    fields = {
        "actor": "AutoScaling",
        "service": True,
        "group": "it is in",
        "instance": instance,
        "became": "ended",
    }
    fields |= _why(text)
    stamp = full(said[1]) if said else None
    return LogRecord(
        " ".join(text.split()), stamp, "notice", "autoscaling", instance, "instance", fields, more=_CAUSE
    )


def _why(cause: str) -> dict[str, str]:
    return next(({"why": name} for name, words in _WHY if words.search(cause)), {})


def _bridged(item: Item) -> Iterator[LogRecord]:
    """Reads an event of EventBridge."""
    detail = item.get("detail")
    if not isinstance(detail, dict) or "time" not in item:
        return
    if "eventName" in detail and "eventSource" in detail:
        yield from _event(detail)
        return
    if "AutoScalingGroupName" in detail and "StartTime" in detail:
        yield from _activity(detail)
        return
    what = str(item["detail-type"])
    source = str(item.get("source", "aws"))
    resources = str(item.get("resources", ""))
    instance = str(detail.get("instance-id") or detail.get("EC2InstanceId") or "")
    if not instance and (named := _INSTANCE.search(resources)):
        instance = named[0]
    state = str(detail.get("state") or detail.get("instance-action") or "")
    fields = {"event": what, "instance": instance, "state": state, "region": item.get("region", "")}
    if state in _BECAME:
        fields["became"] = _BECAME[state]
    kind = "unhealthy" if source == "aws.health" else "instance" if instance else "change"
    parts = (what, instance, state, str(detail.get("eventTypeCode") or detail.get("Cause") or ""))
    level = "warning" if "Interruption" in what or kind == "unhealthy" else "notice"
    text = " ".join(filter(None, parts))
    yield LogRecord(text, _when(item["time"]), level, source.removeprefix("aws."), instance, kind, fields)


def _instances(item: Item) -> Iterator[LogRecord]:
    """Reads a reservation of ``describe-instances``."""
    for one in objects(item["Instances"]):
        if "InstanceId" in one:
            yield from _instance(one)


def _instance(one: Item) -> Iterator[LogRecord]:
    if "PrivateIpAddress" not in one and "State" not in one and "Tags" not in one:
        return
    tags = objects(one.get("Tags"))
    name = next((str(tag.get("Value", "")) for tag in tags if tag.get("Key") == "Name"), "")
    state = one.get("State")
    status = str(state.get("Name", "")) if isinstance(state, dict) else str(state or "")
    instance = str(one["InstanceId"])
    yield _known(instance, str(one.get("PrivateIpAddress") or ""), name, status)
    if launched := _when(one.get("LaunchTime")):
        fields = {"instance": instance, "state": "running", "became": "launched"}
        yield LogRecord(f"{instance} was launched", launched, "notice", "ec2", instance, "instance", fields)
    reason = _REASON.match(str(one.get("StateTransitionReason") or ""))
    if reason:
        why = one.get("StateReason")
        told = str(why.get("Message") or "") if isinstance(why, dict) else ""
        fields = {"instance": instance, "state": status, "reason": told or reason[1]}
        if status in _BECAME:
            fields["became"] = _BECAME[status]
        if by := _BY.get((told or reason[1]).partition(":")[0]):
            fields["by"] = by
        text = f"{instance} went {status}: {told or reason[1]}"
        yield LogRecord(text, full(reason[2] + "Z"), "notice", "ec2", instance, "instance", fields)


def _checked(item: Item) -> Iterator[LogRecord]:
    """Reads an instance of ``describe-instance-status``: its checks, and what is planned for it."""
    instance = str(item.get("InstanceId", ""))
    for check in ("SystemStatus", "InstanceStatus"):
        found = item.get(check)
        if not isinstance(found, dict):
            continue
        status = str(found.get("Status", ""))
        details = objects(found.get("Details"))
        since = next((_when(one["ImpairedSince"]) for one in details if one.get("ImpairedSince")), None)
        kind = {"ok": "healthy", "impaired": "unhealthy"}.get(status, "state")
        fields = {"instance": instance, "check": check, "status": status}
        level = "error" if kind == "unhealthy" else "info"
        yield LogRecord(f"{instance}: {check} is {status}", since, level, "ec2", instance, kind, fields)
    for event in objects(item.get("Events")):
        text = f"{instance}: {event.get('Code')} planned: {event.get('Description')}"
        fields = {"instance": instance, "event": event.get("Code", "")}
        yield LogRecord(text, _when(event.get("NotBefore")), "warning", "ec2", instance, "instance", fields)


def _target(item: Item) -> Iterator[LogRecord]:
    """Reads a target of ``elbv2 describe-target-health``."""
    target = item.get("Target")
    health = item["TargetHealth"]
    if isinstance(target, dict) and isinstance(health, dict):
        of = str(target.get("Id", ""))
        state = str(health.get("State", ""))
        kind = {"healthy": "healthy", "unhealthy": "unhealthy"}.get(state, "state")
        text = f"the load balancer reports {of} as {state} {health.get('Description') or ''}".strip()
        level = "warning" if kind == "unhealthy" else "info"
        yield LogRecord(
            text, None, level, "elb", of, kind, {"state": state, "reason": health.get("Reason", "")}
        )


def _console(item: Item) -> Iterator[LogRecord]:
    """Reads ``get-console-output``: each line of it is one that the machine wrote."""
    if "InstanceId" in item:
        instance = str(item["InstanceId"])
        for line in str(item["Output"] or "").splitlines():
            if line.strip():
                yield LogRecord(line, None, "", "console", instance, inner=line)


def _logged(item: Item) -> Iterator[LogRecord]:
    """Reads an event of CloudWatch Logs, which carries a line of somebody."""
    if "message" in item and isinstance(item.get("timestamp"), int):
        line = str(item["message"])
        stamp = Stamp(item["timestamp"] / 1000, 1e-3)
        yield LogRecord(line, stamp, "", "cloudwatch", str(item.get("logStreamName", "")), inner=line)


_ITEMS = {
    "CloudTrailEvent": _lookup,
    "eventName": _record,
    "ActivityId": _activity,
    "detail-type": _bridged,
    "Instances": _instances,
    "SystemStatus": _checked,
    "TargetHealth": _target,
    "Output": _console,
    "ingestionTime": _logged,
    "InstanceId": _instance,
}
"""What reads an object, by a key that only it has."""


def _listed(cells: Mapping[str, str]) -> LogRecord:
    """Gives what a row of a list of instances says; its cells are known by what they look like."""
    instance = address = name = state = ""
    for heading, cell in cells.items():
        if _INSTANCE.fullmatch(cell):
            instance = instance or cell
        elif _ADDRESS.match(cell):
            address = address or cell
        elif cell in _STATES:
            state = cell
        elif heading in ("name", "hostname", "machine", "node") or (
            heading.isdigit()
            and not name
            and re.match(r"(?!None$)[a-z][\w.-]*$", cell)
            and not _is_place(cell)
        ):
            name = cell if cell not in ("-", "None", "<none>") else ""
    return _known(instance, address, name, state)


def _as_text(what: str, text: str) -> LogRecord | None:
    """Gives what ``--output text`` says: its columns have no names, so each is known by what it looks like."""
    cells = text.split("\n")[0].split("\t")[1:]
    times = [cell for cell in cells if re.match(r"\d{4}-\d\d-\d\dT", cell)]
    found: list[LogRecord] = []
    if what == "RESERVATIONS":
        found = [LogRecord(text.replace("\t", " "), None, "info", "ec2")]
    elif what == "EVENTS":
        record = next((cell for cell in cells if cell[:1] == "{"), "")
        found = list(_lookup({"CloudTrailEvent": record}))
    elif what == "ACTIVITIES" and times:
        told = {"AutoScalingGroupName": cells[1] if len(cells) > 1 else "", "StartTime": times[-1]}
        told["EndTime"] = times[0] if len(times) > 1 else ""
        told["Cause"] = next((cell for cell in cells if cell.startswith("At ")), "")
        told["Description"] = next(
            (cell for cell in cells if cell.startswith(("Launching", "Terminating"))), ""
        )
        told["StatusCode"] = next((cell for cell in cells if cell in _STATUSES), "")
        found = list(_activity(told))
    elif any(_INSTANCE.fullmatch(cell) for cell in cells):
        instance = next(cell for cell in cells if _INSTANCE.fullmatch(cell))
        address = next((cell for cell in cells if _ADDRESS.match(cell)), "")
        name = re.search(r"\nTAGS\tName\t([^\t\n]+)", text)
        state = re.search(r"\n(?:INSTANCE)?STATE\t\d+\t([a-z-]+)", text)
        found = [_known(instance, address, name[1] if name else "", state[1] if state else "")]
        if failed := re.search(r"\n(SYSTEMSTATUS|INSTANCESTATUS)\timpaired", text):
            fields = {"instance": instance, "check": failed[1], "status": "impaired"}
            text = f"{instance}: {failed[1]} is impaired"
            found = [LogRecord(text, None, "error", "ec2", instance, "unhealthy", fields)]
    return found[-1]._replace(more=_TEXT_MORE) if found else None


def _is_place(cell: str) -> bool:
    """Tells whether a word names a zone (``us-east-1b``), a kind of instance (``m6i.large``) or another object."""
    return bool(re.match(r"[a-z]{2}-[a-z-]+-\d[a-z]?$|[a-z]\w*\.\w+$|(?:ami|vpc|subnet|sg|eni|vol)-", cell))


def _known(instance: str, address: str, name: str, state: str) -> LogRecord:
    fields = {"instance": instance, "address": address, "name": name, "state": state}
    text = f"{instance} is {name or 'a machine without a name'}" + (f" at {address}" if address else "")
    return LogRecord(text + (f", {state}" if state else ""), None, "info", "ec2", instance, "state", fields)


def _flow(
    interface: str,
    source: str,
    target: str,
    source_port: str,
    port: str,
    protocol: str,
    packets: str,
    size: str,
    begun: str,
    ended: str,
    action: str,
    status: str,
) -> LogRecord:
    """Gives what a line of a VPC flow log says."""
    stamp = Stamp(float(ended), 1.0)
    took = max(float(ended) - float(begun), 0.0)
    if status == "SKIPDATA":
        text = f"flows of {interface} were not recorded"
        return LogRecord(text, stamp, "warning", "vpc", interface, "gap", took=took)
    if status == "NODATA":
        return LogRecord(f"no traffic at {interface}", stamp, "info", "vpc", interface, took=took)
    by = _PROTOCOLS.get(protocol, f"protocol {protocol}")
    sizes = {"port": _count(port), "packets": _count(packets), "bytes": _count(size)}
    fields = {"source": source, "target": target, "protocol": by, **sizes}
    what = "kept out" if action == "REJECT" else "let through"
    text = f"{what}: {packets} packets {by} from {source}:{source_port} to {target}:{port}"
    kind = "blocked" if action == "REJECT" else ""
    return LogRecord(text, stamp, "warning" if kind else "info", "vpc", interface, kind, fields, took)


def _count(text: str) -> int:
    return int(text) if text.isdigit() else 0


def _when(when: object) -> Stamp | None:
    """Gives a time as AWS writes it: RFC 3339, or seconds as a number."""
    if isinstance(when, (int, float)) and not isinstance(when, bool):
        return Stamp(float(when), 1e-3)
    return full(str(when)) if when else None
