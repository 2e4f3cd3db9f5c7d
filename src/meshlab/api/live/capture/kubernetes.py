"""Read the objects and the readiness of the Kubernetes API."""

from __future__ import annotations

import threading
from collections.abc import Callable, Collection, Iterable, Iterator
from functools import partial
from itertools import groupby

from meshlab.api.live.capture.parallel import ParallelReads
from meshlab.importers.snapshot import Health, Outcome, Record, Snapshot, kubernetes_record, system_record
from meshlab.importers.snapshot.config_maps import CONFIG_MAP, list_config_map_uses
from meshlab.importers.snapshot.kinds import IMPORT_KINDS, KUBERNETES_KINDS
from meshlab.live.kubernetes import KubernetesApi, KubernetesError
from meshlab.live.kubernetes_snapshot import SOURCE, list_kind, read_config_maps
from meshlab.model import LiveError

LEASES = {"controller-manager": "kube-controller-manager", "scheduler": "kube-scheduler"}
"""The leader election Lease in kube-system, by service name."""
_MAX_PARALLEL_LISTS = 8


def start_reads(
    reads: ParallelReads, api: KubernetesApi, kinds: Collection[str], on_pods: Callable[[Snapshot], None]
) -> None:
    """Start a list of each kind. `on_pods` receives the pods as soon as they have been listed.

    If `kinds` suffice for an import, the ConfigMaps that pods and controllers refer to are read too.
    """
    slots = threading.Semaphore(_MAX_PARALLEL_LISTS)
    config_maps = _ConfigMapReader(reads, api) if IMPORT_KINDS.keys() <= set(kinds) else None

    def report_page(kind: str, count: int) -> None:
        reads.activity = f"{count:,} {kind} objects"

    def read(kind: str) -> Iterable[Record]:
        with slots:
            listing = list_kind(api, kind, progress=report_page)
        if kind == "Pod":
            on_pods(listing)
        if config_maps and kind in ("Pod", "Deployment", "StatefulSet", "DaemonSet", "CronJob"):
            config_maps.start(listing)
        if kind == "Lease" and listing.reads[0].outcome == Outcome.DENIED:
            return _read_leader_leases(api)
        return listing

    reads.start("ApiServer", "", partial(_read_readiness, api))
    for kind in kinds:
        reads.start(kind, KUBERNETES_KINDS[kind].only_in, partial(read, kind))


class _ConfigMapReader:
    """Reads each referenced ConfigMap once, without delaying the lists."""

    def __init__(self, reads: ParallelReads, api: KubernetesApi) -> None:
        self._reads = reads
        self._api = api
        self._slots = threading.Semaphore(_MAX_PARALLEL_LISTS)
        self._lock = threading.Lock()
        self._requested: set[tuple[str, str]] = set()

    def start(self, users: Iterable[Record]) -> None:
        keys = {(user.namespace, use.name) for user in users for use in list_config_map_uses(user.pod_spec)}
        with self._lock:
            keys -= self._requested
            self._requested |= keys
        for namespace, group in groupby(sorted(keys), lambda key: key[0]):
            names = [name for _, name in group]
            self._reads.start(CONFIG_MAP, namespace, partial(self._read, namespace, names))

    def _read(self, namespace: str, names: list[str]) -> Snapshot:
        with self._slots:
            return read_config_maps(self._api, namespace, names)


def _read_leader_leases(api: KubernetesApi) -> Iterator[Record]:
    """Get the leader election Leases by name, for a role that has `get` but not `list`."""
    for name in LEASES.values():
        if lease := api.find(KUBERNETES_KINDS["Lease"].api_version, "Lease", name, "kube-system"):
            yield kubernetes_record("Lease", lease, SOURCE)


def _read_readiness(api: KubernetesApi) -> Iterator[Record]:
    failing_checks = _read_failing_checks(api)
    health = (
        Health("down", f"/readyz fails: {', '.join(failing_checks)}")
        if failing_checks
        else Health("up", "ready")
    )
    yield system_record("ApiServer", "kube-apiserver", health, SOURCE, failing=failing_checks)


def _read_failing_checks(api: KubernetesApi) -> list[str]:
    try:
        response = api.text("GET", "/readyz")
    except KubernetesError as error:
        if error.code != 500 or "[+]" not in str(error):  # not the API server's own list of checks
            raise
        failing_checks = [
            line[3:].split(" ")[0] for line in str(error).splitlines() if line.startswith("[-]")
        ]
        return failing_checks or ["readyz"]
    if response.strip() != "ok":
        raise LiveError("the server is not a Kubernetes API server")
    return []
