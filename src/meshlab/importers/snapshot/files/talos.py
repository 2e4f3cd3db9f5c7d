"""Turn one Talos or Omni resource, or one service state, into a record. Only the fields named here are copied.

The fields are those of Talos 1.5 to 1.14 and Omni 0.30 to 1.10. Omni's YAML has lower-case keys and numeric enums.
"""

from collections.abc import Mapping
from typing import Any

from meshlab.base.parsing.coercion import as_mapping, as_mappings, as_string, as_strings, dig, fold_keys
from meshlab.importers.snapshot.health import Health, unix_time
from meshlab.importers.snapshot.records import Record, system_record

PEER_DOWN_S = 275.0
"""Seconds without a handshake after which KubeSpan considers a peer down (adapters/kubespan/peer_status.go)."""
OMNI_STAGES = (
    "unknown",
    "booting",
    "installing",
    "configuring",
    "running",
    "destroying",
    "upgrading",
    "rebooting",
    "shutting down",
    "before destroy",
    "powering on",
    "powered off",
)
"""The stages of a ClusterMachineStatus, by enum value."""


def service_health(phase: str, health: str, message: str = "") -> Health:
    """Return the state of a service from STATE and HEALTH (``OK``, ``Fail`` or ``?``) of `talosctl services`."""
    if not phase:
        return Health("unknown", "no status")
    if phase in ("Finished", "Skipped"):
        return Health("finished", phase, message)
    if phase != "Running":
        return Health("down", phase, message)
    if health == "Fail":
        return Health("down", "Unhealthy", message)
    # A service without a health check reports "?".
    return Health("up" if health in ("OK", "?") else "unknown", phase, message)


def service_record(
    name: str, phase: str, health: str, file: str, line: int = 0, *, node: str = "", message: str = ""
) -> Record:
    """Return the record of a service; see `service_health`."""
    state = service_health(phase, health, message)
    healthy = {"OK": True, "Fail": False}.get(health)
    return system_record("TalosService", name, state, file, line, node=node, phase=phase, healthy=healthy)


def document_record(document: Mapping[str, Any], node: str, file: str, line: int = 0) -> Record | None:
    """Apply `resource_record` to a resource as `talosctl get` and `omnictl get` print it in YAML or JSON."""
    metadata = as_mapping(document.get("metadata"))
    return resource_record(
        as_string(metadata.get("type")),
        str(metadata.get("id", "")),
        as_mapping(document.get("spec")),
        file,
        line,
        node=node or as_string(document.get("node") or dig(metadata, "labels", "omni.sidero.dev/hostname")),
        updated=unix_time(metadata.get("updated")),
    )


def resource_record(
    resource_type: str,
    identity: str,
    spec: Mapping[str, Any],
    file: str,
    line: int = 0,
    *,
    node: str = "",
    updated: float | None = None,
) -> Record | None:
    """Return the record of a resource; None if it describes no machine, service, KubeSpan peer or etcd member.

    Parameters
    ----------
    resource_type
        Singular (``Service``) or in full (``Services.v1alpha1.talos.dev``).
    node
        The machine that reported the resource.
    updated
        Unix time of the resource's last change.
    """
    fields = fold_keys(spec) | fold_keys(spec.get("status"))
    status: dict[str, Any]
    match resource_type.partition(".")[0]:
        case "Service" | "Services":
            kind = "TalosService"
            name = identity
            health, status = _parse_service(fields, updated)
        case "MachineStatus" | "MachineStatuses" if "connected" in fields or ".omni." in resource_type:
            kind = "OmniMachine"
            name = identity
            node = node or as_string(dig(fields, "network", "hostname"))
            health, status = _parse_omni_machine(fields, updated)
        case "MachineStatus" | "MachineStatuses" | "ClusterMachineStatus" | "ClusterMachineStatuses":
            kind = "TalosMachine"
            # Omni reports on other machines, whose UUIDs are the ids.
            if resource_type.startswith("Cluster"):
                node = node or identity
            name = node or identity
            health, status = _parse_machine(fields, updated)
        case "KubeSpanPeerStatus" | "KubeSpanPeerStatuses":
            kind = "KubeSpanPeer"
            name = as_string(fields.get("label")) or identity
            health, status = _parse_peer(fields, updated)
        case "EtcdMember" | "EtcdMembers":
            member = str(fields.get("memberid", "")).lstrip("0")
            kind = "EtcdMember"
            name = node or member
            health = Health("unknown", "no status")
            status = {"id": member}
        case _:
            return None
    return system_record(kind, name, health, file, line, node=node, **status)


def _parse_service(fields: dict[str, Any], updated: float | None) -> tuple[Health, dict[str, Any]]:
    if not isinstance(fields.get("running"), bool):
        return Health("unknown", "no status"), {}
    has_no_health_check = fields.get("unknown") is True
    healthy = None if has_no_health_check or "healthy" not in fields else fields["healthy"] is True
    if fields["running"]:
        phase = "Running"
        reported = "?" if has_no_health_check else {True: "OK", False: "Fail", None: ""}[healthy]
        health = service_health(phase, reported)
    else:
        # Without a health check, a finished service looks like one between two restarts.
        phase = "Stopped"
        health = Health("unknown" if has_no_health_check else "down", phase)
    return health._replace(since=updated), {"phase": phase, "healthy": healthy}


def _parse_machine(fields: dict[str, Any], updated: float | None) -> tuple[Health, dict[str, Any]]:
    stage = fields.get("stage")
    if isinstance(stage, int) and 0 <= stage < len(OMNI_STAGES):
        stage = OMNI_STAGES[stage]
    stage = as_string(stage).lower().replace("_", " ") or "unknown"
    unmet_conditions = as_mappings(fields.get("unmetconditions"))
    if fields.get("ready") is False:
        message = "; ".join(as_string(condition.get("reason")) for condition in unmet_conditions)
        health = Health("down", f"{stage}, not ready", message, updated)
    elif fields.get("ready") is True and stage != "unknown":
        health = Health("up" if stage == "running" else "down", stage, since=updated)
    else:
        health = Health("unknown", stage)
    return health, {
        "stage": stage,
        "unmet": [as_string(condition.get("name")) for condition in unmet_conditions],
    }


def _parse_omni_machine(fields: dict[str, Any], updated: float | None) -> tuple[Health, dict[str, Any]]:
    addresses = [address.partition("/")[0] for address in as_strings(dig(fields, "network", "addresses"))]
    status: dict[str, Any] = {"cluster": as_string(fields.get("cluster")), "addresses": addresses}
    if not isinstance(fields.get("connected"), bool):
        return Health("unknown", "no status"), status
    status["connected"] = fields["connected"]
    if fields["connected"]:
        return Health("up", "connected"), status
    return Health("down", "disconnected from Omni", as_string(fields.get("lasterror")), updated), status


def _parse_peer(fields: dict[str, Any], updated: float | None) -> tuple[Health, dict[str, Any]]:
    reported_state = as_string(fields.get("state"))
    handshake = unix_time(fields.get("lasthandshaketime"))
    handshake_age_s = None
    if updated and handshake and handshake > 0:  # The year 1 means that there was no handshake.
        handshake_age_s = max(0.0, updated - handshake)
    state = reported_state
    if reported_state not in ("up", "down"):
        # Talos reports "unknown" for as long as it rotates through the endpoints of an unreachable peer.
        state = "down" if handshake_age_s is not None and handshake_age_s > PEER_DOWN_S else "unknown"
    status = {
        "endpoint": as_string(fields.get("endpoint")),
        "handshake_age": handshake_age_s,
        "updated": updated,
    }
    return Health(state, reported_state), status
