"""Resources of Talos and Omni, as ``talosctl get`` and ``omnictl get`` print them: YAML, JSON, a row of a table.

Names and fields are those of Talos 1.5 to 1.14 (pkg/machinery/resources) and Omni 0.30 to 1.10 (specs/omni.proto, whose
YAML has lower-case keys and numbers for enums). Only the fields named here are told: others may hold secrets.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from meshlab.incident.parse.parsers.etcd import hexadecimal
from meshlab.incident.parse.parsers.interface import Item, LogRecord, folded_keys, within
from meshlab.incident.parse.parsers.sidero.machine import in_words
from meshlab.incident.parse.parsers.state import with_state
from meshlab.incident.parse.timestamps import Stamp, rfc3339, signed_span
from meshlab.model.snapshot.files.talos import OMNI_STAGES, resource_record

_UPGRADE = ("phase", "step", "status", "error", "lastupgradeversion", "currentupgradeversion")
_UPGRADE_PHASES = ("unknown", "upgrading", "done", "failed", "reverting")
_SHOWN: dict[str, tuple[str, ...]] = {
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
    "TalosUpgradeStatus": _UPGRADE,
    "KubernetesUpgradeStatus": _UPGRADE,
    "EtcdAuditResult": ("etcdmemberids",),
    "EtcdBackupStatus": ("status", "error", "lastbackuptime", "lastbackupattempt"),
    "LoadBalancerStatus": ("healthy", "stopped"),
    "ControlPlaneStatus": ("conditions",),
}
_KINDS = {
    "EtcdMember": "membership",
    "EtcdAuditResult": "membership",
    "Diagnostic": "unhealthy",
    "OOMAction": "killed",
    "TimeStatus": "clock",
}
_NUMBERED = {
    ("ClusterStatus", "phase"): ("unknown", "scaling up", "scaling down", "running", "destroying"),
    ("ClusterMachineStatus", "stage"): OMNI_STAGES,
    ("TalosUpgradeStatus", "phase"): (*_UPGRADE_PHASES, "updating schematics"),
    ("KubernetesUpgradeStatus", "phase"): _UPGRADE_PHASES,
    ("EtcdBackupStatus", "status"): ("unknown", "ok", "error", "running"),
}
"""What Omni's numbers mean, by resource and field."""
_GOOD = (
    "ready",
    "healthy",
    "synced",
    "connected",
    "available",
    "nodeready",
    "kubernetesapiready",
    "configuptodate",
)
_ERRORS = ("error", "lasterror", "lastconfigerror", "errormessage", "unmetconditions")
_COLUMNS = {
    "os": "operatingsystem",
    "operstate": "operationalstate",
    "rx": "receivebytes",
    "tx": "transmitbytes",
    "healthunknown": "unknown",
}
"""Headings of tables that are not called as the field is."""
_HOSTNAME = "omni.sidero.dev/hostname"
_CLUSTER = "omni.sidero.dev/cluster"


def resource(item: Item, domain: str) -> LogRecord | None:
    """Gives what a resource of a domain (``talos.dev``, ``sidero.dev``) says, from YAML or JSON."""
    metadata = within(item.get("metadata"))
    kind = str(metadata.get("type", ""))
    if not kind.endswith(domain):
        return None
    known = folded_keys(item.get("spec"))
    known |= folded_keys(known.get("status"))  # a machine's: stage beside status{ready, unmetConditions}
    if isinstance(network := known.get("network"), Mapping):  # Omni's MachineStatus
        known.setdefault("hostname", network.get("hostname"))
    labels = within(metadata.get("labels"))
    name = singular(kind.split(".")[0])
    identity = str(metadata.get("id", ""))
    of = str(item.get("node") or labels.get(_HOSTNAME) or "")
    changed = rfc3339(str(metadata.get("updated") or "")) or rfc3339(str(metadata.get("created") or ""))
    more: dict[str, Any] = {"cluster": labels[_CLUSTER]} if labels.get(_CLUSTER) else {}
    if created := rfc3339(str(metadata.get("created") or "")):
        more["created"] = created.seconds
    if item.get("event"):
        more["event"] = str(item["event"])
    program = "omni" if "omni" in kind or domain == "sidero.dev" else "talos"
    if program == "omni" and name in ("MachineStatus", "ClusterMachineIdentity") and not of:
        of = str(known.get("nodename") or known.get("hostname") or "")
    return _told(program, name, identity, of, known, changed, more)


def listed(cells: Mapping[str, str], program: str) -> LogRecord:
    """Gives what a row of ``get`` says: namespace, type, id and version, then columns of its own."""
    own = {key: value for key, value in cells.items() if key not in _GENERAL}
    known = {_COLUMNS.get(key, key): _typed(value) for key, value in folded_keys(own).items()}
    mark = {"+": "created", "-": "destroyed"}.get(cells.get("*", ""), "")
    more = {"event": mark} if mark else {}
    of = cells.get("node", "")
    return _told(program, singular(cells["type"]), cells["id"], of, known, None, more)


_GENERAL = ("node", "*", "namespace", "type", "id", "version")


def _told(
    program: str,
    name: str,
    identity: str,
    of: str,
    spec: Mapping[str, Any],
    changed: Stamp | None,
    more: Mapping[str, Any],
) -> LogRecord:
    fields = {"resource": name, "id": identity, **more}
    updated = changed.seconds if changed else None
    record = resource_record(name, identity, spec, "", node=of, updated=updated)
    if name == "KubeSpanPeerStatus":
        age = record and record.status.get("handshake_age")
        return with_state(_peer(of, identity, spec, changed, fields), record, age=age, seen=updated)
    if name == "AdjtimeStatus":
        return _adjusted(of, spec, changed, fields)
    shown = {
        key: _plain(name, key, spec[key]) for key in _SHOWN.get(name, ()) if spec.get(key) not in (None, "")
    }
    bad = any(shown.get(key) in (False, "False") for key in _GOOD) or any(shown.get(key) for key in _ERRORS)
    if name == "Service" and shown.get("unknown") is True:  # it has no health check
        bad = False
    kind = _KINDS.get(name, "state")
    if name == "Service" and shown.get("unknown") is not True and "healthy" in shown:
        kind = "healthy" if shown["healthy"] else "unhealthy"
    if name == "EtcdMember":
        shown["member"] = hexadecimal(str(shown.pop("memberid", "")))
    if name == "EtcdAuditResult":
        removed = shown.pop("etcdmemberids", None)
        shown["removed"] = (
            [f"{one:x}" for one in removed if type(one) is int] if isinstance(removed, list) else []
        )
    told = in_words({key: value for key, value in shown.items() if value is not False or key in _GOOD})
    text = (
        f"{name} {identity}"
        + (f" {more['event']}" if "event" in more else "")
        + (f": {told}" if told else "")
    )
    severe = bad or kind in ("unhealthy", "killed") or name == "EtcdAuditResult"
    message = LogRecord(text, changed, "warning" if severe else "info", program, of, kind, fields | shown)
    # A watch reports changes, not the final state. The EtcdMember resource has only an id.
    return message if "event" in more or name == "EtcdMember" else with_state(message, record)


def _peer(
    of: str, identity: str, spec: Mapping[str, Any], changed: Stamp | None, fields: dict[str, Any]
) -> LogRecord:
    """Gives how one machine sees its tunnel to another. The year 1 means never."""
    peer = str(spec.get("label") or identity)
    state = str(spec.get("state", ""))
    shaken = rfc3339(str(spec.get("lasthandshaketime") or ""))
    moved = rfc3339(str(spec.get("lastendpointchange") or ""))
    received = _whole(spec.get("receivebytes"))
    sent = _whole(spec.get("transmitbytes"))
    fields |= {
        "pair": [of, peer],
        "peer": peer,
        "key": identity,
        "state": state,
        "endpoint": str(spec.get("endpoint", "")),
        "received": received,
        "sent": sent,
    }
    text = f"tunnel to {peer}: {state}, {received} B received, {sent} B sent, endpoint {fields['endpoint']}"
    if "lasthandshaketime" in spec:
        fields["handshake"] = shaken.seconds if shaken else None
        fields["endpoint_since"] = moved.seconds if moved else None
        text += f", last handshake {spec['lasthandshaketime']}" if shaken else ", no handshake yet"
    return LogRecord(text, changed, "info" if state == "up" else "warning", "talos", of, "mesh", fields)


def _adjusted(of: str, spec: Mapping[str, Any], changed: Stamp | None, fields: dict[str, Any]) -> LogRecord:
    """Gives how far the kernel finds its clock off, in seconds."""
    for key in ("offset", "maxerror", "esterror"):
        if (seconds := signed_span(str(spec.get(key, "")))) is not None:
            fields[key] = seconds
    synced = spec.get("syncstatus", spec.get("sync"))
    fields["synced"] = synced
    told = ", ".join(
        f"{key} {fields[key]:g} s" for key in ("offset", "maxerror", "esterror") if key in fields
    )
    level = "warning" if synced is False else "info"
    return LogRecord(
        f"the clock is {'not ' * (synced is False)}synchronised: {told}",
        changed,
        level,
        "talos",
        of,
        "clock",
        fields,
    )


def singular(kind: str) -> str:
    """Gives a resource's name as tables have it: ``KubeSpanPeerStatus`` for ``KubeSpanPeerStatuses``."""
    if kind.endswith(("sses", "uses")):
        return kind[:-2]
    return kind[:-1] if kind.endswith("s") and not kind.endswith(("ss", "us")) else kind


def _plain(name: str, key: str, value: Any) -> Any:
    """Gives a value in plain types: Omni's numbers as the words that they stand for."""
    words = _NUMBERED.get((name, key), ())
    if isinstance(value, int) and not isinstance(value, bool) and 0 <= value < len(words):
        return words[value]
    if isinstance(value, Mapping):
        return {str(inner): one for inner, one in value.items() if isinstance(one, (str, int, float, bool))}
    return value


def _typed(text: str) -> Any:
    if text in ("true", "false"):
        return text == "true"
    if text[:1] == "[" and text[-1:] == "]":
        return [part.strip('"') for part in text[1:-1].replace(",", " ").split()]
    return text


def _whole(value: Any) -> int:
    return int(value) if str(value).isascii() and str(value).isdigit() else 0
