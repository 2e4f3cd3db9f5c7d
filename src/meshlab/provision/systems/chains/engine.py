"""Another secret for the two clients of each Ethereum node, which read it as they start."""

from __future__ import annotations

import hashlib
import secrets

from meshlab.live.secret import Secret
from meshlab.provision.manifests.chains import NAMESPACE
from meshlab.provision.state.secret_store import Strongbox
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Operation
from meshlab.provision.systems.kubernetes.calls import kubernetes_errors
from meshlab.provision.systems.kubernetes.secrets import JWT
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result
from meshlab.provision.systems.permissions import Right, on_kubernetes
from meshlab.provision.systems.talos.cluster_operations import patiently


def mark(box: Strongbox) -> str:
    """Gives what tells one secret from another, and nothing of it."""
    return hashlib.sha256(box.need(JWT).reveal()).hexdigest()[:16]


class NewSecret(Operation):
    """The strongbox has another secret than the one whose mark is the setting `former`."""

    name = "chains.new-jwt"
    repeatable = True

    def probe(self, context: Context) -> Probe:
        return Absent() if mark(context.strongbox) == self.settings["former"] else Found()

    def perform(self, context: Context) -> Result:
        context.strongbox.change({JWT: Secret(secrets.token_hex(32), name="Ethereum engine JWT secret")})
        return {}


class Ended(Operation):
    """A pod has ended in its own time, and its StatefulSet makes another. Settings: `pod`, and its `uid`."""

    name = "chains.end-pod"
    repeatable = True

    def rights(self) -> set[Right]:
        return on_kubernetes("get delete", "pods", NAMESPACE, self.settings["pod"])

    def probe(self, context: Context) -> Probe:
        there = uid_of(context, self.settings["pod"]) == self.settings["uid"]
        return Absent(f"{self.settings['pod']} has not terminated yet") if there else Found()

    def perform(self, context: Context) -> Result:
        with kubernetes_errors(self.step.title):
            context.connections.kubernetes.delete("v1", "Pod", self.settings["pod"], NAMESPACE)
        patience = context.target.patience.pods_running
        return context.wait_until(lambda: patiently(lambda: self.probe(context)), patience, self.step.title)


def uid_of(context: Context, pod: str) -> str:
    """Gives which pod has a name now; nothing where none has."""
    with kubernetes_errors(f"reading pod {pod}"):
        there = context.connections.kubernetes.find("v1", "Pod", pod, NAMESPACE)
    return str(there["metadata"]["uid"]) if there else ""


OPERATIONS = (NewSecret, Ended)
