"""Read the alert from which a triage starts, and find its subject."""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, NotRequired, TypedDict

from meshlab.base.masking.text import mask_text
from meshlab.base.messages.sanitize import sanitize_text
from meshlab.base.parsing import read_json
from meshlab.base.parsing.coercion import as_mapping, as_mappings, as_string, dig
from meshlab.importers.snapshot.health import unix_time
from meshlab.incident.detect.alerts import ALWAYS_FIRING
from meshlab.incident.graph.clients import Clients
from meshlab.incident.graph.focus import Focus
from meshlab.incident.graph.objects import guess_workload_name
from meshlab.incident.store.events import format_rfc3339
from meshlab.model import InputError
from meshlab.model.chains.replicas import NAMESPACE

_HINT = (
    "pass an Alertmanager webhook payload, or the response of /api/v2/alerts or Prometheus's /api/v1/alerts"
)
FORECAST_COMMANDS = {
    "MeshlabDiskFilling": "meshlab capacity",
    "MeshlabForkApproaching": "meshlab review",
    "MeshlabMetricMissing": "meshlab status",
    "MeshlabVaultCertificateExpiring": "meshlab status",
}
"""The alerts that fire for weeks before anything fails, and the command that explains each."""
_SEVERITY_ORDER = {"critical": 0, "page": 0, "error": 1, "warning": 2}
_KINDS_BY_LABEL = {
    "deployment": "deployment",
    "statefulset": "statefulset",
    "daemonset": "daemonset",
    "job_name": "job",
    "cronjob": "cronjob",
    "persistentvolumeclaim": "pvc",
}
_EXPORTERS = ("kube-state-metrics", "node-exporter", "blackbox", "kubelet")
"""Their pod and Service are in the labels of alerts about other objects."""


class Alert(TypedDict):
    """An alert as it is stored. `subjects` are values for ``--about``, the most specific first.

    Only meshlab's own alerts about a chain have `workload`, and those about one replica its pod as `replica`.
    """

    name: str
    at: str | None
    firing: bool
    subjects: list[str]
    others: int
    workload: NotRequired[str]
    replica: NotRequired[str]


def read_alert(path: Path) -> Alert:
    """Return the most severe firing alert of a file, the earliest of equals; or else a resolved one.

    Raises
    ------
    InputError
        The file is not JSON, has no alert that has fired, or has an invalid start time.
    """
    document = read_json(path, _HINT)
    if not isinstance(document, list):
        document = dig(document, "alerts") or dig(document, "data", "alerts") or [document]
    entries = [
        entry
        for entry in as_mappings(document)
        if _get_label(entry, "alertname") not in ("", *ALWAYS_FIRING)
        if entry.get("state") not in ("pending", "inactive")
    ]
    if not entries:
        raise InputError.single(path, "contains no alert that has fired", _HINT)

    def get_priority(entry: Mapping[str, Any]) -> tuple[float, ...]:
        is_silenced = dig(entry, "status", "state") == "suppressed"
        severity = _SEVERITY_ORDER.get(_get_label(entry, "severity"), len(_SEVERITY_ORDER))
        is_forecast = _get_label(entry, "alertname") in FORECAST_COMMANDS
        is_general = not (_is_own(entry) and _get_label(entry, "pod"))
        is_resolved = entry.get("status") == "resolved"
        return is_resolved, is_silenced, is_forecast, severity, is_general, _read_start(entry, path)

    entry = min(entries, key=get_priority)
    alert = Alert(
        name=_get_label(entry, "alertname"),
        at=format_rfc3339(_read_start(entry, path)),
        firing=entry.get("status") != "resolved",
        subjects=list(dict.fromkeys(_iter_subjects(entry))),
        others=len(entries) - 1,
    )
    if _is_own(entry) and _get_label(entry, "namespace") == NAMESPACE:
        alert["workload"], alert["replica"] = _get_label(entry, "workload"), _get_label(entry, "pod")
    return alert


def _is_own(entry: Mapping[str, Any]) -> bool:
    return _get_label(entry, "alertname").startswith("Meshlab")


def select_focus(about: str | None, alert: Alert | None, clients: Clients) -> Focus | None:
    """Return the focus on `about`, or else on the alert's first subject that the evidence contains."""
    if about is not None:
        return Focus(about, clients)
    for subject in alert["subjects"] if alert else ():
        with suppress(InputError):
            return Focus(subject, clients)
    return None


def _read_start(entry: Mapping[str, Any], path: Path) -> float:
    start = unix_time(entry.get("startsAt") or entry.get("activeAt"))
    if start is None or not 0 < start < 1e11:
        message = f"alert {_get_label(entry, 'alertname')} has no valid startsAt or activeAt"
        raise InputError.single(path, message, "use a time such as 2026-11-28T03:00:00Z")
    return start


def _get_label(entry: Mapping[str, Any], name: str) -> str:
    """Prometheus renames a series' own label if the scrape target has one of that name."""
    labels = as_mapping(entry.get("labels"))
    value = as_string(labels.get(f"exported_{name}") or labels.get(name))
    return sanitize_text(mask_text(value), single_line=True)[:253]


def _iter_subjects(entry: Mapping[str, Any]) -> Iterator[str]:
    namespace, pod, service, node = (
        _get_label(entry, name) for name in ("namespace", "pod", "service", "node")
    )
    prefix = f"{namespace}/" if namespace else ""
    if _is_own(entry):
        # A member of etcd usually loses its leader because of the others.
        if _get_label(entry, "alertname") != "MeshlabEtcdNoLeader":
            names = [
                name for name in (pod, _get_label(entry, "replica"), _get_label(entry, "workload")) if name
            ]
            yield from (prefix + name for name in names)
            yield from (f"{kind}/{name}" for kind, name in (("node", node), ("namespace", namespace)) if name)
        return
    for label, kind in _KINDS_BY_LABEL.items():
        if name := _get_label(entry, label):
            yield f"{prefix}{kind}/{name}"
    # A pod may have been replaced since the alert, and its replicas often share its fault.
    names = [name for name in (guess_workload_name(pod), pod, service) if name]
    own_names = [name for name in names if not any(exporter in name for exporter in _EXPORTERS)]
    yield from (prefix + name for name in own_names)
    if host := node or _get_label(entry, "instance").partition(":")[0]:
        yield f"node/{host}"
    if namespace and (own_names or not names):
        yield f"namespace/{namespace}"
