"""Compare meshlab's pod placement with a real kube-scheduler on random clusters, before and after a node loss.

Each decision is compared from the same state: meshlab predicts, then adopts kube-scheduler's choice. meshlab
also predicts the outcome of the whole node loss (its N+1 result) without seeing those choices. kube-scheduler
receives replacement pods of equal priority in random order.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from itertools import count
from random import Random

from kube_scheduler.clusters import HOSTNAME, NAMESPACES, ZONE, node_object, random_cluster
from kube_scheduler.servers import ControlPlane, Object, control_plane, wait_for
from meshlab.model.scheduling import Placement, place
from meshlab.model.scheduling.compiled import UNBOUND, CompiledCluster
from meshlab.model.scheduling.scheduler import Pod, Scheduler

_NAME_COUNTER = count()


@dataclass
class Agreement:
    """Comparison and agreement counts per measure, feature coverage, and the (measure, seed) of each difference."""

    compared: Counter[str] = field(default_factory=Counter)
    agreed: Counter[str] = field(default_factory=Counter)
    exercised: Counter[str] = field(default_factory=Counter)
    differences: list[tuple[str, int, str]] = field(default_factory=list)


def compare(seeds: Iterable[int]) -> Agreement:
    """Run one trial per seed against a fresh control plane."""
    result = Agreement()
    with control_plane() as plane:
        plane.call("POST", "namespaces", {"metadata": {"name": "other"}})
        for seed in seeds:
            _Trial(plane, seed, result).run()
            for namespace in NAMESPACES:
                plane.call("DELETE", f"namespaces/{namespace}/pods")
            plane.call("DELETE", "nodes")
    return result


class _Trial:
    def __init__(self, plane: ControlPlane, seed: int, result: Agreement) -> None:
        self.call = plane.call
        self.seed = seed
        self.result = result
        self.rng = Random(seed)
        self.topology, self.specs = random_cluster(seed)
        self.workloads, self.machines = self.topology.all_workloads, self.topology.machines
        self.state = Scheduler(CompiledCluster(self.topology))
        self.paths: dict[Pod, str] = {}

    def run(self) -> None:
        state = self.state
        for machine in self.machines:
            self.call("POST", "nodes", node_object(machine))
        self.synchronise()
        pods = [state.add(w) for w, workload in enumerate(self.workloads) for _ in range(workload.replicas)]
        for pod in self.rng.sample(pods, len(pods)):
            self.submit(pod, "schedulable")
        lost_node = self.rng.choice([n for n, node_pods in enumerate(state.pods) if node_pods] or [0])
        prediction = self.predict(lost_node)
        pending_pods = list(state.pods[lost_node])
        taints = [
            {"key": "node.kubernetes.io/unreachable", "effect": effect}
            for effect in ("NoSchedule", "NoExecute")
        ]
        taints += node_object(self.machines[lost_node])["spec"]["taints"]
        self.call("PATCH", f"nodes/{self.machines[lost_node].name}", {"spec": {"taints": taints}})
        state.open[lost_node] = False
        for pod in pending_pods:
            self.call("DELETE", self.paths.pop(pod))
            state.remove(pod)
        self.synchronise()
        self.rng.shuffle(pending_pods)
        queue: list[Pod] = []
        while set(queue) != set(pending_pods):
            queue = sorted(pending_pods, key=lambda pod: -self.workloads[pod[0]].priority)
            pending_pods = [
                unplaced for pod in queue for unplaced in self.submit(pod, "schedulable-after-loss")
            ]
        expected = {
            entry.workload: sum(p.pods for p in prediction.pending if p.workload == entry.workload)
            for entry in prediction.pending
        }
        actual = dict(Counter(self.workloads[w].name for w, _ in (*pending_pods, *state.pods[lost_node])))
        self.result.exercised["loss-with-pending"] += bool(actual)
        if prediction.may_rebind and not expected:
            self.result.exercised["n+1-verdict-unknown"] += 1
            return
        self.record("n+1-verdict", bool(expected) == bool(actual), f"ours {expected}, theirs {actual}")
        self.record("n+1-pending-pods", expected == actual, f"ours {expected}, theirs {actual}")

    def predict(self, lost_node: int) -> Placement:
        topology = self.topology
        for workload, nodes in zip(self.workloads, self.state.where, strict=True):
            machines = tuple(self.machines[n].name for n in nodes if n != UNBOUND)
            topology = topology.with_component(replace(workload, machines=machines, replicas=len(machines)))
        return place(topology).after_loss([self.machines[lost_node].name])

    def record(self, measure: str, agrees: bool, detail: str) -> None:
        self.result.compared[measure] += 1
        self.result.agreed[measure] += agrees
        if not agrees:
            self.result.differences.append((measure, self.seed, detail))

    def submit(self, pod: Pod, measure: str) -> list[Pod]:
        """Compare one decision. Return the pods that it leaves without a node."""
        state = self.state
        workload = self.workloads[pod[0]]
        spec = self.specs[pod[0]]
        schedulable = bool(state.bindable(pod).any() or state.copy().preempt(pod))
        if workload.storage and state.homes[pod] != UNBOUND:
            labels = node_object(self.machines[state.homes[pod]])["metadata"]["labels"]
            key = {"local": HOSTNAME, "zonal": ZONE}.get(workload.volume)
            spec = spec | self.create_volume(workload.namespace, {key: labels[key]} if key else {})
            self.synchronise()
        path = self.create(workload.namespace, dict(workload.labels), spec)
        try:
            node, message = wait_for(lambda: self.read_decision(path), f"a decision on {path}", 5)
        except TimeoutError:
            # kube-scheduler may not retry a preemptor for minutes if its victim's anti-affinity was the obstacle.
            self.result.exercised["resubmitted"] += 1
            self.call("DELETE", path)
            path = self.create(workload.namespace, dict(workload.labels), spec)
            node, message = wait_for(lambda: self.read_decision(path), f"a decision on {path}")
        self.record(measure, schedulable == bool(node), f"{workload.name}: {node or message}")
        if not node:
            self.result.exercised.update([f"not-{measure}", *state.causes(pod)])
            self.call("DELETE", path)
            return [pod]
        victims = []
        if workload.priority:
            existing_pod_names = {item["metadata"]["name"] for item in self.call("GET", "pods")["items"]}
            victims = [
                other
                for other, pod_path in self.paths.items()
                if pod_path.rpartition("/")[2] not in existing_pod_names
            ]
        for victim in victims:
            del self.paths[victim]
            state.remove(victim)
        self.result.exercised["preemption"] += bool(victims)
        index = state.cluster.node_index[node]
        self.record("chosen-node-feasible", bool(state.bindable(pod)[index]), f"{workload.name} on {node}")
        state.bind(pod, index)
        self.paths[pod] = path
        return victims

    def create(self, namespace: str, labels: Object, spec: Object) -> str:
        name = f"pod-{next(_NAME_COUNTER)}"
        path = f"namespaces/{namespace}/pods"
        self.call(
            "POST",
            path,
            {
                "metadata": {"name": name, "labels": labels},
                "spec": spec | {"terminationGracePeriodSeconds": 0},
            },
        )
        return f"{path}/{name}"

    def read_decision(self, path: str) -> tuple[str, str] | None:
        pod = self.call("GET", path)
        if node := pod["spec"].get("nodeName"):
            return node, ""
        failures = [
            condition
            for condition in pod["status"].get("conditions", ())
            if condition.get("reason") == "Unschedulable"
        ]
        return (
            ("", failures[0]["message"]) if failures and not pod["status"].get("nominatedNodeName") else None
        )

    def create_volume(self, namespace: str, labels: Object) -> Object:
        """Create a bound claim whose volume needs these node labels, and return the part of a pod spec that uses it."""
        name = f"volume-{next(_NAME_COUNTER)}"
        size = {"storage": "1Gi"}
        modes = {"accessModes": ["ReadWriteOnce"]}
        spec: Object = {"capacity": size, "csi": {"driver": "example.com", "volumeHandle": name}, **modes}
        if expressions := [
            {"key": key, "operator": "In", "values": [value]} for key, value in labels.items()
        ]:
            spec["nodeAffinity"] = {"required": {"nodeSelectorTerms": [{"matchExpressions": expressions}]}}
        self.call("POST", "persistentvolumes", {"metadata": {"name": name}, "spec": spec})
        claim = {
            "metadata": {"name": name, "annotations": {"pv.kubernetes.io/bind-completed": "yes"}},
            "spec": {"volumeName": name, "resources": {"requests": size}, **modes},
        }
        self.call("POST", f"namespaces/{namespace}/persistentvolumeclaims", claim)
        return {"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": name}}]}

    def synchronise(self) -> None:
        """Wait until the scheduler's caches are current, by scheduling a pod that needs a new node and a new volume."""
        name = f"barrier-{next(_NAME_COUNTER)}"
        taint = {"key": "barrier", "effect": "NoExecute"}
        labels = {"barrier": name}
        self.call(
            "POST",
            "nodes",
            {
                "metadata": {"name": name, "labels": labels},
                "spec": {"taints": [taint]},
                "status": {"allocatable": {"pods": "1"}},
            },
        )
        spec = {"containers": [{"name": "main", "image": "pause"}], "tolerations": [taint]}
        path = self.create("default", {}, spec | self.create_volume("default", labels))
        wait_for(lambda: self.call("GET", path)["spec"].get("nodeName"), "kube-scheduler")
        self.call("DELETE", path)
