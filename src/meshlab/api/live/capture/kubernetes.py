"""Read the objects and the readiness of the Kubernetes API."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Iterator
from functools import partial

from meshlab.api.live.capture.parallel import ParallelReads
from meshlab.live.kubernetes import KubernetesApi, KubernetesError
from meshlab.live.kubernetes_snapshot import SOURCE, list_kind
from meshlab.model import LiveError
from meshlab.model.snapshot import Health, Outcome, Record, Snapshot, kubernetes_record, system_record
from meshlab.model.snapshot.kinds import KUBERNETES_KINDS

LEASES = {"controller-manager": "kube-controller-manager", "scheduler": "kube-scheduler"}
"""The leader election Lease in kube-system, by service name."""
_MAX_PARALLEL_LISTS = 8


def start_reads(
    reads: ParallelReads, api: KubernetesApi, kinds: Iterable[str], on_pods: Callable[[Snapshot], None]
) -> None:
    """Start a list of each kind. `on_pods` receives the pods as soon as they have been listed."""
    slots = threading.Semaphore(_MAX_PARALLEL_LISTS)

    def report_page(kind: str, count: int) -> None:
        reads.activity = f"{count:,} {kind} objects"

    def read(kind: str) -> Iterable[Record]:
        with slots:
            listing = list_kind(api, kind, progress=report_page)
        if kind == "Pod":
            on_pods(listing)
        if kind == "Lease" and listing.reads[0].outcome == Outcome.DENIED:
            return _read_leader_leases(api)
        return listing

    reads.start("ApiServer", "", partial(_read_readiness, api))
    for kind in kinds:
        reads.start(kind, KUBERNETES_KINDS[kind].only_in, partial(read, kind))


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
