"""What Kubernetes made on AWS, removed before the network is."""

from __future__ import annotations

from typing import Any

from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Operation
from meshlab.provision.systems.kubernetes.calls import kubernetes_errors
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.systems.permissions import Right, on_kubernetes


class LoadBalancers(Operation):
    """Services of type LoadBalancer: what AWS made for them would keep our VPC from going."""

    name = "kubernetes.load-balancers"
    repeatable = True

    def rights(self) -> set[Right]:
        return on_kubernetes("list delete", "services")

    def probe(self, context: Context) -> Probe:
        found = self._services(context)
        names = [f"{s['metadata']['namespace']}/{s['metadata']['name']}" for s in found]
        return Found({"services": names}) if found else Absent("no LoadBalancer Services, or the API is down")

    def perform(self, context: Context) -> Result:
        return {}

    def undo(self, context: Context) -> Result:
        for service in self._services(context):
            with kubernetes_errors(self.step.title):
                context.connections.kubernetes.remove(service)

        def gone() -> Probe:
            left = self._services(context)
            return Absent(f"{len(left)} LoadBalancer Services remain") if left else Found()

        return context.wait_until(gone, context.target.patience.deletion, self.step.title)

    @staticmethod
    def _services(context: Context) -> list[dict[str, Any]]:
        from meshlab.live.kubernetes import KubernetesError
        from meshlab.provision.state.connections import KUBECONFIG

        if KUBECONFIG not in context.strongbox:
            return []
        try:
            services = context.connections.kubernetes.list("v1", "Service")
        except KubernetesError as error:
            if error.status == 403:
                raise StepFailed(f"listing LoadBalancer Services: {error}") from None
            # No API: nobody can make or remove them; the proof at the end finds what they left.
            return []
        return [s for s in services if s.get("spec", {}).get("type") == "LoadBalancer"]


OPERATIONS = (LoadBalancers,)
