"""A snapshot of a running cluster: its objects, indexed by kind, namespace and name.

The snapshot also stores its coverage, which is the kinds and namespaces that were read completely.
"""

from collections.abc import Iterable, Iterator
from functools import cached_property

from meshlab.base.messages.sanitize import join_truncated
from meshlab.base.parsing.coercion import as_string
from meshlab.importers.snapshot.config_maps import CONFIG_MAP, record_confirmed_hosts
from meshlab.importers.snapshot.coverage import Coverage
from meshlab.importers.snapshot.health import Health
from meshlab.importers.snapshot.records import Detail, Key, Record, resolve_namespace


class Snapshot:
    """One record per object. A missing record proves that the object does not exist only where `covers` is true.

    Parameters
    ----------
    records
        Of several records of one object, the most detailed is kept, and then the first.
    reads
        What was read, denied or absent.
    name
        The cluster's name, if the source states it.
    notes
        Remarks on the source, such as files that were skipped.

    Attributes
    ----------
    superseded
        The other records of objects that were read more than once.

    Examples
    --------
    >>> from meshlab.importers.snapshot import Coverage
    >>> snapshot = Snapshot([], [Coverage("Pod", scope="kube-system")])
    >>> snapshot.covers("Pod", "kube-system"), snapshot.covers("Pod")
    (True, False)
    """

    def __init__(
        self,
        records: Iterable[Record] = (),
        reads: Iterable[Coverage] = (),
        name: str = "",
        notes: Iterable[str] = (),
    ) -> None:
        self.name = name
        self.reads = tuple(reads)
        self.source_notes = tuple(notes)
        self.superseded: list[Record] = []
        self._records: dict[Key, Record] = {}
        for record in _with_namespaces(list(records)):
            existing = self._records.setdefault(record.key, record)
            if record.detail > existing.detail:
                self._records[record.key] = record
                self.superseded.append(existing)
            elif record is not existing:
                self.superseded.append(record)
        self._by_kind: dict[tuple[str, str | None], list[Record]] = {}
        for record in self:
            for namespace in (None, record.namespace):
                self._by_kind.setdefault((record.kind, namespace), []).append(record)
        self._reads_by_kind: dict[str, list[Coverage]] = {}
        for read in self.reads:
            self._reads_by_kind.setdefault(read.kind, []).append(read)
        service_names = {
            name for service in self.get_records("Service") for name in (service.name, service.namespace)
        }
        for record in self.get_records(CONFIG_MAP):
            record_confirmed_hosts(record.data, record.possible_hosts, service_names)

    def __iter__(self) -> Iterator[Record]:
        return iter(self._records.values())

    @cached_property
    def at(self) -> float | None:
        """Unix time of the last read; None if the source does not record it."""
        return max((read.at for read in self.reads if read.at is not None), default=None)

    def get_records(self, kind: str, namespace: str | None = None) -> list[Record]:
        """Return the records of a kind, in one namespace or in all."""
        return self._by_kind.get((kind, namespace), [])

    def find(self, kind: str, namespace: str, name: str) -> Record | None:
        """Return one record, or None."""
        return self._records.get((kind, namespace, name))

    def health(self, record: Record) -> Health:
        """Return the state of an object. A pod that still reports Ready on a NotReady node is down.

        If the record shows no state, as a manifest does, a superseded record of the object supplies it.
        """
        health = record.health
        if health.state == "unknown":
            health = self._superseded_health.get(record.key, health)
        if record.kind == "Pod" and health.state in ("up", "unknown"):
            node = self.find("Node", "", record.node)
            if node is not None and node.health.state == "down":
                return node.health._replace(reason="NodeNotReady")
            # A table shows a pod on an unreachable node as Running and ready.
            if record.detail == Detail.TABLE and not record.node and self._has_failed_node:
                return Health("unknown", "a node is NotReady, and the table does not show the pod's node")
        return health

    @cached_property
    def _has_failed_node(self) -> bool:
        return any(node.health.state == "down" for node in self.get_records("Node"))

    @cached_property
    def _superseded_health(self) -> dict[Key, Health]:
        return {
            record.key: record.health
            for record in reversed(self.superseded)
            if record.health.state != "unknown"
        }

    def events(self, record: Record) -> list[Record]:
        """Return the Events of an object, without those of an earlier object of the same name."""
        uid = record.get("metadata", "uid")
        # The kubelet uses a Node's name, and a static pod's configuration hash, in place of the UID.
        config_hash = record.get("metadata", "annotations", "kubernetes.io/config.mirror")
        accepted_uids = (None, uid, record.name, config_hash)
        events = self._events.get(record.key, [])
        return [event for event in events if not uid or event.event_subject.get("uid") in accepted_uids]

    @cached_property
    def _events(self) -> dict[Key, list[Record]]:
        events: dict[Key, list[Record]] = {}
        for event in self.get_records("Event"):
            subject = event.event_subject
            kind = as_string(subject.get("kind"))
            namespace = resolve_namespace(kind, subject.get("namespace") or event.namespace)
            events.setdefault((kind, namespace, as_string(subject.get("name"))), []).append(event)
        return events

    def covers(self, kind: str, scope: str = "") -> bool:
        """Return whether all objects of a kind were read, in one namespace, machine or region, or everywhere."""
        return not self.why_unread(kind, scope)

    def why_unread(self, kind: str, scope: str = "") -> str:
        """Return why `covers` is false; empty if it is true."""
        reads = self._reads_by_kind.get(kind, [])
        cluster_wide_reads = [read for read in reads if not read.scope]
        relevant_reads = [read for read in reads if read.scope == scope] or cluster_wide_reads
        # One incomplete read in any scope spoils the coverage of the whole cluster.
        decisive_reads = relevant_reads if scope else reads
        for read in decisive_reads:
            if not read.complete:
                return read.detail or f"{kind} objects were not read ({read.outcome})"
        if relevant_reads:
            return ""
        if scopes := sorted({read.scope for read in reads if read.complete}):
            return f"{kind} objects were read only in {join_truncated(scopes, 5)}"
        return f"{kind} objects were not read"


def _described_object(record: Record) -> tuple[str, str]:
    """Return the kind and name of the object that a record is about."""
    if record.kind == "Event":
        subject = record.event_subject
        return as_string(subject.get("kind")), as_string(subject.get("name"))
    return record.kind.removesuffix("Metrics"), record.name


def _with_namespaces(records: list[Record]) -> Iterator[Record]:
    """Give table rows the namespace of the other records of their objects. `kubectl get` prints it only with -A.

    All rows of a table share one namespace. If several fit, a pod's row is dropped unless only it shows a failure.
    """
    namespaces: dict[tuple[str, str], set[str]] = {}
    rows = []
    for record in records:
        if record.get("metadata", "namespace"):
            namespaces.setdefault((record.kind, record.name), set()).add(record.namespace)
        elif record.detail == Detail.TABLE and record.namespace:
            rows.append(record)
    candidates: dict[Record, set[str]] = {}
    for table in _split_tables(rows):
        own = {row: namespaces.get(_described_object(row), set()) for row in table}
        known = list(filter(None, own.values()))
        shared = set.intersection(*known) if known else set()
        if len(shared) == 1:
            candidates |= dict.fromkeys(table, shared)
        else:
            candidates |= own
    failing_elsewhere = set()
    if rows:
        other_pods = (record for record in records if record.kind == "Pod" and record not in candidates)
        failing_elsewhere = {pod.name for pod in other_pods if pod.health.state == "down"}
    for record in records:
        choices = candidates.get(record, set())
        if len(choices) == 1:
            [namespace] = choices
            yield record.with_namespace(namespace)
            continue
        is_ambiguous_pod = len(choices) > 1 and record.kind == "Pod"
        if not is_ambiguous_pod or (record.health.state == "down" and record.name not in failing_elsewhere):
            yield record


def _split_tables(rows: list[Record]) -> list[list[Record]]:
    """Group the rows that are on consecutive lines of one file."""
    tables: list[list[Record]] = []
    next_position = None
    for row in sorted(rows, key=lambda row: (row.file, row.line)):
        if (row.file, row.line) != next_position:
            tables.append([])
        tables[-1].append(row)
        next_position = (row.file, row.line + 1)
    return tables
