"""Measure each application's interruption during a run by polling the readiness of its pods.

The run's directory gets one JSON line with the prediction, and then one line per sample with the counts that changed.
Time without samples, such as while the runner was dead, is reported as unobserved and never as healthy.

The first line, the header, maps each pod controller to its application and lists what each application needs. "The
guard" is the check before each disruptive step that the applications can spare its node.
"""

import json
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass, replace
from itertools import pairwise
from pathlib import Path
from typing import Any

from meshlab.importers.configs.normalize import normalize_name
from meshlab.importers.snapshot import Snapshot
from meshlab.live import permission
from meshlab.model import MeshlabError, Topology
from meshlab.model.chains.replicas import NAMESPACE
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.protection.applications import (
    RunningApplications,
    count_required_pods,
    iter_controller_pods,
    list_needed_groups,
    list_services,
)
from meshlab.provision.protection.prediction import PredictedInterruption, predict_interruptions
from meshlab.provision.protection.running_chains import CHAIN_KINDS, list_unselected_pods, with_chain_services
from meshlab.provision.systems.chains.rollout import applies_replica, get_replica_and_workload
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.baseline import hash_containers, is_ready
from meshlab.provision.systems.kubernetes.reading import find_node, read_kinds
from meshlab.provision.systems.talos.rebooting import UpgradeTalos

FILE_NAME = "interruptions.jsonl"
MIN_INTERVAL_S = 1.0
MAX_GAP_INTERVALS = 4
"""A longer time between two samples counts as unobserved."""


@dataclass(frozen=True)
class ObservedInterruption:
    """The prediction for one application, and what the run's samples showed.

    Attributes
    ----------
    observed_s
        The time in which it had fewer than `required` Ready pods, or a workload that it needs had too few.
    fewest_ready
        The lowest number of Ready pods in any sample.
    unobserved_s
        The time without samples. An interruption in that time is not counted.
    """

    application: str
    replicas: int
    required: int
    predicted_s: float
    observed_s: float
    fewest_ready: int
    unobserved_s: float


class Observer:
    """Samples a run's applications in a background thread, from the guard's first check until the run stops.

    `permit` raises once the runner has lost its lease.
    """

    def __init__(
        self,
        plan: Plan,
        topology: Topology,
        context: OperationContext,
        folder: Path,
        permit: Callable[[], None],
    ) -> None:
        self._plan = plan
        self._topology = topology
        self._context = context
        self._path = folder / FILE_NAME
        self._permit = permit
        self._interval_s = max(context.target.timeouts.poll, MIN_INTERVAL_S)
        self._lock = threading.Lock()
        self._stop = threading.Event()
        self._thread: threading.Thread | None = None
        self._application_by_controller: Mapping[str, str] = {}
        self._counts: dict[str, int] = {}
        self._snapshot = Snapshot()
        self._stopped_containers: set[str] = set()
        """The containers of rebooted nodes, whose pods stay Ready in the API until Kubernetes notices."""

    def __enter__(self) -> Observer:
        if lines := _read_lines(self._path):
            self._start(lines[0])
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        if self._thread is not None:
            self._thread.join()

    def begin(self, snapshot: Snapshot) -> None:
        """Store the prediction for the workloads of a snapshot and start sampling, unless that was done before."""
        # The guard reports objects that cannot be imported. Without a prediction, the run has no table.
        with self._lock, suppress(MeshlabError):
            if self._thread is None:
                header = self._build_header(RunningApplications.from_snapshot(self._topology, snapshot))
                self._append(header)
                self._start(header)
                self._record(snapshot)

    @contextmanager
    def track(self, step: Step) -> Iterator[None]:
        """Count the pods of a node as down from the moment that a step reboots it."""
        containers = set()
        reboots = step.declaration.disruption.reboots or step.runs(UpgradeTalos)
        for effect in step.effects if reboots else ():
            node = find_node(self._snapshot, effect.component, step.declaration.address)
            pods = self._snapshot.get_records("Pod")
            containers |= {hash_containers(pod) for pod in pods if node and pod.node == node.name}
        self._stopped_containers |= containers
        try:
            yield
        except BaseException:
            self._stopped_containers -= containers  # the node may not have rebooted
            raise

    def _build_header(self, running: RunningApplications) -> dict[str, Any]:
        topology = running.topology
        predictions = {
            group.name: PredictedInterruption(
                group.name, group.replicas, count_required_pods(topology, group)
            )
            for group in list_services(topology)
        }
        affected = predict_interruptions(replace(self._plan, observed_topology=topology), topology)
        predictions |= {prediction.application: prediction for prediction in affected}
        groups = {
            controller: topology.platform.get_group(workload).name
            for controller, workload in running.workload_by_controller.items()
        }
        for step in filter(applies_replica, self._plan):  # A new replica serves while the old one restarts.
            name, workload = get_replica_and_workload(step)
            main_workload = self._topology.platform.list_service_members(workload)[0]
            groups.setdefault(f"{NAMESPACE}/{normalize_name(name)}", main_workload)
        controllers = {controller: name for controller, name in groups.items() if name in predictions}
        observed_groups = dict.fromkeys(controllers.values())
        needs = {name: list_needed_groups(topology, name) for name in observed_groups}
        return {
            "interval_s": self._interval_s,
            "controllers": controllers,
            "needs": needs,
            "affected": [prediction.application for prediction in affected],
            "predictions": [asdict(predictions[name]) for name in observed_groups],
        }

    def _start(self, header: Mapping[str, Any]) -> None:
        self._application_by_controller = header["controllers"]
        self._thread = threading.Thread(target=self._sample_until_stopped, name="observer", daemon=True)
        self._thread.start()

    def _sample_until_stopped(self) -> None:
        with permission.guard_requests(self._permit):
            while not self._stop.wait(self._interval_s):
                self._sample()
            if not self._context.stop.is_set():
                self._sample()  # so that the last recovery is seen

    def _sample(self) -> None:
        with suppress(MeshlabError, OSError):  # the gap is reported as unobserved
            snapshot = read_kinds(self._context, "observing the applications", *CHAIN_KINDS)
            snapshot = with_chain_services(self._context, snapshot)
            with self._lock:
                self._record(snapshot)

    def _record(self, snapshot: Snapshot) -> None:
        counts = dict.fromkeys(self._application_by_controller.values(), 0)
        unselected_pods = list_unselected_pods(snapshot)
        for controller, pod in iter_controller_pods(snapshot):
            if pod.namespace == NAMESPACE and pod.name in unselected_pods:
                continue
            application = self._application_by_controller.get(controller)
            if (
                application
                and is_ready(snapshot, pod)
                and hash_containers(pod) not in self._stopped_containers
            ):
                counts[application] += 1
        changed = {name: count for name, count in counts.items() if self._counts.get(name) != count}
        self._append({"at": round(time.time(), 2), "ready": changed})
        self._counts, self._snapshot = counts, snapshot

    def _append(self, entry: Mapping[str, Any]) -> None:
        with self._path.open("a") as file:
            # The leading newline ends a line that a killed runner left incomplete.
            file.write(f"\n{json.dumps(entry)}")


def read_interruptions(folder: Path) -> list[ObservedInterruption]:
    """Return the applications that a run was expected to affect or did affect, longest interruption first."""
    lines = _read_lines(folder / FILE_NAME)
    if len(lines) < 2:
        return []
    header, samples = lines[0], [line for line in lines if "at" in line]
    # The time for which each sample holds.
    spans = [later["at"] - earlier["at"] for earlier, later in pairwise(samples)] + [0.0]
    max_gap_s = MAX_GAP_INTERVALS * header["interval_s"]
    unobserved_s = round(sum(span for span in spans if span > max_gap_s), 1)
    predictions = {prediction["application"]: prediction for prediction in header["predictions"]}
    counts_by_name = {name: list(_iter_counts(samples, name)) for name in predictions}
    outage_samples = {
        name: {index for index, count in enumerate(counts) if count < predictions[name]["required"]}
        for name, counts in counts_by_name.items()
    }
    results = []
    for name, prediction in predictions.items():
        counts = counts_by_name[name]
        down = outage_samples[name].union(
            *(outage_samples.get(needed, ()) for needed in header["needs"][name])
        )
        lost_pods = min(counts) < counts[0]
        went_down = bool(down) and 0 not in down  # An outage since the first sample is not the run's doing.
        if not (name in header["affected"] or lost_pods or went_down):
            continue
        observed_s = sum(spans[index] for index in sorted(down) if spans[index] <= max_gap_s)
        results.append(
            ObservedInterruption(
                name,
                replicas=prediction["replicas"],
                required=prediction["required"],
                predicted_s=prediction["seconds"],
                observed_s=round(observed_s, 1),
                fewest_ready=min(counts),
                unobserved_s=unobserved_s,
            )
        )
    return sorted(results, key=lambda result: (-result.observed_s, -result.predicted_s, result.application))


def _iter_counts(samples: list[dict[str, Any]], application: str) -> Iterator[int]:
    """Yield an application's Ready pods at each sample. A runner's first sample has every count."""
    count = 0
    for sample in samples:
        count = sample["ready"].get(application, count)
        yield count


def _read_lines(path: Path) -> list[dict[str, Any]]:
    """Return the intact lines from the last header on; empty if there is no header."""
    entries: list[dict[str, Any]] = []
    with suppress(FileNotFoundError):
        for line in path.read_text(errors="replace").splitlines():
            with suppress(ValueError):
                match json.loads(line):
                    case {
                        "interval_s": _,
                        "controllers": _,
                        "needs": _,
                        "affected": _,
                        "predictions": _,
                    } as header:
                        entries = [header]
                    case {"at": int() | float(), "ready": dict()} as sample if entries:
                        entries.append(sample)
    return entries
