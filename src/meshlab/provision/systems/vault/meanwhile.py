"""Keep Vault unsealed while Omni reboots its machines during an upgrade."""

from __future__ import annotations

from meshlab.provision.systems.context import Context
from meshlab.provision.systems.omni.upgrading import Following, follow
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.operations import OnVault, health, offer, vault_errors


class KeptUnsealed(OnVault):
    """Unseal every pod that restarts, until Omni has upgraded all machines.

    Settings: `pods`, plus those of the operation that waits for the Omni upgrade.
    """

    name = "vault.kept-unsealed"
    repeatable = True

    def probe(self, context: Context) -> Probe:
        upgrade = Following(self.step).look(context)
        if not isinstance(upgrade, Found):
            return upgrade
        sealed = [pod for pod in self.pods if self._sealed(context, pod)]
        return Absent(f"sealed or unreachable: {', '.join(sealed)}") if sealed else Found()

    def _sealed(self, context: Context, pod: str) -> bool:
        """Return whether a pod is sealed, uninitialised or not responding."""
        try:
            status = health(context, pod)
        except StepFailed:
            return True
        return status.sealed or not status.initialized

    def perform(self, context: Context) -> Result:
        share_sets = keys.shares(context.strongbox)
        unsealed = []

        def unseal() -> str:
            for pod in self.pods:
                try:
                    if share_sets and health(context, pod).sealed:
                        with vault_errors(self.step.title), context.connections.vault(pod) as client:
                            is_unsealed = offer(client, share_sets)
                        if is_unsealed:
                            context.say(f"unsealed {pod}")
                            unsealed.append(pod)
                except StepFailed:
                    continue  # the pod is starting or terminating
            unavailable = [pod for pod in self.pods if self._sealed(context, pod)]
            return f"{', '.join(unavailable)} sealed or unreachable" if unavailable else ""

        follow(self.step, context, unseal)
        return {"unsealed": unsealed}


OPERATIONS = (KeptUnsealed,)
