"""Allow Vault pods to take scheduled snapshots (`pods/vault-keeper.sh`), and check that they do."""

from __future__ import annotations

import time
from collections.abc import Iterator
from dataclasses import dataclass

from meshlab.base.units import humanize_duration
from meshlab.live.kubernetes import KubernetesError
from meshlab.live.vault import VaultClient
from meshlab.provision.manifests import vault as manifests
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.outcome import Absent, Found, Probe
from meshlab.provision.state.connections import VAULT_AUTHORITY
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.exported import Export
from meshlab.provision.systems.interface import WaitOperation
from meshlab.provision.systems.kubernetes.calls import translate_kubernetes_errors
from meshlab.provision.systems.kubernetes.pod_failures import Pod, PodWatchingOperation
from meshlab.provision.systems.kubernetes.secrets import decode_key_pair
from meshlab.provision.systems.permissions import Permission, allow_pod_streams, allow_vault
from meshlab.provision.systems.vault.certificate import CONTAINER
from meshlab.provision.systems.vault.configuration import (
    ConfigureVault,
    allow_auth_enable,
    allow_policy_write,
    diff_policy,
    format_enable_command,
    format_policy_command,
)
from meshlab.provision.systems.vault.operations import SYSTEMS_CALLED

ROLE_PATH = "auth/keeper/certs/snapshots"
"""The role of the certificate auth method, mounted at `keeper/`, with which the snapshot script logs in."""
POLICY = 'path "sys/storage/raft/snapshot" {\n  capabilities = ["read"]\n}\n'
LATEST_SNAPSHOT_FILE = "/vault/snapshots/newest"
"""Holds the Unix time and the name of a pod's latest snapshot, separated by a space."""
OVERDUE_GRACE_S = 900.0
"""How overdue a snapshot may be, to allow for the time it takes and for clock skew."""


@dataclass(kw_only=True)
class AllowSnapshots(ConfigureVault):
    """Give holders of a certificate from Vault's CA a ten-minute token that can only read snapshots.

    Only Vault's pods have such a certificate, and they already have the Raft data.
    """

    name = "vault.may-save"

    def name_resource(self) -> str:
        return "Vault's snapshot role"

    def get_resource_names(self) -> dict[str, str]:
        return {"policy": "snapshots", "auth method": "keeper/"}

    def permissions(self) -> set[Permission]:
        setup = (
            allow_policy_write("snapshots")
            | allow_auth_enable("keeper")
            | allow_vault("read create update", ROLE_PATH)
        )
        return super().permissions() | setup | allow_pod_streams("exec", manifests.NAMESPACE, self.pods)

    def export(self, export: Export) -> None:
        export.vault_commands += [
            format_policy_command("snapshots", POLICY),
            format_enable_command("auth", "keeper", "cert"),
            f"vault write {ROLE_PATH} certificate=@/vault/tls/ca.crt token_type=batch token_policies=snapshots"
            " token_no_default_policy=true token_ttl=10m",
        ]

    def exists(self, client: VaultClient) -> bool:
        return (
            "keeper/" in client.auth_methods()
            and "snapshots" in client.policies()
            and bool(client.find(ROLE_PATH))
        )

    def find_differences(self, client: VaultClient, context: OperationContext) -> Iterator[FieldDiff]:
        yield from diff_policy(client, "snapshots", POLICY)
        if client.read(ROLE_PATH)["certificate"].strip() != _get_vault_ca(context).strip():
            yield FieldDiff("trusted CA", "a different CA", "Vault's CA")

    def configure(self, client: VaultClient, context: OperationContext) -> None:
        client.write_policy("snapshots", POLICY)
        if "keeper/" not in client.auth_methods():
            self._forget_earlier_snapshots(context)
            client.write("sys/auth/keeper", {"type": "cert"})
        token = {"token_policies": ["snapshots"], "token_no_default_policy": True, "token_ttl": "10m"}
        client.write(ROLE_PATH, {"certificate": _get_vault_ca(context), "token_type": "batch", **token})

    def _forget_earlier_snapshots(self, context: OperationContext) -> None:
        """Delete each pod's record of its latest snapshot, but not the snapshots.

        This Vault cannot have taken one yet. A record that a destroyed Vault left on the volume would postpone it.
        """
        with translate_kubernetes_errors(self.step.title):
            for pod in self.pods:
                _run_in_pod(context, pod, "rm", "-f", LATEST_SNAPSHOT_FILE)


def _run_in_pod(context: OperationContext, pod: str, *command: str) -> bytes:
    from meshlab.live.kubernetes_streams import run

    with context.connections.pod_streams(pod) as api:
        return run(api, manifests.NAMESPACE, pod, CONTAINER, list(command))


def _get_vault_ca(context: OperationContext) -> str:
    return decode_key_pair(context.secret_store.require(VAULT_AUTHORITY)).certificate


@dataclass(kw_only=True)
class WaitForSnapshots(PodWatchingOperation, WaitOperation):
    """Check that each pod has a recent snapshot, so that a schedule that has stopped shows up as drift."""

    name = "vault.saved"
    timeout_name = "pods_running"
    namespace = manifests.NAMESPACE
    systems = SYSTEMS_CALLED

    pods: list[str]
    every_s: int

    def permissions(self) -> set[Permission]:
        return super().permissions() | allow_pod_streams("exec", manifests.NAMESPACE, self.pods)

    def watches(self, pod: Pod) -> bool:
        return pod["metadata"]["name"] in self.pods

    def check(self, context: OperationContext) -> Probe:
        context.require_present(*self.step.reads)
        newest = {}
        for pod in self.pods:
            timestamp, _, newest[pod] = self._read_latest_record(context, pod).partition(" ")
            if not timestamp.isdigit():
                return Absent(f"{pod} has no snapshot yet")
            if (age_s := time.time() - int(timestamp)) > self.every_s + OVERDUE_GRACE_S:
                return Absent(
                    f"the latest snapshot of {pod} is {humanize_duration(age_s)} old; check the pod's log"
                )
        return Found.with_details(newest=newest)

    def _read_latest_record(self, context: OperationContext, pod: str) -> str:
        with translate_kubernetes_errors(self.step.title):
            try:
                output = _run_in_pod(context, pod, "cat", LATEST_SNAPSHOT_FILE)
            except KubernetesError as error:
                if error.code not in (400, 404):
                    raise
                return ""
        return output.decode(errors="replace").strip()[:200]
