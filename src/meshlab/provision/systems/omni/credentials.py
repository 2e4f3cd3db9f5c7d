"""Fetch the talosconfig and the kubeconfig with which meshlab reaches a cluster through Omni."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

from meshlab.live.kubeconfig import Kubeconfig as Credentials
from meshlab.live.kubernetes import KubernetesError
from meshlab.live.secret import Secret
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result
from meshlab.provision.plan.traits import Trait
from meshlab.provision.state.connections import KUBECONFIG, TALOSCONFIG
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.exported import Export
from meshlab.provision.systems.interface import Operation
from meshlab.provision.systems.omni.calls import (
    connect_to_omni,
)

TOKEN_LIFETIME = timedelta(days=365)
RENEWAL_WINDOW = timedelta(days=30)
ADMIN_GROUP = "system:masters"


@dataclass(kw_only=True)
class FetchOmniTalosconfig(Operation):
    """Store a talosconfig for Omni's proxy. It contains no key, because the service account signs each request."""

    name = "omni.talosconfig"
    traits = Trait.RUNS_WHILE_LOCKED
    issues_credentials = "talos"
    repeatable = True
    systems = ("omni",)
    destroys = Destroys.NOTHING

    def name_resource(self) -> str:
        return "talosconfig"

    def export(self, export: Export) -> None:
        export.commands.append(f"omnictl talosconfig --cluster {export.plan.cluster}")

    def probe(self, context: OperationContext) -> Probe:
        stored = context.connections.talosconfig
        matches_cluster = stored is not None and stored.through_omni and stored.cluster == context.cluster
        return Found(Result(stored_secret=TALOSCONFIG)) if matches_cluster else Absent()

    def perform(self, context: OperationContext) -> Result:
        with connect_to_omni(context, self.step.title) as omni:
            text = omni.talosconfig(context.cluster)
        context.secret_store.put(TALOSCONFIG, Secret(text, name="talosconfig"), replace=True)
        return Result(stored_secret=TALOSCONFIG)


@dataclass(kw_only=True)
class IssueOmniKubeconfig(Operation):
    """A one-year admin token for Omni's Kubernetes API proxy, reissued if it expires or is revoked."""

    name = "omni.kubeconfig"
    traits = Trait.RUNS_WHILE_LOCKED
    issues_credentials = "kubernetes"
    repeatable = True
    systems = ("omni",)
    destroys = Destroys.NOTHING

    def name_resource(self) -> str:
        return "kubeconfig"

    def export(self, export: Export) -> None:
        export.commands.append(f"omnictl kubeconfig --cluster {export.plan.cluster}")

    def probe(self, context: OperationContext) -> Probe:
        stored = context.secret_store.get(KUBECONFIG)
        if stored is None:
            return Absent()
        expires_at = Credentials.read(stored).token_expires_at
        expires_soon = expires_at is not None and expires_at - datetime.now(UTC) < RENEWAL_WINDOW
        expiry_text = f"expires on {expires_at:%Y-%m-%d}" if expires_at else ""
        if expires_soon:
            return Found(
                Result(stored_secret=KUBECONFIG),
                (FieldDiff("token", expiry_text, "renewed", f"the token {expiry_text}"),),
            )
        if self._is_token_rejected(context):
            edit = FieldDiff("token", "revoked", "reissued", "Omni rejects the stored token (HTTP 401)")
            return Found(Result(stored_secret=KUBECONFIG), (edit,))
        return Found(Result(stored_secret=KUBECONFIG))

    @staticmethod
    def _is_token_rejected(context: OperationContext) -> bool:
        """Deleting a signing key in Omni revokes every token that it signed, whatever its expiry date."""
        try:
            with context.connections.connect_with_stored_kubeconfig() as api:
                api.text("GET", "/version")
        except KubernetesError as error:  # the Kubernetes steps report any other failure
            return error.status == 401
        return False

    def perform(self, context: OperationContext) -> Result:
        with connect_to_omni(context, self.step.title) as omni:
            kubeconfig = omni.kubeconfig(context.cluster, "meshlab", [ADMIN_GROUP], TOKEN_LIFETIME)
        context.secret_store.put(KUBECONFIG, kubeconfig, replace=True)
        return Result(stored_secret=KUBECONFIG)
