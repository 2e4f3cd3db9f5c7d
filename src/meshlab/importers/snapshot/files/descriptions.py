"""Rebuild partial objects, and their Events, from the output of `kubectl describe`.

A description is parsed into a `Row` of its ``Key: value`` fields. A field's value includes the indented lines below it,
and can be parsed again as a section. The fields identify the kind, whose builder returns the shape of the API's JSON.
"""

import re
import textwrap
from collections.abc import Callable, Iterator
from datetime import UTC
from email.utils import parsedate_to_datetime
from itertools import pairwise, zip_longest

from meshlab.base.errors import InputError
from meshlab.base.parsing import JSON_LIMITS
from meshlab.base.parsing.columns import split_cells
from meshlab.importers.snapshot.files.export import Export
from meshlab.importers.snapshot.files.tables import (
    Object,
    Row,
    parse_key_values,
    parse_leading_int,
    role_labels,
    row_record,
    strip_placeholder,
)
from meshlab.importers.snapshot.records import Detail, Record, kubernetes_record

DESCRIPTION_START = re.compile(r"^Name:[ \t]+\S+ *\n(?=[A-Z]\w+:)", re.MULTILINE)
_POD_REQUESTS = re.compile(
    r" +(?P<namespace>\S+) +(?P<name>\S+) +(?P<cpu>\S+) \(\d+%\) +\S+ \(\d+%\) +(?P<memory>\S+) \(\d+%\)"
)
_CONDITION_TABLE = re.compile(r"^ +(Type +Status\b.*)((?:\n +\S.*)*)", re.MULTILINE)
_EVENT = re.compile(
    r" +(Normal|Warning) +(\S+) +(\S+(?: \(x[^)]*\))?) {2,}+(?:([\w./-]+(?:, \S+)?)(?: {2,}|$))?(.*)"
)
"""Captures the `_EVENT_COLUMNS`."""
_EVENT_COLUMNS = ("TYPE", "REASON", "LAST SEEN", "SOURCE", "MESSAGE")
_TERMINATION_MESSAGE = re.compile(
    r"^ {6}Message:.*(?:\n(?! {6}(?:Exit Code|Message):| {4}(?:Last State|Ready):).*)*(?=\n {6}Exit Code:)",
    re.MULTILINE,
)
_PORT = re.compile(r"(?P<number>\d{1,5})/(?P<protocol>\w+)(?: \((?P<name>[\w-]+)\))?")
_SERVICE_PORT = re.compile(r"^Port: +(\S+) +(\d{1,5})/(\w+) *\nTargetPort: +([\w-]{1,15})/", re.MULTILINE)
_ENDPOINTS = re.compile(r"^Endpoints: *(.*)", re.MULTILINE)
_BARE_ADDRESS = re.compile(r"\d{1,3}(?:\.\d{1,3}){3}")
_QUOTA_ROW = re.compile(r"^([a-z][\w./-]*) +(\d\S*) +(\d\S*) *$", re.MULTILINE)
_CONTROLLER_FIELDS = {
    "StrategyType": "Deployment",
    "Desired Number of Nodes Scheduled": "DaemonSet",
    "Volume Claims": "StatefulSet",
    "Replicas": "ReplicaSet",
}
"""The field that identifies each kind; the first match counts."""


def read_descriptions(content: str, export: Export, offset: int = 0) -> None:
    """Add every description in a text that starts after line `offset`."""
    starts = [match.start() for match in DESCRIPTION_START.finditer(content)]
    records: list[Record] = []
    unsupported_lines = []
    timer = JSON_LIMITS.with_env_overrides().start_timer(export.file)
    line = offset + 1
    position = 0
    for start, end in pairwise([*starts, len(content)]):
        line += content.count("\n", position, start)
        position = start
        try:
            timer.check(line)
        except InputError as error:
            export.add_error(error, (record.kind for record in records))
            break
        block_records = records_from_description(content[start:end], export.file, line)
        records += block_records
        if not block_records:
            unsupported_lines.append(line)
    if unsupported_lines:
        note = f"unsupported descriptions ({len(unsupported_lines)}); export with `-o json`"
        export.notes.append(f"{export.file}:{unsupported_lines[0]}: {note}")
    export.add_unlisted(records)


def records_from_description(block: str, file: str, line: int = 1) -> list[Record]:
    """Return the object of one description, followed by a node's pods and the Events; empty for other kinds."""
    block = _TERMINATION_MESSAGE.sub(_indent_message, block.expandtabs())
    subject = _parse_object(block, file, line)
    if subject is None:
        return []
    records = [subject]
    heading = ""
    message_column = None
    for line_number, row in enumerate(block.split("\n"), line):
        if row[:1].strip() and heading != "Events":  # Events come last, and their messages can span lines.
            heading = row.partition(":")[0]
        elif heading == "Non-terminated Pods" and (requests := _POD_REQUESTS.match(row)):
            pod = _pod_on_node(requests, subject.name)
            records.append(kubernetes_record("Pod", pod, file, line_number, Detail.REQUESTS))
        elif heading == "Events" and row.split()[:2] == ["Type", "Reason"]:
            message_column = row.find("Message")
        elif heading == "Events" and (match := _EVENT.match(row)):
            cells = dict(zip(_EVENT_COLUMNS, match.groups(""), strict=True))
            source_column = match.start(_EVENT_COLUMNS.index("SOURCE") + 1)
            if cells["SOURCE"] and source_column == message_column:  # The From cell is empty.
                cells.update(SOURCE="", MESSAGE=row[message_column:])
            cells["OBJECT"] = f"{subject.kind}/{subject.name}"
            cells["NAMESPACE"] = subject.namespace or "default"
            if event := row_record(cells, file, line_number):
                records.append(event)
    return records


def _indent_message(message: re.Match[str]) -> str:
    """Indent the later lines of a container's termination message, which would otherwise end its section."""
    return message[0].replace("\n", "\n" + " " * 8)


def _parse_object(block: str, file: str, line: int) -> Record | None:
    fields = _parse_fields(block)
    controller = next((kind for key, kind in _CONTROLLER_FIELDS.items() if key in fields), "")
    if "\nData\n====" in block:  # The unindented content of a ConfigMap can look like any field.
        return None
    if "Roles" in fields or "System Info" in fields:
        kind = "Node"
        data = _build_node(fields)
    elif "Containers" in fields or {"Node", "Status"} <= fields.keys():
        kind = "Pod"
        data = _build_pod(fields)
    elif controller and fields.keys() & {"Pod Template", "Pods Status"}:
        kind = controller
        data = _build_controller(controller, fields)
    elif {"Selector", "Type", "IP"} <= fields.keys():
        kind = "Service"
        data = _build_service(fields, block)
    elif re.search(r"^Resource +Used +Hard", block, re.MULTILINE):
        kind = "ResourceQuota"
        data = _build_quota(fields, block)
    elif "Used By" in fields:
        return row_record(fields, file, line, "PersistentVolumeClaim")
    else:
        return None
    data["status"]["conditions"] = _parse_conditions(block)
    return kubernetes_record(kind, data, file, line, Detail.DESCRIBED)


def _parse_fields(block: str) -> Row:
    """Split ``Key: value`` lines. Indented lines belong to the key above them."""
    fields: Row = {}
    for entry in re.split(r"\n(?=\S)", block):
        first_line, _, continuation = entry.partition("\n")
        key, _, value = first_line.partition(":")
        fields.setdefault(key, strip_placeholder(f"{value.strip()}\n{textwrap.dedent(continuation)}".strip()))
    return fields


def _parse_section(fields: Row, key: str) -> Row:
    return _parse_fields(fields[key]) if fields.get(key) else {}


def _build_entries(fields: Row, key: str, build: Callable[[str, Row], Object]) -> list[Object]:
    return [build(name, _parse_fields(block)) for name, block in _parse_section(fields, key).items()]


def _convert_timestamp(printed: str) -> str | None:
    """Convert an RFC 1123 time to RFC 3339. The year 1 means that it is not set."""
    try:
        time = parsedate_to_datetime(printed)
        time = time.replace(tzinfo=time.tzinfo or UTC).astimezone(UTC)
    except ValueError, OverflowError:
        return None
    return None if " 0001 " in printed else time.strftime("%Y-%m-%dT%H:%M:%SZ")


def _parse_conditions(block: str) -> list[Object]:
    """Find the table by its columns, because an excerpt may lack the heading."""
    table = _CONDITION_TABLE.search(block)
    if table is None:
        return []
    header, rows = table.groups()
    names = [column[0].lower() + column[1:] for column in header.split()]
    conditions = []
    for row in rows.splitlines():
        cells = split_cells(row, maxsplit=len(names) - 1)
        has_status = len(cells) > 1 and cells[1] in ("True", "False", "Unknown")
        if not has_status:
            continue
        condition: Object = {}
        for name, cell in zip(names, cells, strict=False):
            condition[name] = _convert_timestamp(cell) if name.endswith("Time") else cell
        conditions.append(condition)
    return conditions


def _build_metadata(fields: Row) -> Object:
    kind, _, owner = fields.get("Controlled By", "").partition("/")
    return {
        "name": fields.get("Name"),
        "namespace": fields.get("Namespace"),
        "creationTimestamp": _convert_timestamp(fields.get("CreationTimestamp", "")),
        "labels": role_labels(fields.get("Roles", "")) | parse_key_values(fields.get("Labels", "")),
        "ownerReferences": [{"kind": kind, "name": owner}] if owner else [],
    }


def _parse_taints(text: str) -> Iterator[Object]:
    """Parse taints or tolerations: ``key=value:Effect op=Exists for 300s``."""
    for line in text.splitlines():
        taint, _, _ = line.replace("op=Exists", " ").partition(" ")
        _, _, duration = line.partition(" for ")
        pair, _, effect = taint.partition(":")
        key, _, value = pair.partition("=")
        yield {
            "key": key,
            "value": value,
            "effect": effect,
            "operator": "Exists" if "op=Exists" in line else "Equal",
            "tolerationSeconds": parse_leading_int(duration),
        }


def _build_node(fields: Row) -> Object:
    info = _parse_section(fields, "System Info")
    addresses = re.findall(r"^(\w+): +(\S+)", fields.get("Addresses", ""), re.MULTILINE)
    return {
        "metadata": _build_metadata(fields),
        "spec": {
            "taints": list(_parse_taints(fields.get("Taints", ""))),
            "unschedulable": fields.get("Unschedulable") == "true",
            "providerID": fields.get("ProviderID"),
        },
        "status": {
            "capacity": _parse_section(fields, "Capacity"),
            "allocatable": _parse_section(fields, "Allocatable"),
            "addresses": [{"type": kind, "address": address} for kind, address in addresses],
            "nodeInfo": {
                "kubeletVersion": info.get("Kubelet Version"),
                "osImage": info.get("OS Image"),
                "systemUUID": info.get("System UUID"),
                "bootID": info.get("Boot ID"),
            },
        },
    }


def _pod_on_node(row: re.Match[str], node: str) -> Object:
    container = {"resources": {"requests": {"cpu": row["cpu"], "memory": row["memory"]}}}
    return {
        "metadata": {"namespace": row["namespace"], "name": row["name"]},
        "spec": {"nodeName": node, "containers": [container]},
    }


def _build_container(name: str, fields: Row) -> Object:
    # The restart policy is not printed, but only a sidecar is ready while it is still running.
    keeps_running = fields.get("State", "").startswith("Running") and fields.get("Ready") == "True"
    return {
        "name": name,
        "image": fields.get("Image"),
        "command": fields.get("Command", "").splitlines(),
        "args": fields.get("Args", "").splitlines(),
        "resources": {
            "requests": _parse_section(fields, "Requests"),
            "limits": _parse_section(fields, "Limits"),
        },
        "ports": _build_ports(fields),
        "env": [
            {"name": key, "value": value} for key, value in _parse_section(fields, "Environment").items()
        ],
        "restartPolicy": "Always" if keeps_running else None,
    }


def _build_ports(container: Row) -> list[Object]:
    container_ports = _PORT.finditer(container.get("Port") or container.get("Ports", ""))
    host_ports = _PORT.finditer(container.get("Host Port") or container.get("Host Ports", ""))
    ports = []
    for container_port, host_port in zip_longest(container_ports, host_ports):
        port: Object = {"protocol": (container_port or host_port)["protocol"]}
        if container_port:
            port["containerPort"] = int(container_port["number"])
            if container_port["name"]:
                port["name"] = container_port["name"]
        if host_port:
            port["hostPort"] = int(host_port["number"])
        ports.append(port)
    return ports


def _build_service(fields: Row, block: str) -> Object:
    ports = [
        {
            "name": strip_placeholder(name),
            "port": int(port),
            "protocol": protocol,
            "targetPort": int(target) if target.isdecimal() else target,
        }
        for name, port, protocol, target in _SERVICE_PORT.findall(block)
    ]
    spec = {
        "type": fields["Type"],
        "clusterIP": fields["IP"],
        "selector": parse_key_values(fields["Selector"]),
        "ports": ports,
    }
    endpoints = [strip_placeholder(addresses.strip()) for addresses in _ENDPOINTS.findall(block)]
    status: Object = {"hasEndpoints": any(endpoints)} if endpoints else {}
    if len(endpoints) == len(ports):
        # An endpoint is printed without a port if its pod has no port with the target's name.
        status["portsWithoutTarget"] = [
            port["port"]
            for port, addresses in zip(ports, endpoints, strict=True)
            if _BARE_ADDRESS.fullmatch(addresses.partition(",")[0])
        ]
    return {"metadata": _build_metadata(fields), "spec": spec, "status": status}


def _build_quota(fields: Row, block: str) -> Object:
    rows = _QUOTA_ROW.findall(block)
    status = {
        "used": {resource: used for resource, used, _ in rows},
        "hard": {resource: hard for resource, _, hard in rows},
    }
    return {"metadata": _build_metadata(fields), "status": status}


def _container_statuses(pod: Row, key: str) -> list[Object]:
    statuses = []
    for name, block in _parse_section(pod, key).items():
        fields = _parse_fields(block)
        state = _container_state(fields.get("State", ""))
        last_state = _container_state(fields.get("Last State", ""))
        status: Object = {"name": name, "state": state, "lastState": last_state}
        status["restartCount"] = parse_leading_int(fields.get("Restart Count", "")) or 0
        if "Ready" in fields or state.keys() - {"running"}:
            status["ready"] = fields.get("Ready") == "True"
        if state or last_state or "ready" in status:
            statuses.append(status)
    return statuses


def _container_state(block: str) -> Object:
    name, _, rest = block.partition("\n")
    fields = _parse_fields(rest)
    state = {
        "reason": fields.get("Reason"),
        "message": fields.get("Message"),
        "exitCode": parse_leading_int(fields.get("Exit Code", "")),
        "signal": parse_leading_int(fields.get("Signal", "")),
        "startedAt": _convert_timestamp(fields.get("Started", "")),
        "finishedAt": _convert_timestamp(fields.get("Finished", "")),
    }
    if not name:
        return {}
    return {name.lower(): {key: value for key, value in state.items() if value is not None}}


def _build_volume(name: str, fields: Row) -> Object:
    return {"name": name, "persistentVolumeClaim": {"claimName": fields.get("ClaimName")}}


def _pod_template(fields: Row) -> Object:
    spec = {
        "nodeName": fields.get("Node", "").partition("/")[0],
        "priority": fields.get("Priority"),
        "priorityClassName": fields.get("Priority Class Name"),
        "runtimeClassName": fields.get("Runtime Class Name"),
        "resources": {"requests": _parse_section(_parse_section(fields, "Resources"), "Requests")},
        "containers": _build_entries(fields, "Containers", _build_container),
        "initContainers": _build_entries(fields, "Init Containers", _build_container),
        "volumes": _build_entries(fields, "Volumes", _build_volume),
        "nodeSelector": parse_key_values(fields.get("Node-Selectors", "")),
        "tolerations": list(_parse_taints(fields.get("Tolerations", ""))),
    }
    return {"metadata": _build_metadata(fields), "spec": spec}


def _build_pod(fields: Row) -> Object:
    data = _pod_template(fields)
    phase = fields.get("Status", "").partition(" ")[0]
    if phase == "Terminating":  # kubectl prints this in place of the phase.
        data["metadata"]["deletionTimestamp"] = "unknown"
        phase = "Running"
    data["status"] = {
        "phase": phase,
        "reason": fields.get("Reason"),
        "message": fields.get("Message"),
        "podIP": fields.get("IP"),
        "startTime": _convert_timestamp(fields.get("Start Time", "")),
        "containerStatuses": _container_statuses(fields, "Containers"),
        "initContainerStatuses": _container_statuses(fields, "Init Containers"),
    }
    return data


def _build_controller(kind: str, fields: Row) -> Object:
    counts = {name: int(count) for count, name in re.findall(r"(\d{1,12}) (\w+)", fields.get("Replicas", ""))}
    claims = [
        {
            "metadata": {"name": claim["Name"]},
            "spec": {
                "storageClassName": claim.get("StorageClass") or None,
                "resources": {"requests": {"storage": claim.get("Capacity")}},
            },
        }
        for claim in map(_parse_fields, re.split(r"\n(?=Name:)", fields.get("Volume Claims", "")))
        if "Name" in claim
    ]
    spec = {
        "replicas": counts.get("desired"),
        "template": _pod_template(_parse_section(fields, "Pod Template")),
        "volumeClaimTemplates": claims,
    }
    if kind == "DaemonSet":
        status = {
            "desiredNumberScheduled": parse_leading_int(fields["Desired Number of Nodes Scheduled"]),
            "numberReady": parse_leading_int(fields.get("Number of Nodes Scheduled with Available Pods", "")),
        }
    else:
        # StatefulSets and ReplicaSets print only how many pods are Running, which says nothing about readiness
        # unless there are none.
        none_running = parse_leading_int(fields.get("Pods Status", "")) == 0
        status = {"readyReplicas": counts.get("available", 0 if none_running else None)}
    return {"metadata": _build_metadata(fields), "spec": spec, "status": status}
