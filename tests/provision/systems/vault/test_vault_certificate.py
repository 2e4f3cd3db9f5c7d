"""Vault's certificate is renewed before it expires, one pod at a time and without downtime."""

from __future__ import annotations

import base64
import ssl
from collections.abc import Sequence
from dataclasses import replace
from datetime import date, timedelta
from types import SimpleNamespace
from typing import Any

import pytest

from meshlab.commands.bringup.ends import vault_certificate
from meshlab.live import kubernetes_streams
from meshlab.live.secret import Secret
from meshlab.live.talos import pki
from meshlab.model.spec import reference
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.kubernetes.secrets import VAULT_AUTHORITY, VAULT_CERTIFICATE, pair_of
from meshlab.provision.systems.operations import operation_for
from meshlab.provision.systems.outcome import Absent, Found, StepFailed
from support.vault_servers import VaultSite

PODS = ("vault-0", "vault-1", "vault-2")


class Cluster:
    """A fake Kubernetes API with one Secret, which is written to the servers' files when a pod is patched."""

    def __init__(self, servers: VaultSite) -> None:
        self.servers = servers
        self.secret: dict[str, Any] | None = None
        self.told: list[str] = []

    def read(self, manifest: dict[str, Any]) -> dict[str, Any] | None:
        return self.secret

    def apply(self, manifest: dict[str, Any]) -> dict[str, Any]:
        self.secret = {**manifest, "metadata": {**manifest["metadata"], "uid": "1"}}
        return self.secret

    def merge(self, item: dict[str, Any], change: dict[str, Any]) -> None:
        assert self.secret is not None
        self.servers.bring(
            pki.CertificateAndKey(*(self.files(name) for name in ("tls.crt", "tls.key")))  # type: ignore[arg-type]
        )

    def files(self, name: str) -> Any:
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
        self.told.append(pod)
        self.servers.hang_up(int(pod[-1]))
        return b""

    def certificate(self, api: object, namespace: str, pod: str, port: int) -> str:
        return ssl.get_server_certificate(("127.0.0.1", self.servers.ports[int(pod[-1])]))


@pytest.fixture
def cluster(vault_servers: VaultSite, monkeypatch: pytest.MonkeyPatch) -> Cluster:
    fake = Cluster(vault_servers)
    monkeypatch.setattr(kubernetes_streams, "run", fake.run)
    monkeypatch.setattr(kubernetes_streams, "certificate", fake.certificate)
    return fake


def kept(servers: VaultSite, age_days: float, monkeypatch: pytest.MonkeyPatch) -> Secret[str]:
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


def test_it_is_renewed_when_a_third_of_its_life_is_left_and_every_pod_takes_it_while_it_serves(
    on_vault: Context, vault_servers: VaultSite, cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    ctx = on_vault.within(
        connections=SimpleNamespace(vault=on_vault.connections.vault, kubernetes=cluster)  # type: ignore[arg-type]
    )
    authority = vault_servers.authority
    ctx.strongbox.change(
        {
            VAULT_AUTHORITY: Secret(f"{authority.certificate}\0{authority.key.reveal()}"),
            VAULT_CERTIFICATE: kept(vault_servers, 240, monkeypatch),
        }
    )
    plan = plan_bringup(reference(), ctx.target, looked=False)
    tls = operation_for(plan["kubernetes/vault-tls"])
    pods = {pod: operation_for(plan[f"vault/certificate-{pod}"]) for pod in PODS}
    tls.perform(ctx)  # 240 days is less than two thirds of its lifetime
    for pod in pods.values():
        pod.perform(ctx)
    assert all(
        isinstance(outcome, Found) and not outcome.differs
        for outcome in (operation.probe(ctx) for operation in pods.values())
    )

    old = kept(vault_servers, 250, monkeypatch)
    ctx.strongbox.change({VAULT_CERTIFICATE: old})
    assert "certificate expires on" in str(tls.probe(ctx))
    states = [vault_servers.client(n).health().code for n in range(3)]
    tls.perform(ctx)
    assert ctx.strongbox.need(VAULT_CERTIFICATE).reveal_text() != old.reveal()
    assert "outdated certificate" in str(pods["vault-1"].probe(ctx))

    cluster.told.clear()
    for pod in pods.values():
        pod.perform(ctx)

    assert cluster.told == list(PODS)
    newest = pair_of(ctx.strongbox.need(VAULT_CERTIFICATE)).certificate
    for pod in PODS:
        assert cluster.certificate(None, "vault", pod, 8200).strip() == newest.strip()
    assert [vault_servers.client(n).health().code for n in range(3)] == states


def test_a_runner_killed_between_the_new_certificate_and_the_pods_leaves_the_old_one_serving(
    on_vault: Context, vault_servers: VaultSite, cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The new certificate is stored but not applied. The next run applies it instead of issuing another."""
    ctx = on_vault.within(connections=SimpleNamespace(kubernetes=cluster))  # type: ignore[arg-type]
    authority = vault_servers.authority
    ctx.strongbox.change(
        {
            VAULT_AUTHORITY: Secret(f"{authority.certificate}\0{authority.key.reveal()}"),
            VAULT_CERTIFICATE: kept(vault_servers, 300, monkeypatch),
        }
    )
    tls = operation_for(plan_bringup(reference(), ctx.target, looked=False)["kubernetes/vault-tls"])

    def interrupt(manifest: object) -> None:
        raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setattr(cluster, "apply", interrupt)
        with pytest.raises(KeyboardInterrupt):
            tls.perform(ctx)
    new = ctx.strongbox.need(VAULT_CERTIFICATE)
    assert isinstance(tls.probe(ctx), Absent)
    tls.perform(ctx)
    assert ctx.strongbox.need(VAULT_CERTIFICATE) == new
    assert cluster.secret is not None
    assert cluster.files("tls.crt") == pair_of(new).certificate


def test_the_days_on_which_it_ends_and_is_renewed_are_known_without_asking_anybody(
    on_vault: Context, vault_servers: VaultSite, monkeypatch: pytest.MonkeyPatch
) -> None:
    on_vault.strongbox.change({VAULT_CERTIFICATE: kept(vault_servers, 0, monkeypatch)})
    dates = vault_certificate(reference(), on_vault.target)
    assert dates is not None
    expires, renewed = (date.fromisoformat(dates[day]) for day in ("ends", "renewed_from"))
    assert 121 <= (expires - renewed).days <= 122


def test_a_pod_that_does_not_take_it_is_said(
    on_vault: Context, vault_servers: VaultSite, cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    ctx = on_vault.within(connections=SimpleNamespace(kubernetes=cluster))  # type: ignore[arg-type]
    ctx.strongbox.change({VAULT_CERTIFICATE: kept(vault_servers, 1, monkeypatch)})
    monkeypatch.setattr(cluster, "merge", lambda item, change: None)  # the kubelet never updates the file
    operation = operation_for(
        plan_bringup(reference(), ctx.target, looked=False)["vault/certificate-vault-0"]
    )
    no_wait = ctx.within(target=impatient(ctx.target))
    with pytest.raises(StepFailed, match="certificate file in vault-0"):
        operation.perform(no_wait)


def impatient(target: Any) -> Any:
    return replace(target, patience=replace(target.patience, pods_running=0.0))
