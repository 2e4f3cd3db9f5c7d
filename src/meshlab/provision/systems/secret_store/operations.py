"""Operations that generate and archive the cluster's CAs and credentials, and record adopted resources.

Operation names call the secret store ``strongbox``.
"""

from dataclasses import dataclass

from meshlab.live.talos.secrets_bundle import SecretsBundle
from meshlab.live.talos.talosconfig import Talosconfig
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result
from meshlab.provision.plan.settings import setting
from meshlab.provision.state.connections import TALOS_SECRETS, TALOSCONFIG
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.exported import Export
from meshlab.provision.systems.interface import ActionOperation, Operation
from meshlab.provision.systems.talos.cluster_operations import diff_client_certificate_expiry


@dataclass(kw_only=True)
class TalosSecrets(Operation):
    """Generate the cluster's CAs and tokens once. They are kept only in the secret store."""

    name = "strongbox.talos-secrets"
    destroys = Destroys.NOTHING

    def name_resource(self) -> str:
        return "the cluster's CAs and tokens"

    def export(self, export: Export) -> None:
        export.commands.append("talosctl gen secrets")

    def probe(self, context: OperationContext) -> Probe:
        stored = context.secret_store.get(TALOS_SECRETS)
        return Absent() if stored is None else Found(Result(stored_secret=TALOS_SECRETS))

    def perform(self, context: OperationContext) -> Result:
        context.secret_store.put(TALOS_SECRETS, SecretsBundle.generate().to_yaml())
        return Result(stored_secret=TALOS_SECRETS)


@dataclass(kw_only=True)
class AdminTalosconfig(Operation):
    """Issue a one-year os:admin client certificate from the Talos CA, and renew it before it expires."""

    name = "strongbox.talosconfig"
    issues_credentials = "talos"
    destroys = Destroys.NOTHING

    endpoints: list[str]

    def name_resource(self) -> str:
        return "talosconfig"

    def export(self, export: Export) -> None:
        # Only the name and the CA reach a talosconfig, so the cluster's endpoint does not matter here.
        export.commands += [
            f"talosctl gen config {export.plan.cluster} https://localhost:6443 --with-secrets=secrets.yaml"
            " --output-types=talosconfig",
            f"talosctl --talosconfig=talosconfig config endpoint {' '.join(self.endpoints)}",
        ]

    def probe(self, context: OperationContext) -> Probe:
        stored = context.connections.talosconfig
        if stored is None:
            return Absent()
        current = sorted(stored.endpoints)
        desired = sorted(self.endpoints)
        endpoint_diff = (
            (FieldDiff("talosconfig endpoint list", current, desired),) if current != desired else ()
        )
        return Found(
            Result(stored_secret=TALOSCONFIG),
            (*diff_client_certificate_expiry(stored.certificate), *endpoint_diff),
        )

    def perform(self, context: OperationContext) -> Result:
        config = Talosconfig.issue(
            context.connections.talos_secrets, context.cluster, endpoints=self.endpoints, nodes=self.endpoints
        )
        context.secret_store.put(TALOSCONFIG, config.to_yaml(), replace=True)
        return Result(stored_secret=TALOSCONFIG)


@dataclass(kw_only=True)
class ArchiveSecrets(Operation):
    """Archive the secrets of a destroyed cluster under its generation number."""

    name = "strongbox.retire"
    destroys = Destroys.NOTHING
    destroys_when_undone = Destroys.NOTHING

    prefixes: list[str] | None = setting(default=None)
    """Limits the archive to the entries whose names start with one of these."""

    def probe(self, context: OperationContext) -> Probe:
        names = self._list_active_names(context)
        return Found.with_details(names=list(names)) if names else Absent("no secrets left to archive")

    def perform(self, context: OperationContext) -> Result:
        # This operation is used only for removal, which calls `undo`.
        return Result()

    def undo(self, context: OperationContext) -> Result:
        assert context.journal is not None
        context.secret_store.retire(self._list_active_names(context), context.journal.read_generation())
        return Result()

    def _list_active_names(self, context: OperationContext) -> tuple[str, ...]:
        prefixes = ("",) if self.prefixes is None else tuple(self.prefixes)
        names = context.secret_store.names()
        return tuple(name for name in names if name.startswith(prefixes) and not name.startswith("retired/"))


@dataclass(kw_only=True)
class AdoptResources(ActionOperation):
    """Record existing resources as owned. No live system is changed."""

    name = "strongbox.adopt"
    repeatable = True
    destroys = Destroys.NOTHING

    uids: list[str]

    def perform(self, context: OperationContext) -> Result:
        context.ownership.record(self.uids)
        return Result(details={"adopted_uids": list(self.uids)})
