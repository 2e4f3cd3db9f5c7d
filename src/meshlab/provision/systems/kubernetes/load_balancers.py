"""Delete LoadBalancer Services, and with them their AWS load balancers, before the VPC is deleted."""

from dataclasses import dataclass
from typing import Any

from meshlab.live.kubernetes import KubernetesError
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import Operation
from meshlab.provision.systems.kubernetes.calls import translate_kubernetes_errors
from meshlab.provision.systems.permissions import Permission, allow_kubernetes


@dataclass(kw_only=True)
class LoadBalancerServices(Operation):
    """The Services of type LoadBalancer, whose AWS resources would block deleting the VPC."""

    name = "kubernetes.load-balancers"
    repeatable = True
    systems = ("kubernetes",)
    destroys = Destroys.NOTHING
    destroys_when_undone = Destroys.OBJECTS

    control_plane: list[str]

    def permissions(self) -> set[Permission]:
        return allow_kubernetes("list delete", "services")

    def probe(self, context: OperationContext) -> Probe:
        services = self._list_services(context)
        names = [f"{service['metadata']['namespace']}/{service['metadata']['name']}" for service in services]
        return (
            Found.with_details(services=names)
            if services
            else Absent("no LoadBalancer Services, or the API is down")
        )

    def perform(self, context: OperationContext) -> Result:
        # This operation is used only for removal, which calls `undo`.
        return Result()

    def undo(self, context: OperationContext) -> Result:
        for service in self._list_services(context):
            with translate_kubernetes_errors(self.step.title):
                context.connections.kubernetes.remove(service)

        def check_deleted() -> Probe:
            remaining = self._list_services(context)
            return Absent(f"{len(remaining)} LoadBalancer Services remain") if remaining else Found()

        return context.wait_until(check_deleted, context.target.timeouts.deletion, self.step.title)

    @staticmethod
    def _list_services(context: OperationContext) -> list[dict[str, Any]]:
        from meshlab.provision.state.connections import KUBECONFIG

        if KUBECONFIG not in context.secret_store:
            return []
        try:
            services = context.connections.kubernetes.list("v1", "Service")
        except KubernetesError as error:
            if error.status == 403:
                raise StepFailed(f"listing LoadBalancer Services: {error}") from None
            # Nothing can be deleted while the API is down. The final check of `destroy` reports any leftovers.
            return []
        return [service for service in services if service.get("spec", {}).get("type") == "LoadBalancer"]
