"""The disruption controller, which computes how many evictions each PodDisruptionBudget allows."""

import time

from meshlab.emulate.kubernetes.client.informer import InformerFactory
from meshlab.emulate.kubernetes.controllers.base import Controller, resolve_int_or_percent
from meshlab.emulate.kubernetes.objects import meta, selectors
from meshlab.emulate.kubernetes.objects.status import Object

_DISRUPTED_POD_TIMEOUT_S = 120.0
"""How long an evicted pod counts as unhealthy if its deletion has not started."""


class DisruptionController(Controller):
    """Maintain the status of PodDisruptionBudgets."""

    name = "disruption-controller"

    def __init__(self, informers: InformerFactory) -> None:
        super().__init__(informers)
        self._budgets = self.watch_resource("poddisruptionbudgets", "policy")
        self._pods = self.watch_resource("pods")
        self._owners = {
            "StatefulSet": self.watch_resource("statefulsets", "apps"),
            "ReplicaSet": self.watch_resource("replicasets", "apps"),
        }

    async def sync(self) -> None:
        for budget in self._budgets.values():
            await self.run_or_requeue(self._sync_budget(budget))

    def _count_expected_pods(self, pods: list[Object]) -> int:
        replicas_by_owner: dict[str, int] = {}
        unowned_count = 0
        for pod in pods:
            reference = meta.get_controller_ref(pod)
            informer = self._owners.get(reference["kind"]) if reference else None
            owner = (
                informer.get(meta.get_namespace(pod), reference["name"]) if informer and reference else None
            )
            if owner is None:
                unowned_count += 1
            else:
                replicas_by_owner[owner["metadata"]["uid"]] = owner["spec"].get("replicas", 1)
        return sum(replicas_by_owner.values()) + unowned_count

    async def _sync_budget(self, budget: Object) -> None:
        spec = budget["spec"]
        pods = [
            pod
            for pod in self._pods.values()
            if meta.get_namespace(pod) == meta.get_namespace(budget)
            and selectors.matches(spec.get("selector"), selectors.get_labels(pod))
            and not meta.is_finished(pod)
        ]
        if spec.get("maxUnavailable") is not None:
            expected_count = self._count_expected_pods(pods)
            desired_healthy = max(
                0, expected_count - resolve_int_or_percent(spec["maxUnavailable"], expected_count)
            )
        elif isinstance(spec.get("minAvailable"), str):
            expected_count = self._count_expected_pods(pods)
            desired_healthy = resolve_int_or_percent(spec["minAvailable"], expected_count)
        else:
            expected_count = len(pods)
            desired_healthy = spec.get("minAvailable", 1)
        old_status = budget.get("status", {})
        active_names = {meta.get_name(pod) for pod in pods if not meta.is_terminating(pod)}
        disrupted_pods = {
            name: evicted_at
            for name, evicted_at in (old_status.get("disruptedPods") or {}).items()
            if name in active_names and time.time() - meta.parse_time(evicted_at) < _DISRUPTED_POD_TIMEOUT_S
        }
        healthy_count = sum(
            meta.is_ready(pod) and not meta.is_terminating(pod) and meta.get_name(pod) not in disrupted_pods
            for pod in pods
        )
        disruptions_allowed = max(0, healthy_count - desired_healthy) if expected_count else 0
        conditions = meta.copy_conditions(budget)
        meta.set_condition(
            conditions,
            {
                "type": "DisruptionAllowed",
                "status": "True" if disruptions_allowed else "False",
                "reason": "SufficientPods" if disruptions_allowed else "InsufficientPods",
                "message": "",
                "observedGeneration": budget["metadata"].get("generation", 1),
            },
        )
        new_status: Object = {
            "currentHealthy": healthy_count,
            "desiredHealthy": desired_healthy,
            "disruptionsAllowed": disruptions_allowed,
            "expectedPods": expected_count,
            "observedGeneration": budget["metadata"].get("generation", 1),
            "conditions": conditions,
        }
        if disrupted_pods:
            new_status["disruptedPods"] = disrupted_pods
        await self._budgets.set_status(budget, new_status)
