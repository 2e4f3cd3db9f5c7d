"""Rebuild partial objects from the tables of `kubectl get`, `kubectl events` and `kubectl top`.

The columns of a table identify its kind, and that kind's builder turns each row into the shape of the API's JSON.
An `Export` collects the records of one file, and a `Listing` those of one table.
"""

import re
import zlib
from collections.abc import Callable, Mapping
from typing import Any

from meshlab.base.errors import InputError
from meshlab.base.masking.text import mask_text
from meshlab.base.parsing import JSON_LIMITS
from meshlab.base.parsing.coercion import as_mapping, as_string
from meshlab.base.parsing.columns import CELL_PATTERN, ColumnHeader, split_cells
from meshlab.base.units import sum_duration
from meshlab.importers.snapshot.files.export import Export, Listing, kind_of_resource
from meshlab.importers.snapshot.kinds import KUBERNETES_KINDS
from meshlab.importers.snapshot.records import Detail, Record, kubernetes_record

Row = dict[str, str]
Object = dict[str, Any]

TABLE_HEADER = re.compile(
    r"[ \t]*(?:NAMESPACE[ \t]+)?(?:POD[ \t]+)?(?:NAME|LAST SEEN)(?:[ \t]+[A-Z(%][A-Za-z0-9()%/_.-]*)+[ \t]*$",
    re.MULTILINE,
)
EVENT_ROW = re.compile(
    r"(?:(?P<NAMESPACE>[a-z0-9-]{1,63}) {2,})?(?P<AGE>(?:\d\w*|<unknown>)(?: \(x[^)\n]{1,40}\))?) {2,}"
    r"(?P<TYPE>Normal|Warning) {2,}(?P<REASON>\w+) {2,}(?P<OBJECT>[\w.]+/\S+) {2,}(?P<MESSAGE>.*)"
)
"""A row of `kubectl get events`. Its header is lost when the output is piped through `tail`."""
_AGE_UNITS = {"s": 1.0, "m": 60.0, "h": 3600.0, "d": 86400.0, "y": 365 * 86400.0}
_QUOTA_USAGE = re.compile(r"([\w./-]+): ([\w.]+)/([\w.]+)")
_EVENT_TYPE = re.compile(r"  (?:Normal|Warning)  ")
_HEADING = re.compile(r"\s*(?:#|={3}|-{3})")
_IDENTIFYING_COLUMNS = (
    ("Node", {"ROLES", "VERSION"}),
    ("Pod", {"READY", "RESTARTS"}),
    ("DaemonSet", {"DESIRED", "NODE SELECTOR"}),
    ("Deployment", {"UP-TO-DATE"}),
    ("Job", {"COMPLETIONS"}),
    ("CronJob", {"SCHEDULE", "SUSPEND", "ACTIVE"}),
    ("ReplicaSet", {"DESIRED", "CURRENT", "READY"}),
    ("PersistentVolumeClaim", {"VOLUME", "CAPACITY"}),
    ("StorageClass", {"PROVISIONER"}),
    ("Service", {"CLUSTER-IP"}),
    ("ResourceQuota", {"REQUEST", "LIMIT"}),
    ("Lease", {"HOLDER"}),
    ("Event", {"REASON", "OBJECT", "MESSAGE"}),
    ("NodeMetrics", {"CPU(CORES)", "CPU%"}),
    ("NodeMetrics", {"CPU(CORES)", "CPU(%)"}),
    ("PodMetrics", {"CPU(CORES)"}),
)
"""The columns that identify the kind of object in a table. The first matching entry wins."""
_FAILED_STATUS_PATTERN = re.compile(
    r"Failed|Evicted|OutOf\w+|(?:Init:)?ContainerStatusUnknown|\w*Shutdown|UnexpectedAdmissionError"
)
_PENDING_STATUS_PATTERN = re.compile(r"Pending|SchedulingGated|ContainerCreating|PodInitializing|Init:.*")
_TEMPLATE_HASH = re.compile(r"(.+)-(?:[bcdfghjklmnpqrstvwxz0-9]{5,10}|[0-9a-f]{6,10})")


def read_tables(content: str, export: Export, offset: int = 0) -> None:
    """Add every table of a text that starts after line `offset`."""
    header: ColumnHeader | None = None
    listing = Listing(export.file)
    timer = JSON_LIMITS.with_env_overrides().start_timer(export.file)
    for line_number, line in enumerate(content.replace("\t", "  ").split("\n"), offset + 1):
        if TABLE_HEADER.match(line):
            header = ColumnHeader(line)
            listing = Listing(export.file, has_namespace_column=header.names[0] == "NAMESPACE")
            export.listings.append(listing)
        elif line.startswith("Name:"):
            header = None
        elif header is None and (event_row := EVENT_ROW.match(line)):
            if event := row_record(event_row.groupdict(""), export.file, line_number):
                export.records.append(event)
        elif "Event" in listing.kinds and not _EVENT_TYPE.search(line):
            continue  # `kubectl events` prints all lines of a message.
        elif header and line.strip() and not _HEADING.match(line):
            try:
                timer.check(line_number)
                row = _split_row(line, header, export.file, line_number)
            except InputError as error:
                export.add_error(error, listing.kinds)
                header = None
                continue
            record = row_record(row, export.file, line_number)
            if record is None:
                headings = ", ".join(row)[:100]
                export.notes.append(
                    f"{export.file}:{line_number}: unsupported table ({headings}); export with `-o json`"
                )
                header = None
            elif _continues_last_pod(row, record, listing):
                listing.records[-1].data["containers"] += record.data["containers"]
            else:
                listing.kinds.add(record.kind)
                listing.records.append(record)
                export.records.append(record)


def _continues_last_pod(row: Row, record: Record, listing: Listing) -> bool:
    """Return whether a row of `kubectl top pods --containers` is a further container of the previous row's pod."""
    if "POD" not in row or not listing.records:
        return False
    return bool(listing.records[-1].get("metadata") == record.get("metadata"))


def _split_row(line: str, header: ColumnHeader, file: str, line_number: int) -> Row:
    names = header.names
    cells = CELL_PATTERN.findall(line)
    if len(cells) > len(names) and names[-1] == "MESSAGE":
        cells = split_cells(line, maxsplit=len(names) - 1)
    if len(cells) != len(names):  # An empty cell: cut at the header's positions.
        misaligned = any(line[start - 1 : start].strip() for start in header.starts[1:])
        truncated = "AGE" in names and len(line) <= header.starts[names.index("AGE")]
        if len(cells) < 2 or misaligned or truncated:
            message = "the row does not line up with the table's header"
            raise InputError.single(file, message, "export with `-o json` instead", line_number)
        cells = header.slice_row(line)
    return dict(zip(names, cells, strict=True))


def row_record(cells: Mapping[str, str], file: str, line: int = 0, kind: str = "") -> Record | None:
    """Return the record of a table row, given by column heading; None if the columns identify no supported kind."""
    row = {column.upper(): strip_placeholder(cell) for column, cell in cells.items()}
    kind = kind or _kind_of_row(row)
    if kind not in _BUILDERS:
        return None
    data = _BUILDERS[kind](row)
    metadata = data.setdefault("metadata", {})
    metadata.setdefault("name", _parse_name(row))
    metadata["labels"] = metadata.get("labels", {}) | parse_key_values(row.get("LABELS", ""))
    if kind == "Endpoints" or KUBERNETES_KINDS[kind].namespaced:
        metadata["namespace"] = row.get("NAMESPACE", "")
    if kind in ("Pod", "Event"):
        age_s = parse_age(_get_age_cell(row))
        if age_s is not None:
            metadata["ageSeconds"] = age_s
    return kubernetes_record(kind, data, file, line, Detail.TABLE)


def _get_age_cell(row: Row) -> str:
    return row.get("LAST SEEN") or row.get("AGE", "")


def strip_placeholder(text: str) -> str:
    """Return a value; empty for kubectl's placeholders."""
    return "" if text in ("<none>", "<unknown>", "<unset>") else text


def parse_key_values(text: str) -> Row:
    """Parse ``a=1,b=2``."""
    return {key: value for key, _, value in (item.partition("=") for item in re.findall(r"[^\s,]+", text))}


def parse_leading_int(text: str) -> int | None:
    """Return the integer that a text starts with, or None."""
    match = re.match(r"[0-9]{1,12}", text)
    return int(match[0]) if match else None


def parse_age(text: str) -> float | None:
    """Return the seconds of the age that a cell starts with, such as ``4d6h``, or None."""
    return sum_duration(text.partition(" ")[0], _AGE_UNITS)


def role_labels(roles: str) -> Row:
    """Return the labels from which kubectl derived the roles of a node."""
    return {f"node-role.kubernetes.io/{role}": "" for role in roles.split(",") if role}


def _kind_of_row(row: Row) -> str:
    if "POD" in row:
        return "PodMetrics" if "CPU(CORES)" in row else ""
    resource, _, _ = row.get("NAME", "").rpartition("/")  # as in ``deployment.apps/web``
    if kind := kind_of_resource(resource):
        return kind
    if "." in resource:
        return ""
    columns = row.keys() - {"CONTAINERS", "IMAGES", "LABELS"}
    if columns - {"NAMESPACE"} == {"NAME", "READY", "AGE"} and "/" in row["READY"]:
        return "StatefulSet"
    if columns - {"NAMESPACE"} == {"NAME", "ENDPOINTS", "AGE"}:
        return "Endpoints"
    if columns == {"NAME", "STATUS", "AGE"} and row["STATUS"] in ("Active", "Terminating"):
        return "Namespace"
    return next((kind for kind, needed in _IDENTIFYING_COLUMNS if needed <= columns), "")


def _parse_name(row: Row) -> str:
    """Return the name without a prefix such as ``pod/`` or a suffix such as `` (default)``."""
    cell = row.get("POD") or row.get("NAME", "")
    _, _, without_resource = cell.rpartition("/")
    name, _, _ = without_resource.partition(" ")
    return name


def _parse_fraction(text: str) -> tuple[int | None, int | None]:
    numerator, _, denominator = text.partition("/")
    return parse_leading_int(numerator), parse_leading_int(denominator)


def _build_node(row: Row) -> Object:
    states = row.get("STATUS", "").split(",")
    # kubectl prints "Unknown" if there is no Ready condition, and "NotReady" if its status is Unknown.
    ready = {"Ready": "True", "NotReady": "False"}.get(states[0])
    addresses = {"InternalIP": row.get("INTERNAL-IP"), "ExternalIP": row.get("EXTERNAL-IP")}
    return {
        "metadata": {"labels": role_labels(row.get("ROLES", ""))},
        "spec": {"unschedulable": "SchedulingDisabled" in states},
        "status": {
            "conditions": [{"type": "Ready", "status": ready}] if ready else [],
            "addresses": [{"type": key, "address": value} for key, value in addresses.items() if value],
            "nodeInfo": {"kubeletVersion": row.get("VERSION"), "osImage": row.get("OS-IMAGE")},
        },
    }


def _build_pod(row: Row) -> Object:
    status_text = row.get("STATUS", "")
    restarts = parse_leading_int(row.get("RESTARTS", "")) or 0
    ready, total = _parse_fraction(row.get("READY", ""))
    status: Object = {"phase": _pod_phase(status_text, ready, restarts), "podIP": row.get("IP")}
    if status_text != "Running":
        status["reason"] = status_text
    if total or status_text != "Running":
        passed_gates, gates = _parse_fraction(row.get("READINESS GATES", ""))
        is_ready = status_text == "Running" and ready == total and passed_gates == gates
        status["conditions"] = [{"type": "Ready", "status": str(is_ready)}]
        # One unnamed entry stands for all containers, since the row has only their totals.
        status["containerStatuses"] = [{"name": "", "ready": is_ready, "restartCount": restarts}]
    _, _, restart_age = row.get("RESTARTS", "").partition("(")  # as in ``3 (5m ago)``
    if (restart_age_s := parse_age(restart_age)) is not None:
        status["restartAgeSeconds"] = restart_age_s
    metadata = {"deletionTimestamp": "unknown"} if status_text == "Terminating" else {}
    return {"metadata": metadata, "spec": {"nodeName": row.get("NODE")}, "status": status}


def _pod_phase(status_text: str, ready: int | None, restarts: int) -> str:
    if status_text in ("Completed", "Succeeded") and not ready:
        return "Succeeded"
    has_ended_in_error = status_text == "Error" and not restarts and not ready
    if has_ended_in_error or _FAILED_STATUS_PATTERN.fullmatch(status_text):
        return "Failed"
    if _PENDING_STATUS_PATTERN.fullmatch(status_text):
        return "Pending"
    return status_text if status_text in ("", "Unknown") else "Running"


def _build_template(row: Row) -> Object:
    containers = [{"image": image} for image in row.get("IMAGES", "").split(",")]
    return {
        "spec": {"containers": containers, "nodeSelector": parse_key_values(row.get("NODE SELECTOR", ""))}
    }


def _build_replicated_workload(row: Row) -> Object:
    ready, desired = _parse_fraction(row.get("READY") or row.get("AVAILABLE", ""))
    if desired is None:
        desired = parse_leading_int(row.get("DESIRED", ""))
    status = {} if ready is None or desired is None else {"readyReplicas": ready}
    return {"spec": {"replicas": desired, "template": _build_template(row)}, "status": status}


def _build_replica_set(row: Row) -> Object:
    data = _build_replicated_workload(row)
    if deployment := _TEMPLATE_HASH.fullmatch(_parse_name(row)):
        data["metadata"] = {"ownerReferences": [{"kind": "Deployment", "name": deployment[1]}]}
    return data


def _build_daemon_set(row: Row) -> Object:
    status = {
        "numberReady": parse_leading_int(row.get("READY", "")),
        "desiredNumberScheduled": parse_leading_int(row.get("DESIRED", "")),
    }
    return {"spec": {"template": _build_template(row)}, "status": {} if None in status.values() else status}


def _build_job(row: Row) -> Object:
    succeeded, completions = _parse_fraction(row.get("COMPLETIONS", ""))
    state = row.get("STATUS")
    if not state and succeeded and succeeded == completions:
        state = "Complete"
    conditions = [{"type": state, "status": "True"}] if state in ("Complete", "Failed") else []
    status = {"active": int(state == "Running"), "succeeded": succeeded, "conditions": conditions}
    return {"spec": {"template": _build_template(row)}, "status": status}


def _build_cron_job(row: Row) -> Object:
    spec = {
        "schedule": row.get("SCHEDULE"),
        "suspend": row.get("SUSPEND") == "True",
        "jobTemplate": {"spec": {"template": _build_template(row)}},
    }
    return {
        "spec": spec,
        "status": {"active": [{"kind": "Job"}] if parse_leading_int(row.get("ACTIVE", "")) else []},
    }


def _build_pvc(row: Row) -> Object:
    modes = ["ReadWriteMany"] if "RWX" in row.get("ACCESS MODES", "") else []
    return {
        "spec": {"storageClassName": row.get("STORAGECLASS"), "accessModes": modes},
        "status": {"phase": row.get("STATUS"), "capacity": {"storage": row.get("CAPACITY") or None}},
    }


def _build_storage_class(row: Row) -> Object:
    is_default = "true" if row.get("NAME", "").endswith("(default)") else "false"
    annotations = {"storageclass.kubernetes.io/is-default-class": is_default}
    return {"metadata": {"annotations": annotations}, "provisioner": row.get("PROVISIONER")}


def _build_service(row: Row) -> Object:
    ports = re.findall(r"([0-9]{1,5})(?::[0-9]{1,5})?/(\w+)", row.get("PORT(S)", ""))
    spec: Object = {
        "type": row.get("TYPE"),
        "clusterIP": row.get("CLUSTER-IP"),
        "ports": [{"port": int(port), "protocol": protocol} for port, protocol in ports],
    }
    if selector := parse_key_values(row.get("SELECTOR", "")):
        spec["selector"] = selector
    return {"spec": spec}


def _build_quota(row: Row) -> Object:
    usage = _QUOTA_USAGE.findall(f"{row.get('REQUEST', '')} {row.get('LIMIT', '')}")
    used = {resource: amount for resource, amount, _ in usage}
    return {"status": {"used": used, "hard": {resource: limit for resource, _, limit in usage}}}


def _build_event(row: Row) -> Object:
    """A table has ages but no time of capture, so the Event has no timestamp."""
    resource, _, name = row.get("OBJECT", "").partition("/")
    subject = {"kind": kind_of_resource(resource) or resource, "name": name}
    _, _, repetitions = _get_age_cell(row).partition("(x")  # as in ``5m (x12 over 1h)``
    component, _, _ = row.get("SOURCE", "").partition(",")
    event = {
        "involvedObject": subject,
        "type": row.get("TYPE"),
        "reason": row.get("REASON"),
        "message": mask_text(row.get("MESSAGE", "")),
        "count": parse_leading_int(row.get("COUNT") or repetitions),
        "source": {"component": component},
    }
    return {"metadata": {"name": _parse_name(row) or event_name(event)}, **event}


def event_name(event: Object) -> str:
    """Derive a name for an Event from the content that all of its printed forms show."""
    subject = as_mapping(event.get("involvedObject"))
    first_line = as_string(event.get("message")).strip().partition("\n")[0].removesuffix("...")
    content = f"{as_string(subject.get('kind')).lower()} {event.get('reason')} {first_line}"
    return f"{subject.get('name')}.{zlib.crc32(content.encode(errors='replace')):08x}"


def _build_usage(row: Row) -> Object:
    usage = {"cpu": row.get("CPU(CORES)"), "memory": row.get("MEMORY(BYTES)")}
    return {"usage": {resource: value for resource, value in usage.items() if value}}


def _build_pod_metrics(row: Row) -> Object:
    return {"containers": [{"name": row.get("NAME") if "POD" in row else "", **_build_usage(row)}]}


_BUILDERS: dict[str, Callable[[Row], Object]] = {
    "Node": _build_node,
    "Pod": _build_pod,
    "Deployment": _build_replicated_workload,
    "StatefulSet": _build_replicated_workload,
    "ReplicationController": _build_replicated_workload,
    "ReplicaSet": _build_replica_set,
    "DaemonSet": _build_daemon_set,
    "Job": _build_job,
    "CronJob": _build_cron_job,
    "PersistentVolumeClaim": _build_pvc,
    "StorageClass": _build_storage_class,
    "Service": _build_service,
    "Endpoints": lambda row: {"status": {"hasEndpoints": bool(row.get("ENDPOINTS"))}},
    "ResourceQuota": _build_quota,
    "Namespace": lambda row: {"status": {"phase": row.get("STATUS")}},
    "Lease": lambda row: {"spec": {"holderIdentity": row.get("HOLDER")}},
    "Event": _build_event,
    "NodeMetrics": _build_usage,
    "PodMetrics": _build_pod_metrics,
}
