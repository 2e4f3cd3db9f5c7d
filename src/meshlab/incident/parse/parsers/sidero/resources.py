"""Parse the YAML, JSON and table output of ``talosctl get`` and ``omnictl get``.

Names and fields follow Talos 1.5 to 1.14 (pkg/machinery/resources) and Omni 0.30 to 1.10 (specs/omni.proto,
whose YAML has lowercase keys and numeric enums). Only the listed fields are reported, because others may hold
secrets.
"""

from collections.abc import Mapping
from typing import Any

from meshlab.base.parsing.coercion import as_mapping
from meshlab.importers.snapshot.files.talos import OMNI_STAGES, resource_record
from meshlab.incident.parse.parsers.etcd import normalize_member_id
from meshlab.incident.parse.parsers.interface import Item, LogRecord, normalize_keys, omit_keys
from meshlab.incident.parse.parsers.sidero.machine import format_plain
from meshlab.incident.parse.parsers.state import with_state
from meshlab.incident.parse.timestamps import ParsedTimestamp, parse_go_timestamp, parse_signed_duration

_UPGRADE_FIELDS = ("phase", "step", "status", "error", "lastupgradeversion", "currentupgradeversion")
_UPGRADE_PHASES = ("unknown", "upgrading", "done", "failed", "reverting")
_REPORTED_FIELDS: dict[str, tuple[str, ...]] = {
    # Talos
    "Member": ("hostname", "machinetype", "addresses", "operatingsystem"),
    "Affiliate": ("hostname", "machinetype", "addresses", "operatingsystem"),
    "MachineStatus": (
        "stage",
        "ready",
        "unmetconditions",
        "talosversion",
        "connected",
        "lasterror",
        "cluster",
    ),
    "Service": ("running", "healthy", "unknown"),
    "TimeStatus": ("synced", "syncdisabled"),
    "EtcdMember": ("memberid",),
    "NodeStatus": ("nodename", "nodeready", "unschedulable"),
    "StaticPodStatus": ("ready",),
    "Diagnostic": ("message", "details"),
    "OOMAction": ("processes", "score"),
    "VolumeStatus": ("type", "phase", "location", "errormessage", "prettysize", "size"),
    "LinkStatus": ("mtu", "operationalstate", "linkstate", "kind"),
    "HostnameStatus": ("hostname", "domainname"),
    "Nodename": ("nodename",),
    "NodeAddress": ("addresses",),
    "NetworkStatus": ("addressready", "connectivityready", "hostnameready", "etcfilesready"),
    "SiderolinkStatus": ("connected", "host"),
    "NfTablesChain": ("hook", "policy", "rules"),
    "KubeSpanEndpoint": ("affiliateid", "endpoint"),
    # Omni
    "ClusterMachineIdentity": ("nodename", "nodeips"),
    "Link": ("connected",),
    "ClusterStatus": ("phase", "ready", "available", "machines", "kubernetesapiready", "controlplaneready"),
    "ClusterMachineStatus": ("stage", "ready", "configuptodate", "lastconfigerror", "managementaddress"),
    "MachineSetStatus": ("phase", "ready", "error", "machines"),
    "TalosUpgradeStatus": _UPGRADE_FIELDS,
    "KubernetesUpgradeStatus": _UPGRADE_FIELDS,
    "EtcdAuditResult": ("etcdmemberids",),
    "EtcdBackupStatus": ("status", "error", "lastbackuptime", "lastbackupattempt"),
    "LoadBalancerStatus": ("healthy", "stopped"),
    "ControlPlaneStatus": ("conditions",),
}
_EVENT_KIND_BY_RESOURCE = {
    "EtcdMember": "membership",
    "EtcdAuditResult": "membership",
    "Diagnostic": "unhealthy",
    "OOMAction": "killed",
    "TimeStatus": "clock",
}
_ENUM_LABELS = {
    ("ClusterStatus", "phase"): ("unknown", "scaling up", "scaling down", "running", "destroying"),
    ("ClusterMachineStatus", "stage"): OMNI_STAGES,
    ("TalosUpgradeStatus", "phase"): (*_UPGRADE_PHASES, "updating schematics"),
    ("KubernetesUpgradeStatus", "phase"): _UPGRADE_PHASES,
    ("EtcdBackupStatus", "status"): ("unknown", "ok", "error", "running"),
}
"""The labels of Omni's numeric enums, by resource and field."""
_HEALTH_FIELDS = (
    "ready",
    "healthy",
    "synced",
    "connected",
    "available",
    "nodeready",
    "kubernetesapiready",
    "configuptodate",
)
_ERROR_FIELDS = ("error", "lasterror", "lastconfigerror", "errormessage", "unmetconditions")
_FIELD_BY_HEADING = {
    "os": "operatingsystem",
    "operstate": "operationalstate",
    "rx": "receivebytes",
    "tx": "transmitbytes",
    "healthunknown": "unknown",
}
"""Table headings that differ from the field name."""
_COMMON_COLUMNS = ("node", "*", "namespace", "type", "id", "version")
_HOSTNAME_LABEL = "omni.sidero.dev/hostname"
_CLUSTER_LABEL = "omni.sidero.dev/cluster"


def parse_resource(item: Item, domain: str) -> LogRecord | None:
    """Parse a resource if its type belongs to `domain` (``talos.dev`` or ``sidero.dev``)."""
    metadata = as_mapping(item.get("metadata"))
    kind = str(metadata.get("type", ""))
    if not kind.endswith(domain):
        return None
    spec = normalize_keys(item.get("spec"))
    spec |= normalize_keys(spec.get("status"))  # MachineStatus nests ready and unmetConditions
    if isinstance(network := spec.get("network"), Mapping):  # Omni's MachineStatus
        spec.setdefault("hostname", network.get("hostname"))
    labels = as_mapping(metadata.get("labels"))
    name = singularize(kind.split(".")[0])
    resource_id = str(metadata.get("id", ""))
    node = str(item.get("node") or labels.get(_HOSTNAME_LABEL) or "")
    created_at = parse_go_timestamp(str(metadata.get("created") or ""))
    changed_at = parse_go_timestamp(str(metadata.get("updated") or "")) or created_at
    extra_fields: dict[str, Any] = {"cluster": labels[_CLUSTER_LABEL]} if labels.get(_CLUSTER_LABEL) else {}
    if created_at:
        extra_fields["created"] = created_at.seconds
    if item.get("event"):
        extra_fields["event"] = str(item["event"])
    program = "omni" if "omni" in kind or domain == "sidero.dev" else "talos"
    if program == "omni" and name in ("MachineStatus", "ClusterMachineIdentity") and not node:
        node = str(spec.get("nodename") or spec.get("hostname") or "")
    return _make_resource_log_record(program, name, resource_id, node, spec, changed_at, extra_fields)


def parse_resource_row(cells: Mapping[str, str], program: str) -> LogRecord:
    """Parse a row of ``get``: namespace, type, ID and version, then type-specific columns."""
    specific_cells = omit_keys(cells, *_COMMON_COLUMNS)
    spec = {
        _FIELD_BY_HEADING.get(key, key): _parse_cell(value)
        for key, value in normalize_keys(specific_cells).items()
    }
    watch_event = {"+": "created", "-": "destroyed"}.get(cells.get("*", ""), "")
    extra_fields = {"event": watch_event} if watch_event else {}
    node = cells.get("node", "")
    return _make_resource_log_record(
        program, singularize(cells["type"]), cells["id"], node, spec, None, extra_fields
    )


def _make_resource_log_record(
    program: str,
    name: str,
    resource_id: str,
    node: str,
    spec: Mapping[str, Any],
    changed_at: ParsedTimestamp | None,
    extra_fields: Mapping[str, Any],
) -> LogRecord:
    fields = {"resource": name, "id": resource_id, **extra_fields}
    updated = changed_at.seconds if changed_at else None
    record = resource_record(name, resource_id, spec, "", node=node, updated=updated)
    if name == "KubeSpanPeerStatus":
        age = record and record.status.get("handshake_age")
        return with_state(
            _make_peer_record(node, resource_id, spec, changed_at, fields), record, age=age, seen=updated
        )
    if name == "AdjtimeStatus":
        return _make_adjtime_record(node, spec, changed_at, fields)
    reported_values = {
        key: _simplify_value(name, key, spec[key])
        for key in _REPORTED_FIELDS.get(name, ())
        if spec.get(key) not in (None, "")
    }
    unhealthy = any(reported_values.get(key) in (False, "False") for key in _HEALTH_FIELDS) or any(
        reported_values.get(key) for key in _ERROR_FIELDS
    )
    if name == "Service" and reported_values.get("unknown") is True:  # it has no health check
        unhealthy = False
    kind = _EVENT_KIND_BY_RESOURCE.get(name, "state")
    if name == "Service" and reported_values.get("unknown") is not True and "healthy" in reported_values:
        kind = "healthy" if reported_values["healthy"] else "unhealthy"
    if name == "EtcdMember":
        reported_values["member"] = normalize_member_id(str(reported_values.pop("memberid", "")))
    if name == "EtcdAuditResult":
        removed = reported_values.pop("etcdmemberids", None)
        reported_values["removed"] = (
            [f"{entry:x}" for entry in removed if type(entry) is int] if isinstance(removed, list) else []
        )
    details = format_plain(
        {key: value for key, value in reported_values.items() if value is not False or key in _HEALTH_FIELDS}
    )
    text = (
        f"{name} {resource_id}"
        + (f" {extra_fields['event']}" if "event" in extra_fields else "")
        + (f": {details}" if details else "")
    )
    severe = unhealthy or kind in ("unhealthy", "killed") or name == "EtcdAuditResult"
    message = LogRecord(
        text, changed_at, "warning" if severe else "info", program, node, kind, fields | reported_values
    )
    # A watch reports changes, not the final state. The EtcdMember resource has only an id.
    return message if "event" in extra_fields or name == "EtcdMember" else with_state(message, record)


def _make_peer_record(
    node: str,
    resource_id: str,
    spec: Mapping[str, Any],
    changed_at: ParsedTimestamp | None,
    fields: dict[str, Any],
) -> LogRecord:
    """Describe a KubeSpan tunnel from one machine's side. A time in year 1 means "never"."""
    peer = str(spec.get("label") or resource_id)
    state = str(spec.get("state", ""))
    handshake = parse_go_timestamp(str(spec.get("lasthandshaketime") or ""))
    endpoint_change = parse_go_timestamp(str(spec.get("lastendpointchange") or ""))
    received = _parse_count(spec.get("receivebytes"))
    sent = _parse_count(spec.get("transmitbytes"))
    fields |= {
        "pair": [node, peer],
        "peer": peer,
        "key": resource_id,
        "state": state,
        "endpoint": str(spec.get("endpoint", "")),
        "received": received,
        "sent": sent,
    }
    text = f"tunnel to {peer}: {state}, {received} B received, {sent} B sent, endpoint {fields['endpoint']}"
    if "lasthandshaketime" in spec:
        fields["handshake"] = handshake.seconds if handshake else None
        fields["endpoint_since"] = endpoint_change.seconds if endpoint_change else None
        text += f", last handshake {spec['lasthandshaketime']}" if handshake else ", no handshake yet"
    return LogRecord(text, changed_at, "info" if state == "up" else "warning", "talos", node, "mesh", fields)


def _make_adjtime_record(
    node: str, spec: Mapping[str, Any], changed_at: ParsedTimestamp | None, fields: dict[str, Any]
) -> LogRecord:
    """Describe the kernel's estimate of its clock error, in seconds."""
    for key in ("offset", "maxerror", "esterror"):
        if (seconds := parse_signed_duration(str(spec.get(key, "")))) is not None:
            fields[key] = seconds
    synced = spec.get("syncstatus", spec.get("sync"))
    fields["synced"] = synced
    details = ", ".join(
        f"{key} {fields[key]:g} s" for key in ("offset", "maxerror", "esterror") if key in fields
    )
    level, state = ("warning", "not synchronised") if synced is False else ("info", "synchronised")
    text = f"the clock is {state}: {details}"
    return LogRecord(text, changed_at, level, "talos", node, kind="clock", fields=fields)


def singularize(kind: str) -> str:
    """Convert a resource type to its table form: ``KubeSpanPeerStatuses`` to ``KubeSpanPeerStatus``."""
    if kind.endswith(("sses", "uses")):
        return kind[:-2]
    return kind[:-1] if kind.endswith("s") and not kind.endswith(("ss", "us")) else kind


def _simplify_value(name: str, key: str, value: Any) -> Any:
    """Replace an enum number with its label, and drop the nested values of a mapping."""
    labels = _ENUM_LABELS.get((name, key), ())
    if isinstance(value, int) and not isinstance(value, bool) and 0 <= value < len(labels):
        return labels[value]
    if isinstance(value, Mapping):
        return {
            str(inner): entry for inner, entry in value.items() if isinstance(entry, (str, int, float, bool))
        }
    return value


def _parse_cell(text: str) -> Any:
    if text in ("true", "false"):
        return text == "true"
    if text[:1] == "[" and text[-1:] == "]":
        return [part.strip('"') for part in text[1:-1].replace(",", " ").split()]
    return text


def _parse_count(value: Any) -> int:
    return int(value) if str(value).isascii() and str(value).isdigit() else 0
