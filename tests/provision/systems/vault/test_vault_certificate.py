"""Vault's certificate is renewed before it ends, pod after pod, and no pod is sealed or stops serving for it."""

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
    """The Kubernetes API in front of the servers: a Secret, and a kubelet that brings it when a pod is touched."""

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
    found = Cluster(vault_servers)
    monkeypatch.setattr(kubernetes_streams, "run", found.run)
    monkeypatch.setattr(kubernetes_streams, "certificate", found.certificate)
    return found


def kept(servers: VaultSite, age_days: float, monkeypatch: pytest.MonkeyPatch) -> Secret[str]:
    """A certificate of a year that was issued some days ago, as the strongbox keeps it."""
    with monkeypatch.context() as earlier:
        earlier.setattr(pki, "BACKDATE", timedelta(days=age_days))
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
    here = on_vault.within(
        connections=SimpleNamespace(vault=on_vault.connections.vault, kubernetes=cluster)  # type: ignore[arg-type]
    )
    authority = vault_servers.authority
    here.strongbox.change(
        {
            VAULT_AUTHORITY: Secret(f"{authority.certificate}\0{authority.key.reveal()}"),
            VAULT_CERTIFICATE: kept(vault_servers, 240, monkeypatch),
        }
    )
    plan = plan_bringup(reference(), here.target, looked=False)
    tls = operation_for(plan["kubernetes/vault-tls"])
    pods = {pod: operation_for(plan[f"vault/certificate-{pod}"]) for pod in PODS}
    tls.perform(here)  # 240 days old: two thirds are not over
    for pod in pods.values():
        pod.perform(here)
    assert all(
        isinstance(look, Found) and not look.differs for look in (p.probe(here) for p in pods.values())
    )

    old = kept(vault_servers, 250, monkeypatch)
    here.strongbox.change({VAULT_CERTIFICATE: old})
    assert "certificate expires on" in str(tls.probe(here))
    states = [vault_servers.client(n).health().code for n in range(3)]
    tls.perform(here)
    assert here.strongbox.need(VAULT_CERTIFICATE).reveal_text() != old.reveal()
    assert "outdated certificate" in str(pods["vault-1"].probe(here))

    cluster.told.clear()
    for pod in pods.values():
        pod.perform(here)

    assert cluster.told == list(PODS)
    newest = pair_of(here.strongbox.need(VAULT_CERTIFICATE)).certificate
    for pod in PODS:
        assert cluster.certificate(None, "vault", pod, 8200).strip() == newest.strip()
    assert [vault_servers.client(n).health().code for n in range(3)] == states


def test_a_runner_killed_between_the_new_certificate_and_the_pods_leaves_the_old_one_serving(
    on_vault: Context, vault_servers: VaultSite, cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The strongbox has the new one and the cluster does not: the next run brings it, and makes no other."""
    here = on_vault.within(connections=SimpleNamespace(kubernetes=cluster))  # type: ignore[arg-type]
    authority = vault_servers.authority
    here.strongbox.change(
        {
            VAULT_AUTHORITY: Secret(f"{authority.certificate}\0{authority.key.reveal()}"),
            VAULT_CERTIFICATE: kept(vault_servers, 300, monkeypatch),
        }
    )
    tls = operation_for(plan_bringup(reference(), here.target, looked=False)["kubernetes/vault-tls"])

    def killed(manifest: object) -> None:
        raise KeyboardInterrupt

    with monkeypatch.context() as killing:
        killing.setattr(cluster, "apply", killed)
        with pytest.raises(KeyboardInterrupt):
            tls.perform(here)
    new = here.strongbox.need(VAULT_CERTIFICATE)
    assert isinstance(tls.probe(here), Absent)
    tls.perform(here)
    assert here.strongbox.need(VAULT_CERTIFICATE) == new
    assert cluster.secret is not None
    assert cluster.files("tls.crt") == pair_of(new).certificate


def test_the_days_on_which_it_ends_and_is_renewed_are_known_without_asking_anybody(
    on_vault: Context, vault_servers: VaultSite, monkeypatch: pytest.MonkeyPatch
) -> None:
    on_vault.strongbox.change({VAULT_CERTIFICATE: kept(vault_servers, 0, monkeypatch)})
    found = vault_certificate(reference(), on_vault.target)
    assert found is not None
    ends, renewed = (date.fromisoformat(found[day]) for day in ("ends", "renewed_from"))
    assert 121 <= (ends - renewed).days <= 122


def test_a_pod_that_does_not_take_it_is_said(
    on_vault: Context, vault_servers: VaultSite, cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    here = on_vault.within(connections=SimpleNamespace(kubernetes=cluster))  # type: ignore[arg-type]
    here.strongbox.change({VAULT_CERTIFICATE: kept(vault_servers, 1, monkeypatch)})
    monkeypatch.setattr(cluster, "merge", lambda item, change: None)  # a kubelet that brings nothing
    operation = operation_for(
        plan_bringup(reference(), here.target, looked=False)["vault/certificate-vault-0"]
    )
    hasty = here.within(target=impatient(here.target))
    with pytest.raises(StepFailed, match="certificate file in vault-0"):
        operation.perform(hasty)


def impatient(target: Any) -> Any:
    return replace(target, patience=replace(target.patience, pods_running=0.0))
