"""Attach the snapshot record of an object to the log record that describes it."""

from typing import Any

from meshlab.importers.snapshot import Record
from meshlab.incident.parse.parsers.interface import LogRecord

CHECK_KINDS = {
    "Node": "node",
    "Pod": "pod",
    "Deployment": "deployment",
    "StatefulSet": "statefulset",
    "DaemonSet": "daemonset",
    "ApiServer": "apiserver",
    "TalosMachine": "machine",
    "OmniMachine": "machine",
    "EC2Instance": "instance",
    "TalosService": "service",
    "KubeSpanPeer": "tunnel",
    "EtcdMember": "etcd",
    "VaultServer": "seal",
    "VaultMember": "autopilot",
}
"""The kinds of records that make up the state at capture, and their names in JSON and in stored fields."""


def _is_healthy(record: Record) -> bool | None:
    if record.health.state == "finished":
        return record.status.get("phase") != "Failed"
    return {"up": True, "degraded": False, "down": False}.get(record.health.state)


def with_state(message: LogRecord, record: Record | None, **extra_fields: Any) -> LogRecord:
    """Return a log record that carries `record`, and repeats its identity and health in searchable fields.

    The parser need not know the file, line or machine of `record`; `store.snapshot` adds them.
    """
    if record is None or record.kind not in CHECK_KINDS:
        return message._replace(state=record)
    fields = {
        **message.fields,
        "capture": CHECK_KINDS[record.kind],
        "name": record.name,
        "healthy": _is_healthy(record),
        "status": record.health.reason,
        **{key: value for key, value in extra_fields.items() if value not in (None, "")},
    }
    return message._replace(fields=fields, state=record)
