"""The rules of the eviction API, shared by imports, the simulator and the drain preview of a plan.

They follow pkg/controller/disruption and pkg/registry/core/pod/storage/eviction.go of Kubernetes 1.34.
"""

from collections.abc import Callable
from dataclasses import dataclass

from meshlab.model.components import Workload
from meshlab.model.constraints import DisruptionBudget
from meshlab.model.platform.platform import Platform
from meshlab.model.profiles.deployment import CHAIN_NAMESPACE

VAULT_BUDGET = DisruptionBudget(max_unavailable=1)
"""The budget with which meshlab deploys Vault. It applies unless the spec states another."""
NOT_SCALABLE = "it selects pods whose controller has no scale, so Kubernetes cannot evaluate it"


@dataclass(frozen=True)
class Budget:
    """A PodDisruptionBudget and the workloads whose pods it selects. `name` is ``namespace/name``.

    `is_literal` is false for a budget that stands for those which an operator rewrites during a drain.
    """

    name: str
    limit: DisruptionBudget
    workloads: tuple[Workload, ...]
    is_literal: bool = True

    @property
    def _reads_scale(self) -> bool:
        return self.is_literal and self.limit.is_relative

    @property
    def blocked(self) -> str:
        """Why the budget allows no disruption, however many pods are Ready; empty if that depends on them."""
        controllers = {workload.controller for workload in self.workloads}
        if self._reads_scale and (controllers & {"daemonset", "job", "static"} or controllers == {"none"}):
            return self.limit.blocked or NOT_SCALABLE
        return self.limit.blocked

    def count_desired_pods(self, count_replicas: Callable[[Workload], int]) -> int:
        """Return how many pods must stay Ready. Pods without a controller are not among the expected ones."""
        expected = (
            workload for workload in self.workloads if workload.controller != "none" or not self._reads_scale
        )
        return self.limit.count_desired_pods(sum(map(count_replicas, expected)))

    def allows_eviction(self, healthy: int, desired: int, *, is_ready: bool, has_started: bool) -> bool:
        """Return whether one pod may be evicted while `healthy` pods are Ready."""
        if not has_started or (not is_ready and self.limit.evicts_unhealthy):
            return True
        if self.blocked:
            return False
        if healthy > desired:
            return True
        # Evicting an unready pod does not lower `healthy`, so the budget need only be met.
        return not is_ready and healthy >= desired > 0


def find_budget(platform: Platform, workload: Workload) -> Budget | None:
    """Return the budget that selects a workload's pods. One without a name is named after its first workload."""
    limit = platform.get_budget(workload) or (VAULT_BUDGET if workload.role == "vault" else None)
    if limit is None:
        return None
    namespace = CHAIN_NAMESPACE if workload.is_designed_chain else workload.namespace
    profile = platform.get_group(workload).profile
    members = tuple(platform.list_budget_members(workload))
    return Budget(
        f"{namespace}/{limit.name or members[0].name}",
        limit,
        members,
        is_literal=not (profile and profile.budget_per_node),
    )
