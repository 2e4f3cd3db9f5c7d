"""Limit a diagnosis to a namespace or an object, and to what it depends on."""

from dataclasses import replace

from meshlab.base.messages.suggestions import suggest_names
from meshlab.importers.snapshot import Record
from meshlab.incident.graph.clients import Clients
from meshlab.incident.graph.interface import Failure, ObjectDiagnosis, RootCause
from meshlab.incident.graph.objects import ObjectIndex, get_namespace, guess_workload_name
from meshlab.model import InputError

_SHORT_KINDS = {
    "Node": "no",
    "Pod": "po",
    "Deployment": "deploy",
    "StatefulSet": "sts",
    "DaemonSet": "ds",
    "Job": "job",
    "CronJob": "cj",
    "Service": "svc",
    "PersistentVolumeClaim": "pvc",
}
"""The kinds that can be asked about, and their short names in kubectl."""


class Focus:
    """The objects that ``NAMESPACE`` or ``[NAMESPACE/][KIND/]NAME`` selects, with their pods and servers.

    Raises
    ------
    InputError
        The evidence has no such namespace or object.
    """

    def __init__(self, about: str, clients: Clients) -> None:
        objects = clients.objects
        self.about = about
        selected = _select(about, objects)
        self.records = {part for record in selected for part in _list_parts(record, objects)}
        needed = {address for record in self.records for address in clients.list_needed(record)}
        self.servers = {
            server for address in needed - {clients.dns} for server in clients.list_servers(address)
        }
        self.servers.update(filter(None, map(clients.find_service, needed)))
        self._own_nodes = {record.name for record in selected if record.kind == "Node"}
        self.nodes = (self._own_nodes | set(map(objects.get_node, self.records))) - {""}
        self._needed_paths = {f"{address.namespace}/{address.name}" for address in needed}
        self._paths = {f"{record.namespace}/{record.name}" for record in self.records}

    def includes(self, failure: Failure) -> bool:
        """Return whether a failure is that of a selected object, or is on a selected node."""
        return failure.record in self.records or failure.check.node in self._own_nodes

    def limit(self, diagnosis: ObjectDiagnosis) -> ObjectDiagnosis:
        """Return the causes that affect the selected objects or their servers."""
        causes = tuple(filter(self._is_affected_by, diagnosis.causes))
        checks = {one.check for cause in causes for one in (*cause.failures, *cause.consequences)}
        return replace(
            diagnosis,
            failures=tuple(failure for failure in diagnosis.failures if failure.check in checks),
            causes=causes,
            unused=tuple(filter(self.includes, diagnosis.unused)),
        )

    def _is_affected_by(self, cause: RootCause) -> bool:
        return not self._paths.isdisjoint(cause.clients) or any(
            self.includes(failure) or failure.record in self.servers or failure.path in self._needed_paths
            for failure in (*cause.failures, *cause.consequences)
        )


def _select(about: str, objects: ObjectIndex) -> list[Record]:
    if not isinstance(about, str):
        raise InputError.single("--about", f"expected text, got {about!r}", "for example shop or shop/api")
    candidates = [record for kind in _SHORT_KINDS for record in objects.snapshot.get_records(kind)]
    *qualifiers, name = about.strip().lower().split("/")
    if qualifiers in ([], ["ns"], ["namespace"]) and name:
        in_namespace = [record for record in candidates if get_namespace(record) == name]
        if in_namespace:
            return in_namespace
    if selected := [record for record in candidates if _matches(record, qualifiers, name)]:
        return selected
    known = {f"{get_namespace(record)}/{record.name}".lstrip("/") for record in candidates}
    similar = suggest_names(about, sorted({*known, *map(get_namespace, candidates)} - {""}))
    hint = f"did you mean {similar[0]!r}?" if similar else "use NAMESPACE or [NAMESPACE/][KIND/]NAME"
    if not candidates:
        hint = "add a snapshot, or the output of `kubectl get pods -A`"
    raise InputError.single("--about", f"the evidence has no namespace or object {about!r}", hint)


def _matches(record: Record, qualifiers: list[str], name: str) -> bool:
    kind = record.kind.lower()
    namespaces = [word for word in qualifiers if word not in (kind, f"{kind}s", _SHORT_KINDS[record.kind])]
    # A table without a NAMESPACE column can be of any namespace.
    is_unplaced = kind != "node" and not get_namespace(record)
    if namespaces not in ([], [record.namespace]) and not is_unplaced:
        return False
    return name == record.name or (kind == "pod" and name == guess_workload_name(record.name))


def _list_parts(record: Record, objects: ObjectIndex) -> set[Record]:
    """Return an object with the Jobs and pods that it owns or selects."""
    parts = {record, *(objects.find_targets(record) if record.kind == "Service" else ())}
    if record.kind in ("Job", "CronJob"):
        for kind in ("Job", "Pod"):
            owners = {part.key for part in parts}
            parts.update(one for one in objects.list_records(kind, record.namespace) if one.owner in owners)
    return parts | {pod for part in parts for pod in objects.get_pods(part)}
