"""Keep Vault unsealed while Omni reboots its machines during an upgrade."""

from dataclasses import dataclass

from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.omni.upgrading import FollowsUpgrade
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.operations import (
    VaultOperation,
    fetch_health,
    submit_unseal_keys,
    translate_vault_errors,
)


@dataclass(kw_only=True)
class KeepUnsealed(VaultOperation, FollowsUpgrade):
    """Unseal every pod that restarts, until Omni has upgraded all machines."""

    name = "vault.kept-unsealed"
    repeatable = True
    destroys = Destroys.NOTHING

    def probe(self, context: OperationContext) -> Probe:
        upgrade = self.poll_upgrade(context)
        if not isinstance(upgrade, Found):
            return upgrade
        sealed_pods = [pod for pod in self.pods if self._is_unavailable(context, pod)]
        return Absent(f"sealed or unreachable: {', '.join(sealed_pods)}") if sealed_pods else Found()

    def _is_unavailable(self, context: OperationContext, pod: str) -> bool:
        """Return whether a pod is sealed, uninitialised or not responding."""
        try:
            status = fetch_health(context, pod)
        except StepFailed:
            return True
        return status.sealed or not status.initialized

    def perform(self, context: OperationContext) -> Result:
        share_sets = keys.list_unseal_shares(context.secret_store)
        unsealed_pods = []

        def unseal() -> str:
            for pod in self.pods:
                try:
                    if share_sets and fetch_health(context, pod).sealed:
                        with (
                            translate_vault_errors(self.step.title),
                            context.connections.vault(pod) as client,
                        ):
                            is_unsealed = submit_unseal_keys(client, share_sets)
                        if is_unsealed:
                            context.report_progress(f"unsealed {pod}")
                            unsealed_pods.append(pod)
                except StepFailed:
                    continue  # the pod is starting or terminating
            unavailable = [pod for pod in self.pods if self._is_unavailable(context, pod)]
            return f"{', '.join(unavailable)} sealed or unreachable" if unavailable else ""

        self.wait_for_upgrade(context, unseal)
        return Result(details={"unsealed": unsealed_pods})
