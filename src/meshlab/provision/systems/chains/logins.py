"""Refuse a spec that holds a login, and wait for the Secret in which the user keeps it instead."""

from dataclasses import dataclass

from meshlab.base.messages.sanitize import join_names
from meshlab.model import Topology
from meshlab.model.chains.replicas import NAMESPACE
from meshlab.model.spec.logins import LOGINS_SECRET, list_logins
from meshlab.provision.manifests.logins import list_keys
from meshlab.provision.manifests.vault import Manifest
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.outcome import Absent, Found, Probe
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.exported import Export
from meshlab.provision.systems.interface import WaitOperation
from meshlab.provision.systems.kubernetes.calls import translate_kubernetes_errors
from meshlab.provision.systems.kubernetes.steps import APPLY_DURATION
from meshlab.provision.systems.permissions import Permission, allow_kubernetes

_SECRET_PATH = f"{NAMESPACE}/{LOGINS_SECRET}"


def require_no_logins(topology: Topology) -> None:
    """Raise `CannotPlan` if the spec holds a login. The message names its place, and not its value."""
    if paths := list_logins(topology):
        raise CannotPlan(
            f"the spec seems to have a login, a key or a signed query in {join_names(paths)}, which plans and"
            " manifests would store. In a chain's arguments or `initial-data`, write ${secret:KEY} in its place, as in"
            " https://${secret:login}@host/path?${secret:query}, and put the text under that key of the Secret"
            f" {_SECRET_PATH}. Anywhere else, remove it"
        )


@dataclass(kw_only=True)
class LoginsPresent(WaitOperation):
    """Wait until the user's Secret has these keys."""

    name = "chains.logins"
    systems = ("kubernetes",)

    keys: list[str]

    @property
    def _command(self) -> str:
        files = " ".join(f"--from-file={key}=FILE" for key in self.keys)
        return f"kubectl --namespace {NAMESPACE} create secret generic {LOGINS_SECRET} {files}"

    def permissions(self) -> set[Permission]:
        return allow_kubernetes("get", "secrets", NAMESPACE, LOGINS_SECRET)

    def export(self, export: Export) -> None:
        export.differences.append(
            f"Nothing waits for the Secret {_SECRET_PATH}. Create it before a replica starts: `{self._command}`."
        )

    def check(self, context: OperationContext) -> Probe:
        with translate_kubernetes_errors(self.step.title):
            secret = context.connections.kubernetes.find("v1", "Secret", LOGINS_SECRET, NAMESPACE)
        present = (secret or {}).get("data") or {}
        if missing := [key for key in self.keys if not present.get(key)]:
            return Absent(
                f"the Secret {_SECRET_PATH} lacks {join_names(missing)}",
                f"Create it from files that end without a newline: `{self._command}`",
            )
        return Found()


def add_logins_wait(builder: PlanBuilder, name: str, stateful_set: Manifest, *needs: str) -> list[str]:
    """Add the wait for the keys that a replica refers to, if there are any."""
    keys = list_keys(stateful_set)
    if not keys:
        return []
    step = builder.add(
        f"chains/{name}-logins",
        LoginsPresent(keys=keys),
        title=f"Wait for the logins of {name} in the Secret {_SECRET_PATH}",
        why="A replica that restarted without them would stay down.",
        duration=APPLY_DURATION,
        needs=needs,
    )
    return [step]
