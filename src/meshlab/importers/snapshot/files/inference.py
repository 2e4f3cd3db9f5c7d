"""Infer the coverage of exported files: the kinds and namespaces for which they list every object.

This must be inferred because most exports do not record the command that wrote them. A listing is the output of
one list command, and a dump is the output of `kubectl cluster-info dump`. A read is a `Coverage`: the outcome for one
kind in one scope, which is a namespace or the whole cluster. A record is live if it came from a cluster, not from a
manifest. docs/reference/snapshot.md lists the rules.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from pathlib import PurePath

from meshlab.base.parsing.coercion import as_string
from meshlab.importers.snapshot.coverage import Coverage, Outcome
from meshlab.importers.snapshot.files.export import BUNDLE_PODS, Export, Listing, kind_of_file
from meshlab.importers.snapshot.files.tables import event_name
from meshlab.importers.snapshot.health import replica_counts
from meshlab.importers.snapshot.kinds import KUBERNETES_KINDS, SYSTEM_KINDS
from meshlab.importers.snapshot.records import Detail, Record
from meshlab.importers.snapshot.snapshot import Snapshot

ASSUMED_ALL = "assuming that the export covers all namespaces"
_WHOLE_CLUSTER = ""
"""The scope of a read that covers all namespaces."""
_DEFAULT_DUMP_NAMESPACES = {"kube-system", "default"}
_NAMESPACES_WITHOUT_WORKLOADS = {"kube-public", "kube-node-lease"}
_CONTROLLERS = ("Deployment", "StatefulSet", "DaemonSet")


def snapshot_from_exports(exports: Iterable[Export], name: str = "") -> Snapshot:
    """Combine parsed files into a snapshot, with inferred coverage. Their errors become notes."""
    exports = list(exports)
    records = _without_repeated_events([record for export in exports for record in export.records])
    notes = [str(note) for export in exports for note in (*export.errors, *export.notes)]
    return Snapshot(records, _compute_coverage(exports, records), name, dict.fromkeys(notes))


def _without_repeated_events(records: list[Record]) -> list[Record]:
    """Drop an Event that was printed without its name if another file has it under its name."""
    duplicate_keys = set()
    for record in records:
        if record.kind == "Event" and (derived_name := event_name(record.data)) != record.name:
            duplicate_keys.add(("Event", record.namespace, derived_name))
    return [record for record in records if record.key not in duplicate_keys]


def _compute_coverage(exports: Sequence[Export], records: Sequence[Record]) -> list[Coverage]:
    live_records = [record for record in records if record.live]
    listings = [listing for export in exports for listing in export.listings]
    listings = _with_folder_scopes(
        [listing for listing in listings if listing.kinds & KUBERNETES_KINDS.keys()]
    )
    inferred_reads = [read for listing in listings for read in _listing_coverage(listing, listings)]
    if not any(export.errors or export.truncated for export in exports):
        inferred_reads += _infer_full_dump_coverage(listings)
    inferred_reads += _infer_coverage_from_namespaces(inferred_reads, live_records)
    inferred_reads = _without_contradictions(inferred_reads, live_records)

    explicit_reads = [read for export in exports for read in export.reads]
    failed_sources = {(read.kind, read.source) for read in explicit_reads if read.outcome == Outcome.FAILED}
    reads = explicit_reads + [
        read for read in inferred_reads if (read.kind, read.source) not in failed_sources
    ]
    # A saved snapshot can lack a kind that another file supplies.
    covered_scopes = {(read.kind, read.scope) for read in reads if read.complete}
    reads = [
        read
        for read in reads
        if read.outcome != Outcome.ABSENT or (read.kind, read.scope) not in covered_scopes
    ]
    return [*dict.fromkeys(reads), *_absent_kinds(reads, records)]


def _with_folder_scopes(listings: list[Listing]) -> list[Listing]:
    """Take the namespace from the path: a dump has a folder for each, and a bundle lists only kube-system."""
    dump_roots = set()
    for listing in listings:
        if not listing.typed:
            continue
        path = PurePath(listing.file)
        if path.stem == "nodes":
            dump_roots.add(path.parent)
        elif path.parent.name in _DEFAULT_DUMP_NAMESPACES | _collect_namespaces(listing.records):
            dump_roots.add(path.parent.parent)
    scoped_listings = []
    for listing in listings:
        path = PurePath(listing.file)
        is_dump_folder = path.parent.name and path.parent.parent in dump_roots
        in_dump = listing.typed and is_dump_folder and kind_of_file(listing.file)
        if path.name == BUNDLE_PODS:
            listing = replace(listing, scope="kube-system")
        elif in_dump and _collect_namespaces(listing.records) <= {path.parent.name}:
            listing = replace(listing, scope=path.parent.name)
        scoped_listings.append(listing)
    return scoped_listings


def _collect_namespaces(records: Iterable[Record]) -> set[str]:
    return {as_string(record.get("metadata", "namespace")) for record in records} - {""}


def _listing_coverage(listing: Listing, listings: Sequence[Listing]) -> Iterator[Coverage]:
    live_records = [record for record in listing.records if record.live]
    manifest_kinds = {record.kind for record in listing.records} - {record.kind for record in live_records}
    scopes, detail = _infer_scopes(listing, live_records, listings)
    for kind in sorted((listing.kinds & KUBERNETES_KINDS.keys()) - manifest_kinds):
        if KUBERNETES_KINDS[kind].namespaced:
            yield from (Coverage(kind, scope=scope, source=listing.file, detail=detail) for scope in scopes)
        else:
            yield Coverage(kind, source=listing.file)


def _infer_scopes(
    listing: Listing, live_records: list[Record], listings: Sequence[Listing]
) -> tuple[list[str], str]:
    """Return the scopes that a listing covers, and the assumption behind them, if any."""
    if listing.scope is not None:
        return [listing.scope], ""
    seen_namespaces = _collect_namespaces(live_records)
    if not seen_namespaces:
        # Either a table without a NAMESPACE column, or empty lists. In a dump, those stand for one namespace.
        if any(record.namespace for record in listing.records) or {"Event", "Pod"} <= listing.kinds:
            return [], ""
        if any(other is not listing and other.kinds & listing.kinds for other in listings):
            return [], ""
        return [_WHOLE_CLUSTER], ASSUMED_ALL
    if "Pod" in listing.kinds:
        pod_namespaces = _collect_namespaces(record for record in live_records if record.kind == "Pod")
        spans_cluster = "kube-system" in pod_namespaces and not pod_namespaces <= _DEFAULT_DUMP_NAMESPACES
    elif listing.has_namespace_column:
        spans_cluster = True
    else:
        spans_cluster = len(seen_namespaces) > 1 and not seen_namespaces <= _DEFAULT_DUMP_NAMESPACES
    if spans_cluster:
        return [_WHOLE_CLUSTER], ASSUMED_ALL
    return sorted(seen_namespaces), ""


def _infer_full_dump_coverage(listings: Sequence[Listing]) -> Iterator[Coverage]:
    """Recognise `cluster-info dump --all-namespaces` by the two built-in namespaces that run no workloads.

    If the dump does not name them, two empty lists of one kind in one file are taken to be theirs.
    """
    scopes: dict[str, set[str]] = {}
    empty_list_counts: Counter[tuple[str, str]] = Counter()
    files = {}
    for listing in listings:
        if not listing.typed:
            continue
        seen_namespaces = {listing.scope} if listing.scope else _collect_namespaces(listing.records)
        for kind in sorted(listing.kinds & KUBERNETES_KINDS.keys()):
            scopes.setdefault(kind, set()).update(seen_namespaces)
            if not seen_namespaces:
                empty_list_counts[kind, listing.file] += 1
            files[kind] = listing.file
    dumped_namespaces = _DEFAULT_DUMP_NAMESPACES.union(*scopes.values())
    for kind, seen_namespaces in scopes.items():
        names_both = seen_namespaces >= _NAMESPACES_WITHOUT_WORKLOADS
        has_two_empty_lists = empty_list_counts[kind, files[kind]] >= 2
        if seen_namespaces >= dumped_namespaces and (names_both or has_two_empty_lists):
            yield Coverage(kind, source=files[kind], detail=ASSUMED_ALL)


def _infer_coverage_from_namespaces(
    reads: Sequence[Coverage], live_records: Sequence[Record]
) -> list[Coverage]:
    """Extend a kind to the whole cluster if the Namespace objects show that there is nowhere else to look."""
    namespaces = {record.name for record in live_records if record.kind == "Namespace"}
    source = next((read.source for read in reads if read.kind == "Namespace"), None)
    if source is None or not namespaces >= _DEFAULT_DUMP_NAMESPACES:
        return []
    scopes: dict[str, set[str]] = {}
    for read in reads:
        scopes.setdefault(read.kind, set()).add(read.scope)
    detail = "the cluster has no other namespace for workloads"
    workload_namespaces = namespaces - _NAMESPACES_WITHOUT_WORKLOADS
    return [
        Coverage(kind, source=source, detail=detail)
        for kind, seen_namespaces in scopes.items()
        if _WHOLE_CLUSTER not in seen_namespaces and seen_namespaces >= workload_namespaces
    ]


def _without_contradictions(reads: list[Coverage], live_records: Sequence[Record]) -> list[Coverage]:
    """Withdraw the coverage that other objects disprove."""
    pods = [record for record in live_records if record.kind == "Pod"]
    nodes = {record.name for record in live_records if record.kind == "Node"}
    missing_nodes = {pod.node for pod in pods if pod.node and pod.health.state == "up"} - nodes
    pod_namespaces = _collect_namespaces(pods)
    ready_controllers = []
    for record in live_records:
        if record.kind in _CONTROLLERS:
            ready_pods, _ = replica_counts(record.kind, record.data)
            if ready_pods:
                ready_controllers.append(record)
    namespaces_missing_pods = _collect_namespaces(ready_controllers) - pod_namespaces
    # `kubectl describe nodes` lists the pods of the described nodes only.
    described_nodes = {pod.node for pod in pods if pod.detail == Detail.REQUESTS}
    partial_files = set()
    if (nodes | missing_nodes) - described_nodes:
        files_with_full_pods = {pod.file for pod in pods if pod.detail != Detail.REQUESTS}
        partial_files = {pod.file for pod in pods} - files_with_full_pods
    consistent_reads = []
    for read in reads:
        if read.kind == "Node" and missing_nodes:
            detail = f"pods run on nodes that the files do not list, such as {min(missing_nodes)}"
            consistent_reads.append(replace(read, outcome=Outcome.ABSENT, detail=detail))
        elif read.kind == "Pod" and (read.source in partial_files or read.scope in namespaces_missing_pods):
            continue
        elif read.kind == "Pod" and namespaces_missing_pods and not read.scope:
            consistent_reads += [replace(read, scope=scope, detail="") for scope in sorted(pod_namespaces)]
        else:
            consistent_reads.append(read)
    return consistent_reads


def _absent_kinds(reads: Sequence[Coverage], records: Sequence[Record]) -> Iterator[Coverage]:
    attempted_kinds = {read.kind for read in reads}
    present_kinds = {record.kind for record in records}
    for kind in (*KUBERNETES_KINDS, *SYSTEM_KINDS):
        if kind in attempted_kinds:
            continue
        if kind in present_kinds:
            detail = f"the files contain {kind} objects, but no list that is known to be complete"
        else:
            detail = f"the files contain no {kind} objects"
        yield Coverage(kind, Outcome.ABSENT, detail=detail)
