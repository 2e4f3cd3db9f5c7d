"""Operations that configure a running Vault: autopilot, audit devices, policies, engines and auth methods."""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from meshlab.live.secret import Secret
from meshlab.live.talos.pki import compute_fingerprints
from meshlab.live.vault import VaultClient
from meshlab.provision.manifests import vault as manifests
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result
from meshlab.provision.plan.settings import setting
from meshlab.provision.plan.traits import Trait
from meshlab.provision.state.connections import TALOS_SECRETS
from meshlab.provision.state.ownership import LiveResource
from meshlab.provision.state.records import COMPLETION_KINDS, RecordKind
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.exported import Export
from meshlab.provision.systems.kubernetes.calls import translate_kubernetes_errors
from meshlab.provision.systems.permissions import Permission, allow_kubernetes, allow_vault
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.keys import ROOT_REVOKED
from meshlab.provision.systems.vault.operations import (
    READ_AUDIT_PERMISSIONS,
    VaultOperation,
    connect_to_active,
    translate_vault_errors,
)


@dataclass(kw_only=True)
class ConfigureVault(VaultOperation):
    """Base class for idempotent configuration through the active pod."""

    repeatable = True
    destroys = Destroys.NOTHING

    def get_resource_names(self) -> dict[str, str]:
        """Return the name of the ``policy``, ``auth method`` or ``secrets engine`` that the step creates."""
        return {}

    def find_resources(self, context: OperationContext) -> list[LiveResource]:
        """Return the step's existing resources.

        A policy has no unique id or metadata, so its name is owned once meshlab has recorded writing or adopting it.
        """
        if not self.get_resource_names() or not keys.has_token(context.target, context.secret_store):
            return []
        with connect_to_active(context, self.pods) as client, translate_vault_errors(self.step.title):
            listings = {
                "policy": client.policies,
                "auth method": client.auth_methods,
                "secrets engine": client.engines,
            }
            existing = [
                _format_uid(kind, name)
                for kind, name in self.get_resource_names().items()
                if name in listings[kind]()
            ]
        ownership = context.ownership
        # A CA rotation repeats a bring-up step under another id.
        steps = (self.step.id, self.name.replace(".", "/"))
        written = any(
            row.step in steps
            and row.kind in (RecordKind.INTENT, *COMPLETION_KINDS)
            # A result with "note" comes from a probe that had no token and checked nothing.
            and "note" not in row.data
            for row in ownership.current_rows
        )
        return [ownership.classify(uid, uid, legacy=written) for uid in existing]

    def exists(self, client: VaultClient) -> bool:
        raise NotImplementedError

    def find_differences(self, client: VaultClient, context: OperationContext) -> Iterator[FieldDiff]:
        """Yield the settings that differ from the plan."""
        yield from ()

    def configure(self, client: VaultClient, context: OperationContext) -> None:
        raise NotImplementedError

    def probe(self, context: OperationContext) -> Probe:
        if not keys.has_token(context.target, context.secret_store):
            return Found.with_details(note="not checked: the root token is revoked")
        with connect_to_active(context, self.pods) as client, translate_vault_errors(self.step.title):
            return (
                Found(differs=tuple(self.find_differences(client, context)))
                if self.exists(client)
                else Absent()
            )

    def perform(self, context: OperationContext) -> Result:
        with connect_to_active(context, self.pods) as client, translate_vault_errors(self.step.title):
            self.configure(client, context)
        context.ownership.record(_format_uid(kind, name) for kind, name in self.get_resource_names().items())
        return Result()


def _format_uid(kind: str, name: str) -> str:
    return f"Vault {kind} {name}"


def allow_policy_write(name: str) -> set[Permission]:
    """Return the permissions to list policies, and to read and write this one."""
    return allow_vault("read", "sys/policy") | allow_vault("read update", f"sys/policy/{name}")


def diff_policy(client: VaultClient, name: str, desired: str) -> Iterator[FieldDiff]:
    """Yield a difference unless the policy matches `desired`, ignoring white space."""
    existing = str(client.read(f"sys/policy/{name}")["rules"])
    if existing.split() != desired.split():
        yield FieldDiff(f"policy {name}", existing, desired, f"Vault policy {name} differs from the plan")


def format_policy_command(name: str, rules: str) -> str:
    """Return the shell command that writes a policy."""
    return f"printf %s {shlex.quote(rules)} | vault policy write {name} -"


def format_enable_command(kind: str, path: str, arguments: str) -> str:
    """Return the shell command that enables an ``auth`` method, ``secrets`` engine or ``audit`` device once."""
    return f"vault {kind} list | grep -q '^{path}/' || vault {kind} enable -path={path} {arguments}"


def allow_auth_enable(path: str) -> set[Permission]:
    """Return the permissions to list auth methods and enable one at `path`."""
    return allow_vault("read", "sys/auth") | allow_vault("update sudo", f"sys/auth/{path}")


def _format_go_duration(seconds: int) -> str:
    """Format seconds as Go does: 90 is ``1m30s``."""
    minutes, rest = divmod(seconds, 60)
    hours, minutes = divmod(minutes, 60)
    return (f"{hours}h" if hours else "") + (f"{minutes}m" if hours or minutes else "") + f"{rest}s"


@dataclass(kw_only=True)
class ConfigureAutopilot(ConfigureVault):
    """Set the minimum quorum, and enable dead server cleanup only if the spec gives a delay."""

    name = "vault.autopilot"

    min_quorum: int
    dead_server_after_s: float = setting(key="dead_server_after", default=0.0)

    def permissions(self) -> set[Permission]:
        return super().permissions() | allow_vault("read update", "sys/storage/raft/autopilot/configuration")

    def export(self, export: Export) -> None:
        body = shlex.quote(json.dumps(self._desired_config))
        export.vault_commands.append(f"echo {body} | vault write sys/storage/raft/autopilot/configuration -")

    def exists(self, client: VaultClient) -> bool:
        return True

    def find_differences(self, client: VaultClient, context: OperationContext) -> Iterator[FieldDiff]:
        config = client.read("sys/storage/raft/autopilot/configuration")
        for key, desired in self._desired_config.items():
            if (actual := config.get(key)) != desired:
                yield FieldDiff(key, actual, desired)

    @property
    def _desired_config(self) -> dict[str, Any]:
        delay_s = int(self.dead_server_after_s)
        desired: dict[str, Any] = {
            "min_quorum": self.min_quorum,
            "cleanup_dead_servers": bool(delay_s),
        }
        return desired | (
            {"dead_server_last_contact_threshold": _format_go_duration(delay_s)} if delay_s else {}
        )

    def configure(self, client: VaultClient, context: OperationContext) -> None:
        client.configure_autopilot(
            **self._desired_config,
            last_contact_threshold="10s",
            server_stabilization_time="10s",
        )


@dataclass(kw_only=True)
class EnableAudit(ConfigureVault):
    """Enable audit devices before other configuration. Vault then rejects any request that it cannot log."""

    name = "vault.audit"
    traits = Trait.REPAIRS_ONLY

    log_file: str = setting(key="file", default="")
    """The path of a second device, besides stdout."""

    def name_resource(self) -> str:
        return "Vault's audit devices"

    def permissions(self) -> set[Permission]:
        devices = ("stdout", "file") if self.log_file else ("stdout",)
        enable = allow_vault("update sudo", *(f"sys/audit/{name}" for name in devices))
        return super().permissions() | READ_AUDIT_PERMISSIONS | enable

    def export(self, export: Export) -> None:
        export.vault_commands.append(format_enable_command("audit", "stdout", "file file_path=stdout"))
        if self.log_file:
            export.vault_commands.append(
                format_enable_command("audit", "file", f"file file_path={self.log_file}")
            )

    def exists(self, client: VaultClient) -> bool:
        return not self._find_missing_devices(client)

    def _find_missing_devices(self, client: VaultClient) -> dict[str, str]:
        """Return the file path of each missing device, by name. Any existing device substitutes for stdout."""
        existing = client.audit_devices()
        missing = {} if existing else {"stdout": "stdout"}
        if self.log_file and "file/" not in existing:
            missing["file"] = self.log_file
        return missing

    def configure(self, client: VaultClient, context: OperationContext) -> None:
        for name, path in self._find_missing_devices(client).items():
            client.write(f"sys/audit/{name}", {"type": "file", "options": {"file_path": path}})


@dataclass(kw_only=True)
class WriteVaultPolicy(ConfigureVault):
    """Write the policy that lets chain nodes read only their own secrets."""

    name = "vault.policy"

    policy_name: str = setting(key="name")
    rules: str = setting(key="policy")

    def name_resource(self) -> str:
        return f"Vault policy {self.policy_name}"

    def get_resource_names(self) -> dict[str, str]:
        return {"policy": self.policy_name}

    def permissions(self) -> set[Permission]:
        return super().permissions() | allow_policy_write(self.policy_name)

    def export(self, export: Export) -> None:
        export.vault_commands.append(format_policy_command(self.policy_name, self.rules))

    def exists(self, client: VaultClient) -> bool:
        return self.policy_name in client.policies()

    def find_differences(self, client: VaultClient, context: OperationContext) -> Iterator[FieldDiff]:
        return diff_policy(client, self.policy_name, self.rules)

    def configure(self, client: VaultClient, context: OperationContext) -> None:
        client.write_policy(self.policy_name, self.rules)


@dataclass(kw_only=True)
class EnableKvEngine(ConfigureVault):
    """Enable the KV version 2 secrets engine."""

    name = "vault.kv"

    def name_resource(self) -> str:
        return "Vault's KV secrets engine"

    def get_resource_names(self) -> dict[str, str]:
        return {"secrets engine": "kv/"}

    def permissions(self) -> set[Permission]:
        return (
            super().permissions() | allow_vault("read", "sys/mounts") | allow_vault("update", "sys/mounts/kv")
        )

    def export(self, export: Export) -> None:
        export.vault_commands.append(format_enable_command("secrets", "kv", "-version=2 kv"))

    def exists(self, client: VaultClient) -> bool:
        return "kv/" in client.engines()

    def configure(self, client: VaultClient, context: OperationContext) -> None:
        if not self.exists(client):
            client.enable_engine("kv", "kv", version="2")


@dataclass(kw_only=True)
class KubernetesAuth(ConfigureVault):
    """Let pods log in with their service account token, which Vault checks with the Kubernetes API."""

    name = "vault.kubernetes-auth"

    role: str
    policy: str
    namespaces: list[str]
    host: str

    def name_resource(self) -> str:
        return "Vault's Kubernetes auth method"

    def get_resource_names(self) -> dict[str, str]:
        return {"auth method": "kubernetes/"}

    def permissions(self) -> set[Permission]:
        paths = ("auth/kubernetes/config", f"auth/kubernetes/role/{self.role}")
        read_ca = allow_kubernetes("get", "configmaps", manifests.NAMESPACE, "kube-root-ca.crt")
        return (
            super().permissions()
            | allow_auth_enable("kubernetes")
            | allow_vault("read create update", *paths)
            | read_ca
        )

    def export(self, export: Export) -> None:
        # Without a CA in its configuration, Vault trusts that of its pod's service account.
        export.vault_commands += [
            format_enable_command("auth", "kubernetes", "kubernetes"),
            f"vault write auth/kubernetes/config kubernetes_host={self.host}",
            f"vault write auth/kubernetes/role/{self.role} policies={self.policy} ttl=1h"
            f" bound_service_account_names=default bound_service_account_namespaces={','.join(self.namespaces)}",
        ]

    def exists(self, client: VaultClient) -> bool:
        role = f"auth/kubernetes/role/{self.role}"
        return "kubernetes/" in client.auth_methods() and bool(client.find(role))

    def find_differences(self, client: VaultClient, context: OperationContext) -> Iterator[FieldDiff]:
        trusted = compute_fingerprints(
            str(client.read("auth/kubernetes/config").get("kubernetes_ca_cert") or "")
        )
        if trusted and trusted != compute_fingerprints(self._get_kubernetes_ca(context)):
            description = "Vault trusts the wrong Kubernetes CA, so pods cannot log in"
            yield FieldDiff("Kubernetes CA", "a different CA", "the cluster's CA", description)

    def _get_kubernetes_ca(self, context: OperationContext) -> str:
        """Return the Kubernetes CAs from the secret store, or else from the kube-root-ca.crt ConfigMap."""
        if TALOS_SECRETS in context.secret_store:
            return context.connections.talos_secrets.get_trusted_cas("kubernetes")
        with translate_kubernetes_errors(self.step.title):
            api = context.connections.kubernetes
            return str(api.get("v1", "ConfigMap", "kube-root-ca.crt", manifests.NAMESPACE)["data"]["ca.crt"])

    def configure(self, client: VaultClient, context: OperationContext) -> None:
        if "kubernetes/" not in client.auth_methods():
            client.enable_auth("kubernetes")
        client.configure_kubernetes_auth(self.host, self._get_kubernetes_ca(context))
        client.write_kubernetes_role(
            self.role,
            accounts=["default"],
            namespaces=self.namespaces,
            policies=[self.policy],
        )


@dataclass(kw_only=True)
class RevokeRoot(VaultOperation):
    """Revoke the root token, leaving only the configured auth methods."""

    name = "vault.revoke-root"
    always_erases = ("Vault's root token",)
    destroys = Destroys.KEYS

    def probe(self, context: OperationContext) -> Probe:
        return Found() if ROOT_REVOKED in context.secret_store else Absent("the root token is still valid")

    def perform(self, context: OperationContext) -> Result:
        root = keys.get_current_keys(context.secret_store).root_token
        with connect_to_active(context, self.pods, root) as client, translate_vault_errors(self.step.title):
            if client.has_valid_token():  # an operator may have revoked it
                client.revoke_self()
        context.secret_store.put(ROOT_REVOKED, Secret("yes", name=ROOT_REVOKED))
        return Result()
