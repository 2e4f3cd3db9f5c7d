"""Vault's certificate is renewed before it expires, one pod at a time and without downtime."""

from __future__ import annotations

import base64
import ssl
from collections.abc import Sequence
from contextlib import nullcontext
from dataclasses import replace
from datetime import date, timedelta
from types import SimpleNamespace
from typing import Any

import pytest

from meshlab.api.live.managed_state import read_vault_certificate_dates
from meshlab.live import kubernetes_streams
from meshlab.live.secret import Secret
from meshlab.live.talos import pki
from meshlab.model.spec import reference
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.plan.outcome import Absent, Found, StepFailed
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.secrets import VAULT_AUTHORITY, VAULT_CERTIFICATE, decode_key_pair
from meshlab.provision.systems.operations import create_operation
from support.vault_servers import VaultSite

PODS = ("vault-0", "vault-1", "vault-2")


class FakeTlsCluster:
    """A fake Kubernetes API with one Secret, which is written to the servers' files when a pod is patched."""

    def __init__(self, servers: VaultSite) -> None:
        self.servers = servers
        self.secret: dict[str, Any] | None = None
        self.reloaded: list[str] = []

    def read(self, manifest: dict[str, Any]) -> dict[str, Any] | None:
        return self.secret

    def apply(self, manifest: dict[str, Any]) -> dict[str, Any]:
        self.secret = {**manifest, "metadata": {**manifest["metadata"], "uid": "1"}}
        return self.secret

    def merge(self, item: dict[str, Any], change: dict[str, Any]) -> None:
        assert self.secret is not None
        self.servers.install_certificate(
            pki.CertificateAndKey(*(self.read_secret_file(name) for name in ("tls.crt", "tls.key")))  # type: ignore[arg-type]
        )

    def read_secret_file(self, name: str) -> Any:
        assert self.secret is not None
        text = base64.b64decode(self.secret["data"][name]).decode()
        return Secret(text) if name.endswith("key") else text

    def list(self, *_: str) -> tuple[()]:
        """No pod is failing."""
        return ()

    def run(self, api: object, namespace: str, pod: str, container: str, command: Sequence[str]) -> bytes:
        if command[0] == "cat":
            return (self.servers.folder / "tls.crt").read_bytes()
        assert command == ["sh", "-c", "kill -HUP 1"]
        self.reloaded.append(pod)
        self.servers.send_sighup(int(pod[-1]))
        return b""

    def certificate(self, api: object, namespace: str, pod: str, port: int) -> str:
        return ssl.get_server_certificate(("127.0.0.1", self.servers.ports[int(pod[-1])]))


@pytest.fixture
def cluster(vault_servers: VaultSite, monkeypatch: pytest.MonkeyPatch) -> FakeTlsCluster:
    fake = FakeTlsCluster(vault_servers)
    monkeypatch.setattr(kubernetes_streams, "run", fake.run)
    monkeypatch.setattr(kubernetes_streams, "fetch_pod_certificate", fake.certificate)
    return fake


def issue_aged_certificate(
    servers: VaultSite, age_days: float, monkeypatch: pytest.MonkeyPatch
) -> Secret[str]:
    """Return a one-year certificate issued `age_days` ago, in the secret store's format."""
    with monkeypatch.context() as patch:
        patch.setattr(pki, "BACKDATE", timedelta(days=age_days))
        pair = pki.issue(
            servers.authority,
            usage="both",
            common_name="vault",
            addresses=["127.0.0.1"],
            names=["localhost"],
            lifetime=timedelta(days=365 - age_days),
        )
    return Secret(f"{pair.certificate}\0{pair.key.reveal()}")


def with_kubernetes(context: OperationContext, api: FakeTlsCluster) -> OperationContext:
    connections = SimpleNamespace(
        vault=context.connections.vault, kubernetes=api, pod_streams=lambda _: nullcontext(api)
    )
    return context.with_changes(connections=connections)


def test_renewed_at_two_thirds_without_downtime(
    on_vault: OperationContext,
    vault_servers: VaultSite,
    cluster: FakeTlsCluster,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    ctx = with_kubernetes(on_vault, cluster)
    authority = vault_servers.authority
    ctx.secret_store.update(
        {
            VAULT_AUTHORITY: Secret(f"{authority.certificate}\0{authority.key.reveal()}"),
            VAULT_CERTIFICATE: issue_aged_certificate(vault_servers, 240, monkeypatch),
        }
    )
    plan = plan_bringup(reference(), ctx.target, compare_live=False)
    tls = create_operation(plan["kubernetes/vault-tls"])
    pods = {pod: create_operation(plan[f"vault/certificate-{pod}"]) for pod in PODS}
    tls.perform(ctx)  # 240 days is less than two thirds of its lifetime
    for pod in pods.values():
        pod.perform(ctx)
    assert all(
        isinstance(outcome, Found) and not outcome.differs
        for outcome in (operation.probe(ctx) for operation in pods.values())
    )

    old = issue_aged_certificate(vault_servers, 250, monkeypatch)
    ctx.secret_store.update({VAULT_CERTIFICATE: old})
    cluster.apply(
        tls._build_manifest_with_data(ctx)
    )  # The live certificate ages too; a later one would be kept.
    assert "certificate expires on" in str(tls.probe(ctx))
    states = [vault_servers.client(n).health().code for n in range(3)]
    tls.perform(ctx)
    assert ctx.secret_store.require(VAULT_CERTIFICATE).reveal_text() != old.reveal()
    assert "outdated certificate" in str(pods["vault-1"].probe(ctx))

    cluster.reloaded.clear()
    for pod in pods.values():
        pod.perform(ctx)

    assert cluster.reloaded == list(PODS)
    newest = decode_key_pair(ctx.secret_store.require(VAULT_CERTIFICATE)).certificate
    for pod in PODS:
        assert cluster.certificate(None, "vault", pod, 8200).strip() == newest.strip()
    assert [vault_servers.client(n).health().code for n in range(3)] == states


def test_interrupted_renewal_resumes(
    on_vault: OperationContext,
    vault_servers: VaultSite,
    cluster: FakeTlsCluster,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The new certificate is stored but not applied. The next run applies it instead of issuing another."""
    ctx = with_kubernetes(on_vault, cluster)
    authority = vault_servers.authority
    ctx.secret_store.update(
        {
            VAULT_AUTHORITY: Secret(f"{authority.certificate}\0{authority.key.reveal()}"),
            VAULT_CERTIFICATE: issue_aged_certificate(vault_servers, 300, monkeypatch),
        }
    )
    tls = create_operation(plan_bringup(reference(), ctx.target, compare_live=False)["kubernetes/vault-tls"])

    def interrupt(manifest: object) -> None:
        raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setattr(cluster, "apply", interrupt)
        with pytest.raises(KeyboardInterrupt):
            tls.perform(ctx)
    new = ctx.secret_store.require(VAULT_CERTIFICATE)
    assert isinstance(tls.probe(ctx), Absent)
    tls.perform(ctx)
    assert ctx.secret_store.require(VAULT_CERTIFICATE) == new
    assert cluster.secret is not None
    assert cluster.read_secret_file("tls.crt") == decode_key_pair(new).certificate


def test_expiry_and_renewal_dates_are_known_offline(
    on_vault: OperationContext, vault_servers: VaultSite, monkeypatch: pytest.MonkeyPatch
) -> None:
    on_vault.secret_store.update({VAULT_CERTIFICATE: issue_aged_certificate(vault_servers, 0, monkeypatch)})
    dates = read_vault_certificate_dates(on_vault.secret_store)
    assert dates is not None
    expires, renewed = (date.fromisoformat(dates[day]) for day in ("ends", "renewed_from"))
    assert 121 <= (expires - renewed).days <= 122


def test_stale_certificate_file_is_reported(
    on_vault: OperationContext,
    vault_servers: VaultSite,
    cluster: FakeTlsCluster,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    ctx = with_kubernetes(on_vault, cluster)
    ctx.secret_store.update({VAULT_CERTIFICATE: issue_aged_certificate(vault_servers, 1, monkeypatch)})
    monkeypatch.setattr(cluster, "merge", lambda item, change: None)  # the kubelet never updates the file
    operation = create_operation(
        plan_bringup(reference(), ctx.target, compare_live=False)["vault/certificate-vault-0"]
    )
    no_wait = ctx.with_changes(target=without_pod_wait(ctx.target))
    with pytest.raises(StepFailed, match="certificate file in vault-0"):
        operation.perform(no_wait)


def without_pod_wait(target: Any) -> Any:
    return replace(target, timeouts=replace(target.timeouts, pods_running=0.0))
