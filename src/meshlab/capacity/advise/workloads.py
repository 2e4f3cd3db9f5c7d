"""Advice for workloads that Kubernetes does not recover by itself."""

from collections.abc import Collection
from dataclasses import dataclass

from meshlab.base.messages.sanitize import join_names, join_truncated
from meshlab.model import Topology
from meshlab.model.worker_replacement import describe_replacement
from meshlab.simulate.run.steady_state import WorkloadState
from meshlab.simulate.verdict.outcome import Outcome
from meshlab.simulate.verdict.row import LossRow, Resource

_OUT_OF_SERVICE_REMEDY = (
    "bring the node back, or confirm that it is powered off and run `kubectl taint node NODE "
    "node.kubernetes.io/out-of-service=nodeshutdown:NoExecute`. On a node that is still running, this can corrupt data"
)
_REMEDIES = {
    "control-plane": "restore the control plane first",
    "evictions-suspended": _OUT_OF_SERVICE_REMEDY,
    "statefulset": _OUT_OF_SERVICE_REMEDY,
    "attached-volume": _OUT_OF_SERVICE_REMEDY,
    "local-volume": "bring the node back with its disk; otherwise restore the data to a new volume",
    "pending": "add a suitable node, scale down other workloads or relax the scheduling constraints",
    "not-evicted": "bring the node back, or delete the pod",
    "no-controller": "recreate the pod",
    "dependency": "restore the dependency",
}
_CHAIN_REMEDIES = {
    "local-volume": "bring the node back with its disk; otherwise replace it in the chain's `machines`, and apply",
    "no-internet": "restore the site's uplink",
    "too-slow": "restore the failed uplinks, or move the replica to a faster machine",
    "missed-fork": "upgrade the client; `meshlab review` names the release",
    "not-ready": "wait if the replica is catching up; otherwise find the cause with `meshlab triage`",
    "failed": "find the cause with `meshlab triage`",
}
_BOTTLENECK_REMEDIES = {
    Resource.REPLICAS: "add a replica of {chain}, or reduce its request rate",
    Resource.PORT: "give {place} a faster network port, or add a replica of {chain}",
    Resource.UPLINK: "upgrade the uplink of {place}, or add a replica of {chain} in another site",
    Resource.PROXY: "raise the `max-in-flight` of the proxy of {chain}",
    Resource.TIMEOUT: "raise the `request-timeout` of {chain}",
    Resource.DISK: "give {place} a faster disk",
    Resource.ROUTE: "restore the route to the replicas of {chain}",
}


@dataclass(frozen=True)
class WorkloadAdvice:
    """The remedy for workloads that share one `cause` (see `WorkloadState`). `example` describes the first.

    The `degraded` ones serve, but lack pods or fail some requests.
    """

    cause: str
    unavailable: tuple[str, ...]
    degraded: tuple[str, ...]
    example: str
    remedy: str

    @property
    def problem(self) -> str:
        """The affected workloads and the cause, without the remedy."""
        return f"{join_truncated((*self.unavailable, *self.degraded), 5)}: {self.example}"

    def __str__(self) -> str:
        return f"{self.problem}. To fix it, {self.remedy}."


def advise_workloads(outcome: Outcome) -> tuple[WorkloadAdvice, ...]:
    """Return one piece of advice per remedy, for what does not recover by itself. The worst chain comes first."""
    topology = outcome.topology
    chains = [*(row.service for row in outcome.chains), *outcome.rows]
    applications = [outcome.workloads[workload.name] for workload in topology.applications]
    applications.sort(key=lambda workload: workload.state.serving)
    groups: dict[tuple[str, str], list[WorkloadState]] = {}
    for name in dict.fromkeys((*chains, *(workload.name for workload in applications))):
        workload = outcome.workloads[name]
        if remedy := _find_remedy(outcome, workload):
            groups.setdefault((workload.cause, remedy), []).append(workload)
    return tuple(_summarize(cause, remedy, workloads) for (cause, remedy), workloads in groups.items())


def _find_remedy(outcome: Outcome, workload: WorkloadState) -> str:
    """An imported chain gets the remedies of an ordinary workload, because meshlab does not deploy it."""
    row = outcome.rows.get(workload.name)
    if row is None:
        return _REMEDIES.get(workload.cause, "")
    is_limited = workload.cause in ("overloaded", "failed-requests") or _has_slow_hardware(outcome, row)
    if (is_limited or workload.cause == "local-volume") and (repairs := _list_repairs(outcome, row)):
        return f"restore {join_names(repairs)}"
    if is_limited:
        resource, place = row.bottleneck
        return _BOTTLENECK_REMEDIES[resource].format(chain=row.service, place=place)
    if not row.chain.service.main.is_designed_chain:
        return _REMEDIES.get(workload.cause, "")
    replaceable = _list_replaceable_workers(outcome.topology, outcome.down)
    workers = [name for name in replaceable if name in row.chain.service.machines]
    if workload.cause == "local-volume" and workers:
        route = describe_replacement(workers)
        return f"bring {join_names(workers)} back. If the hardware is permanently lost, {route}"
    return (_REMEDIES | _CHAIN_REMEDIES).get(workload.cause, "")


def _list_repairs(outcome: Outcome, row: LossRow) -> list[str]:
    """Return the failed sites, zones and connections whose return would help a chain."""
    places = (name for name in outcome.down if outcome.topology[name].kind not in ("machine", "workload"))
    repaired = {name: outcome.settle_rows(sorted(set(outcome.down) - {name})) for name in places}
    return [name for name, rows in repaired.items() if rows[row.service].impact_rank < row.impact_rank]


def _has_slow_hardware(outcome: Outcome, row: LossRow) -> bool:
    """Return whether slow hardware would keep a chain down even if everything came back."""
    if row.is_available or row.bottleneck.resource is Resource.REPLICAS:
        return False
    return not outcome.get_usual_row(row).is_available


def _list_replaceable_workers(topology: Topology, down: Collection[str]) -> list[str]:
    """Return the failed workers that hold only chain replicas. Those in a failed site or zone may be intact."""
    workers = []
    for machine in topology.workers:
        hosted = [workload for workload in topology.workloads if machine.name in workload.machines]
        has_failed_alone = machine.name in down and machine.site not in down and machine.zone not in down
        if has_failed_alone and hosted and all(workload.is_designed_chain for workload in hosted):
            workers.append(machine.name)
    return workers


def _summarize(cause: str, remedy: str, workloads: list[WorkloadState]) -> WorkloadAdvice:
    down = tuple(workload.name for workload in workloads if not workload.state.serving)
    serving = tuple(workload.name for workload in workloads if workload.state.serving)
    worst = workloads[0]
    detail = f"for {worst.name}, {worst.detail}" if len(workloads) > 1 else worst.detail
    return WorkloadAdvice(cause, unavailable=down, degraded=serving, example=detail, remedy=remedy)
