"""What is configured in a Vault that leads: autopilot, audit, policies, engines, ways to sign in."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from meshlab.live.secret import Secret
from meshlab.provision.manifests import vault as manifests
from meshlab.provision.plan.field_diff import Edit
from meshlab.provision.state.connections import TALOS_SECRETS
from meshlab.provision.state.ownership import LiveResource
from meshlab.provision.state.records import SETTLED, Kind
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.kubernetes.calls import kubernetes_errors
from meshlab.provision.systems.outcome import (
    Absent,
    Found,
    Probe,
    Result,
)
from meshlab.provision.systems.permissions import Right, on_kubernetes, on_vault
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.keys import ROOT_REVOKED
from meshlab.provision.systems.vault.operations import SEEING_AUDIT, OnVault, active, vault_errors

if TYPE_CHECKING:
    from meshlab.live.vault import VaultClient


class Configure(OnVault):
    """Something configured through the active pod; done again it changes nothing."""

    repeatable = True

    def names(self) -> dict[str, str]:
        """Return the name of the ``policy``, ``auth method`` or ``secrets engine`` that the step creates."""
        return {}

    def resources(self, context: Context) -> list[LiveResource]:
        """A policy has no unique id or metadata, so a name is owned once this state has written or adopted it."""
        if not self.names() or not keys.has_token(context.target, context.strongbox):
            return []
        with active(context, self.pods) as client, vault_errors(self.step.title):
            listings = {
                "policy": client.policies,
                "auth method": client.auth_methods,
                "secrets engine": client.engines,
            }
            existing = [_uid(kind, name) for kind, name in self.names().items() if name in listings[kind]()]
        ownership = context.ownership
        steps = (
            self.step.id,
            self.name.replace(".", "/"),
        )  # a CA rotation repeats a bring-up step under another id
        written = any(
            row.step in steps and row.kind in (Kind.INTENT, *SETTLED) and "note" not in row.data
            for row in ownership.current_rows
        )
        return [ownership.classify(uid, uid, legacy=written) for uid in existing]

    def there(self, client: VaultClient) -> bool:
        raise NotImplementedError

    def differences(self, client: VaultClient, context: Context) -> Iterator[Edit]:
        """Gives where what is there is not as the plan wants it."""
        yield from ()

    def configure(self, client: VaultClient, context: Context) -> None:
        raise NotImplementedError

    def probe(self, context: Context) -> Probe:
        if not keys.has_token(context.target, context.strongbox):
            return Found({"note": "not checked: the root token is revoked"})
        with active(context, self.pods) as client, vault_errors(self.step.title):
            return Found({}, tuple(self.differences(client, context))) if self.there(client) else Absent()

    def perform(self, context: Context) -> Result:
        with active(context, self.pods) as client, vault_errors(self.step.title):
            self.configure(client, context)
        context.ownership.record(_uid(kind, name) for kind, name in self.names().items())
        return {}


def _uid(kind: str, name: str) -> str:
    return f"Vault {kind} {name}"


def writing_policy(name: str) -> set[Right]:
    """Gives the rights to see whether a policy is there and what it says, and to write it."""
    return on_vault("read", "sys/policy") | on_vault("read update", f"sys/policy/{name}")


def of_policy(client: VaultClient, name: str, wanted: str) -> Iterator[Edit]:
    """Gives the edit of a policy that says something else than it is to."""
    there = str(client.read(f"sys/policy/{name}")["rules"])
    if there.split() != wanted.split():
        yield Edit(f"policy {name}", there, wanted, f"Vault policy {name} differs from the plan")


def enabling_auth(path: str) -> set[Right]:
    """Gives the rights to see whether a way to sign in is there, and to enable it."""
    return on_vault("read", "sys/auth") | on_vault("update sudo", f"sys/auth/{path}")


def _go_duration(seconds: int) -> str:
    """Gives a time as Go writes it: 90 is ``1m30s``."""
    minutes, rest = divmod(seconds, 60)
    hours, minutes = divmod(minutes, 60)
    return (f"{hours}h" if hours else "") + (f"{minutes}m" if hours or minutes else "") + f"{rest}s"


class ConfigureAutopilot(Configure):
    """Dead servers go by themselves only where the spec says after how long; the group keeps its size.

    Settings: `min_quorum`; `dead_server_after`, in seconds.
    """

    name = "vault.autopilot"

    def rights(self) -> set[Right]:
        return super().rights() | on_vault("read update", "sys/storage/raft/autopilot/configuration")

    def there(self, client: VaultClient) -> bool:
        return True

    def differences(self, client: VaultClient, context: Context) -> Iterator[Edit]:
        found = client.read("sys/storage/raft/autopilot/configuration")
        for setting, wanted in self._wanted.items():
            if (now := found.get(setting)) != wanted:
                yield Edit(setting, now, wanted)

    @property
    def _wanted(self) -> dict[str, Any]:
        after = int(self.settings.get("dead_server_after", 0))
        wanted: dict[str, Any] = {
            "min_quorum": int(self.settings["min_quorum"]),
            "cleanup_dead_servers": bool(after),
        }
        return wanted | ({"dead_server_last_contact_threshold": _go_duration(after)} if after else {})

    def configure(self, client: VaultClient, context: Context) -> None:
        client.configure_autopilot(
            **self._wanted,
            last_contact_threshold="10s",
            server_stabilization_time="10s",
        )


class Audit(Configure):
    """An audit device stands before anything else is configured: a request that none records is not answered."""

    name = "vault.audit"

    def rights(self) -> set[Right]:
        devices = ("stdout", "file") if "file" in self.settings else ("stdout",)
        making = on_vault("update sudo", *(f"sys/audit/{name}" for name in devices))
        return super().rights() | SEEING_AUDIT | making

    def there(self, client: VaultClient) -> bool:
        return not self._lacking(client)

    def _lacking(self, client: VaultClient) -> dict[str, str]:
        """Gives the devices that are not there, each with where it writes; of the first, any device will do."""
        there = client.audit_devices()
        on_a_volume = "file" in self.settings and "file/" not in there
        return ({} if there else {"stdout": "stdout"}) | (
            {"file": self.settings["file"]} if on_a_volume else {}
        )

    def configure(self, client: VaultClient, context: Context) -> None:
        for name, path in self._lacking(client).items():
            client.write(f"sys/audit/{name}", {"type": "file", "options": {"file_path": path}})


class Policy(Configure):
    """What the chain nodes may read: their own secrets, nothing else."""

    name = "vault.policy"

    def names(self) -> dict[str, str]:
        return {"policy": str(self.settings["name"])}

    def rights(self) -> set[Right]:
        return super().rights() | writing_policy(self.settings["name"])

    def there(self, client: VaultClient) -> bool:
        return str(self.settings["name"]) in client.policies()

    def differences(self, client: VaultClient, context: Context) -> Iterator[Edit]:
        return of_policy(client, str(self.settings["name"]), str(self.settings["policy"]))

    def configure(self, client: VaultClient, context: Context) -> None:
        client.write_policy(str(self.settings["name"]), str(self.settings["policy"]))


class KeyValues(Configure):
    """A key-value engine, version 2."""

    name = "vault.kv"

    def names(self) -> dict[str, str]:
        return {"secrets engine": "kv/"}

    def rights(self) -> set[Right]:
        return super().rights() | on_vault("read", "sys/mounts") | on_vault("update", "sys/mounts/kv")

    def there(self, client: VaultClient) -> bool:
        return "kv/" in client.engines()

    def configure(self, client: VaultClient, context: Context) -> None:
        if not self.there(client):
            client.enable_engine("kv", "kv", version="2")


class KubernetesAuth(Configure):
    """Pods sign in with their service account's token, which the Kubernetes API reviews."""

    name = "vault.kubernetes-auth"

    def names(self) -> dict[str, str]:
        return {"auth method": "kubernetes/"}

    def rights(self) -> set[Right]:
        own = ("auth/kubernetes/config", f"auth/kubernetes/role/{self.settings['role']}")
        authority = on_kubernetes("get", "configmaps", manifests.NAMESPACE, "kube-root-ca.crt")
        return (
            super().rights() | enabling_auth("kubernetes") | on_vault("read create update", *own) | authority
        )

    def there(self, client: VaultClient) -> bool:
        role = f"auth/kubernetes/role/{self.settings['role']}"
        return "kubernetes/" in client.auth_methods() and bool(client.find(role))

    def differences(self, client: VaultClient, context: Context) -> Iterator[Edit]:
        from meshlab.live.talos.pki import prints

        known = prints(str(client.read("auth/kubernetes/config").get("kubernetes_ca_cert") or ""))
        if known and known != prints(self._authority(context)):
            words = "Vault trusts the wrong Kubernetes CA, so pods cannot log in"
            yield Edit("Kubernetes CA", "a different CA", "the cluster's CA", words)

    def _authority(self, context: Context) -> str:
        """Gives the authorities of Kubernetes that count: ours; else what Kubernetes puts into each namespace."""
        if TALOS_SECRETS in context.strongbox:
            return context.connections.talos_secrets.trusted("kubernetes")
        with kubernetes_errors(self.step.title):
            api = context.connections.kubernetes
            return str(api.get("v1", "ConfigMap", "kube-root-ca.crt", manifests.NAMESPACE)["data"]["ca.crt"])

    def configure(self, client: VaultClient, context: Context) -> None:
        if "kubernetes/" not in client.auth_methods():
            client.enable_auth("kubernetes")
        client.configure_kubernetes_auth(str(self.settings["host"]), self._authority(context))
        client.write_kubernetes_role(
            str(self.settings["role"]),
            accounts=["default"],
            namespaces=list(self.settings["namespaces"]),
            policies=[str(self.settings["policy"])],
        )


class RevokeRoot(OnVault):
    """Revokes the root token; from then on only the ways in that were configured are left."""

    name = "vault.revoke-root"

    def probe(self, context: Context) -> Probe:
        return Found() if ROOT_REVOKED in context.strongbox else Absent("the root token is still valid")

    def perform(self, context: Context) -> Result:
        root = keys.good(context.strongbox).root_token
        with active(context, self.pods, root) as client, vault_errors(self.step.title):
            client.revoke_self()
        context.strongbox.put(ROOT_REVOKED, Secret("yes", name=ROOT_REVOKED))
        return {}


OPERATIONS = (ConfigureAutopilot, Audit, Policy, KeyValues, KubernetesAuth, RevokeRoot)
