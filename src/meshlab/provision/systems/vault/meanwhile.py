"""Vault while somebody else reboots its machines: each pod is unsealed as soon as it is back."""

from __future__ import annotations

from meshlab.provision.systems.context import Context
from meshlab.provision.systems.omni.upgrading import Following, follow
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.operations import OnVault, health, offer, vault_errors


class KeptUnsealed(OnVault):
    """Unseals each pod that is sealed, again and again, until Omni has upgraded every machine.

    Settings: `pods`, and those of `Following`.
    """

    name = "vault.kept-unsealed"
    repeatable = True

    def probe(self, context: Context) -> Probe:
        going_on = Following(self.step).look(context)
        if not isinstance(going_on, Found):
            return going_on
        sealed = [pod for pod in self.pods if self._sealed(context, pod)]
        return Absent(f"sealed or unreachable: {', '.join(sealed)}") if sealed else Found()

    def _sealed(self, context: Context, pod: str) -> bool:
        """Whether a pod does not serve yet; one that is still starting does not answer."""
        try:
            now = health(context, pod)
        except StepFailed:
            return True
        return now.sealed or not now.initialized

    def perform(self, context: Context) -> Result:
        shamir = keys.shares(context.strongbox)
        unsealed = []

        def unseal() -> str:
            for pod in self.pods:
                try:
                    if shamir and health(context, pod).sealed:
                        with vault_errors(self.step.title), context.connections.vault(pod) as client:
                            opened = offer(client, shamir)
                        if opened:
                            context.say(f"unsealed {pod}")
                            unsealed.append(pod)
                except StepFailed:
                    continue  # it is still starting, or on its way out
            away = [pod for pod in self.pods if self._sealed(context, pod)]
            return f"{', '.join(away)} sealed or unreachable" if away else ""

        follow(self.step, context, unseal)
        return {"unsealed": unsealed}


OPERATIONS = (KeptUnsealed,)
