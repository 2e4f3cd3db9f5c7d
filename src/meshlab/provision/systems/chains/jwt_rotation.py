"""Rotate the Engine API JWT secret. Ethereum's execution and consensus clients read it only at startup."""

import secrets
from dataclasses import dataclass, replace

from meshlab.live.secret import Secret
from meshlab.model.chains.replicas import NAMESPACE
from meshlab.provision.plan.declaration import Declaration, ReplicaGuard, ServiceOutage
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result
from meshlab.provision.plan.settings import setting
from meshlab.provision.state.secret_store import SecretStore
from meshlab.provision.systems.chains.disruptions import GUARD_PERMISSIONS, wait_for_spares
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import Operation
from meshlab.provision.systems.kubernetes.calls import translate_kubernetes_errors
from meshlab.provision.systems.kubernetes.objects import declare_replica
from meshlab.provision.systems.kubernetes.secrets import FORMER_JWTS, JWT, fingerprint
from meshlab.provision.systems.permissions import Permission, allow_kubernetes


def fingerprint_jwt(store: SecretStore) -> str:
    """Return a hash that identifies the stored secret without revealing it."""
    return fingerprint(store.require(JWT).reveal())


@dataclass(kw_only=True)
class RotateJwt(Operation):
    """Replace the stored secret if it still has the former fingerprint."""

    name = "chains.new-jwt"
    always_erases = ("the current Engine API JWT secret",)
    repeatable = True
    systems = ("kubernetes",)
    destroys = Destroys.KEYS

    former_fingerprint: str = setting(key="former")

    def probe(self, context: OperationContext) -> Probe:
        return Absent() if fingerprint_jwt(context.secret_store) == self.former_fingerprint else Found()

    def perform(self, context: OperationContext) -> Result:
        store = context.secret_store
        earlier = store.get(FORMER_JWTS)
        former = [*(earlier.reveal_text().split() if earlier else ()), fingerprint_jwt(store)]
        new_secret = Secret(secrets.token_hex(32), name="Ethereum engine JWT secret")
        store.update({JWT: new_secret, FORMER_JWTS: Secret(" ".join(former), name=FORMER_JWTS)})
        return Result()


@dataclass(kw_only=True)
class RestartChainPod(Operation):
    """Delete a pod gracefully, so that its StatefulSet recreates it. Early releases stored only `pod` and `uid`."""

    name = "chains.end-pod"
    repeatable = True
    systems = ("kubernetes",)
    destroys = Destroys.POD_SCRATCH

    pod: str
    uid: str
    machine: str = ""
    outage: ServiceOutage | None = None
    replica: str = ""
    guard: ReplicaGuard | None = setting(default=None, inline=True)

    def list_machines(self) -> tuple[str, ...]:
        return (self.machine,) if self.machine else ()

    def declare(self) -> Declaration:
        declaration = declare_replica(super().declare(), self.replica, self.guard, self.outage)
        return replace(declaration, restarts=declaration.restarts or (self.pod,))

    def permissions(self) -> set[Permission]:
        return allow_kubernetes("get delete", "pods", NAMESPACE, self.pod) | GUARD_PERMISSIONS

    def probe(self, context: OperationContext) -> Probe:
        still_exists = get_pod_uid(context, self.pod) == self.uid
        return Absent(f"{self.pod} has not terminated yet") if still_exists else Found()

    def perform(self, context: OperationContext) -> Result:
        if self.guard is not None:
            wait_for_spares(self, context)
        with translate_kubernetes_errors(self.step.title):
            context.connections.kubernetes.delete("v1", "Pod", self.pod, NAMESPACE)
        return self.wait_for_probe(context, context.target.timeouts.pods_running)


def get_pod_uid(context: OperationContext, pod: str) -> str:
    """Return the UID of the named pod; empty if it does not exist."""
    with translate_kubernetes_errors(f"reading pod {pod}"):
        live_pod = context.connections.kubernetes.find("v1", "Pod", pod, NAMESPACE)
    return str(live_pod["metadata"]["uid"]) if live_pod else ""
