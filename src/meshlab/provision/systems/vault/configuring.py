"""Operations that configure a running Vault: autopilot, audit devices, policies, engines and auth methods."""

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
    """Base class for idempotent configuration through the active pod."""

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
        # A CA rotation repeats a bring-up step under another id.
        steps = (self.step.id, self.name.replace(".", "/"))
        written = any(
            row.step in steps and row.kind in (Kind.INTENT, *SETTLED) and "note" not in row.data
            for row in ownership.current_rows
        )
        return [ownership.classify(uid, uid, legacy=written) for uid in existing]

    def there(self, client: VaultClient) -> bool:
        raise NotImplementedError

    def differences(self, client: VaultClient, context: Context) -> Iterator[Edit]:
        """Yield the settings that differ from the plan."""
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
    """Return the permissions to list policies, and to read and write this one."""
    return on_vault("read", "sys/policy") | on_vault("read update", f"sys/policy/{name}")


def of_policy(client: VaultClient, name: str, wanted: str) -> Iterator[Edit]:
    """Yield a difference unless the policy matches `desired`, ignoring white space."""
    existing = str(client.read(f"sys/policy/{name}")["rules"])
    if existing.split() != wanted.split():
        yield Edit(f"policy {name}", existing, wanted, f"Vault policy {name} differs from the plan")


def enabling_auth(path: str) -> set[Right]:
    """Return the permissions to list auth methods and enable one at `path`."""
    return on_vault("read", "sys/auth") | on_vault("update sudo", f"sys/auth/{path}")


def _go_duration(seconds: int) -> str:
    """Format seconds as Go does: 90 is ``1m30s``."""
    minutes, rest = divmod(seconds, 60)
    hours, minutes = divmod(minutes, 60)
    return (f"{hours}h" if hours else "") + (f"{minutes}m" if hours or minutes else "") + f"{rest}s"


class ConfigureAutopilot(Configure):
    """Set the minimum quorum, and enable dead server cleanup only if the spec gives a delay.

    Settings: `min_quorum`; `dead_server_after`, in seconds.
    """

    name = "vault.autopilot"

    def rights(self) -> set[Right]:
        return super().rights() | on_vault("read update", "sys/storage/raft/autopilot/configuration")

    def there(self, client: VaultClient) -> bool:
        return True

    def differences(self, client: VaultClient, context: Context) -> Iterator[Edit]:
        config = client.read("sys/storage/raft/autopilot/configuration")
        for setting, desired in self._wanted.items():
            if (actual := config.get(setting)) != desired:
                yield Edit(setting, actual, desired)

    @property
    def _wanted(self) -> dict[str, Any]:
        delay_s = int(self.settings.get("dead_server_after", 0))
        desired: dict[str, Any] = {
            "min_quorum": int(self.settings["min_quorum"]),
            "cleanup_dead_servers": bool(delay_s),
        }
        return desired | ({"dead_server_last_contact_threshold": _go_duration(delay_s)} if delay_s else {})

    def configure(self, client: VaultClient, context: Context) -> None:
        client.configure_autopilot(
            **self._wanted,
            last_contact_threshold="10s",
            server_stabilization_time="10s",
        )


class Audit(Configure):
    """Enable audit devices before other configuration. Vault then rejects any request that it cannot log."""

    name = "vault.audit"

    def rights(self) -> set[Right]:
        devices = ("stdout", "file") if "file" in self.settings else ("stdout",)
        enable = on_vault("update sudo", *(f"sys/audit/{name}" for name in devices))
        return super().rights() | SEEING_AUDIT | enable

    def there(self, client: VaultClient) -> bool:
        return not self._lacking(client)

    def _lacking(self, client: VaultClient) -> dict[str, str]:
        """Return the file path of each missing device, by name. Any existing device substitutes for stdout."""
        existing = client.audit_devices()
        missing = {} if existing else {"stdout": "stdout"}
        if "file" in self.settings and "file/" not in existing:
            missing["file"] = self.settings["file"]
        return missing

    def configure(self, client: VaultClient, context: Context) -> None:
        for name, path in self._lacking(client).items():
            client.write(f"sys/audit/{name}", {"type": "file", "options": {"file_path": path}})


class Policy(Configure):
    """Write the policy that lets chain nodes read only their own secrets."""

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
    """Enable the KV version 2 secrets engine."""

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
    """Let pods log in with their service account token, which Vault checks with the Kubernetes API."""

    name = "vault.kubernetes-auth"

    def names(self) -> dict[str, str]:
        return {"auth method": "kubernetes/"}

    def rights(self) -> set[Right]:
        paths = ("auth/kubernetes/config", f"auth/kubernetes/role/{self.settings['role']}")
        read_ca = on_kubernetes("get", "configmaps", manifests.NAMESPACE, "kube-root-ca.crt")
        return (
            super().rights() | enabling_auth("kubernetes") | on_vault("read create update", *paths) | read_ca
        )

    def there(self, client: VaultClient) -> bool:
        role = f"auth/kubernetes/role/{self.settings['role']}"
        return "kubernetes/" in client.auth_methods() and bool(client.find(role))

    def differences(self, client: VaultClient, context: Context) -> Iterator[Edit]:
        from meshlab.live.talos.pki import prints

        trusted = prints(str(client.read("auth/kubernetes/config").get("kubernetes_ca_cert") or ""))
        if trusted and trusted != prints(self._authority(context)):
            description = "Vault trusts the wrong Kubernetes CA, so pods cannot log in"
            yield Edit("Kubernetes CA", "a different CA", "the cluster's CA", description)

    def _authority(self, context: Context) -> str:
        """Return the Kubernetes CAs from the secret store, or else from the kube-root-ca.crt ConfigMap."""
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
    """Revoke the root token, leaving only the configured auth methods."""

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
