"""Allow Vault pods to take scheduled snapshots (`data/vault-keeper.sh`), and check that they do."""

from __future__ import annotations

import time
from collections.abc import Iterator
from typing import TYPE_CHECKING

from meshlab.provision.manifests import vault as manifests
from meshlab.provision.plan.field_diff import Edit
from meshlab.provision.state.connections import VAULT_AUTHORITY
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Waiting
from meshlab.provision.systems.kubernetes.calls import kubernetes_errors
from meshlab.provision.systems.kubernetes.failures import Pod, WaitsOnPods
from meshlab.provision.systems.kubernetes.secrets import pair_of
from meshlab.provision.systems.outcome import Absent, Found, Probe
from meshlab.provision.systems.permissions import Right, into_pods, on_vault
from meshlab.provision.systems.vault.certificate import CONTAINER
from meshlab.provision.systems.vault.configuring import Configure, enabling_auth, of_policy, writing_policy

if TYPE_CHECKING:
    from meshlab.live.vault import VaultClient

ROLE = "auth/keeper/certs/snapshots"
POLICY = 'path "sys/storage/raft/snapshot" {\n  capabilities = ["read"]\n}\n'
NEWEST = "/vault/snapshots/newest"
LATE_S = 900.0
"""How overdue a snapshot may be, to allow for the time it takes and for clock skew."""


class MaySave(Configure):
    """Give holders of a certificate from Vault's CA a ten-minute token that can only read snapshots.

    Only Vault's pods have such a certificate, and they already have the Raft data.
    """

    name = "vault.may-save"

    def names(self) -> dict[str, str]:
        return {"policy": "snapshots", "auth method": "keeper/"}

    def rights(self) -> set[Right]:
        setup = writing_policy("snapshots") | enabling_auth("keeper") | on_vault("read create update", ROLE)
        return super().rights() | setup

    def there(self, client: VaultClient) -> bool:
        return (
            "keeper/" in client.auth_methods()
            and "snapshots" in client.policies()
            and bool(client.find(ROLE))
        )

    def differences(self, client: VaultClient, context: Context) -> Iterator[Edit]:
        yield from of_policy(client, "snapshots", POLICY)
        if client.read(ROLE)["certificate"].strip() != _authority(context).strip():
            yield Edit("trusted CA", "a different CA", "Vault's CA")

    def configure(self, client: VaultClient, context: Context) -> None:
        client.write_policy("snapshots", POLICY)
        if "keeper/" not in client.auth_methods():
            client.write("sys/auth/keeper", {"type": "cert"})
        token = {"token_policies": ["snapshots"], "token_no_default_policy": True, "token_ttl": "10m"}
        client.write(ROLE, {"certificate": _authority(context), "token_type": "batch", **token})


def _authority(context: Context) -> str:
    return pair_of(context.strongbox.need(VAULT_AUTHORITY)).certificate


class Saved(WaitsOnPods, Waiting):
    """Check that each pod has a recent snapshot, so that a schedule that has stopped shows up as drift."""

    name = "vault.saved"
    patience = "pods_running"
    namespace = manifests.NAMESPACE

    def rights(self) -> set[Right]:
        return super().rights() | into_pods("exec", manifests.NAMESPACE, self.settings["pods"])

    def watches(self, pod: Pod) -> bool:
        return pod["metadata"]["name"] in self.settings["pods"]

    def look(self, context: Context) -> Probe:
        newest = {}
        for pod in self.settings["pods"]:
            timestamp, _, newest[pod] = self._newest(context, pod).partition(" ")
            if not timestamp.isdigit():
                return Absent(f"{pod} has no snapshot yet")
            if (age_s := time.time() - int(timestamp)) > self.settings["every_s"] + LATE_S:
                return Absent(
                    f"the latest snapshot of {pod} is {age_s / 3600:.1f} h old; check the pod's log"
                )
        return Found({"newest": newest})

    def _newest(self, context: Context, pod: str) -> str:
        from meshlab.live.kubernetes import KubernetesError
        from meshlab.live.kubernetes_streams import run

        with kubernetes_errors(self.step.title):
            try:
                output = run(
                    context.connections.kubernetes, manifests.NAMESPACE, pod, CONTAINER, ["cat", NEWEST]
                )
            except KubernetesError as error:
                if error.code not in (400, 404):
                    raise
                return ""
        return output.decode(errors="replace").strip()[:200]


OPERATIONS = (MaySave, Saved)
