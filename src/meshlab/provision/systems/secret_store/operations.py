"""The cluster's authorities and tokens in the strongbox: made, issued, put aside."""

from __future__ import annotations

from meshlab.provision.plan.field_diff import Edit
from meshlab.provision.state.connections import TALOS_SECRETS, TALOSCONFIG
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Operation
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result
from meshlab.provision.systems.talos.cluster_operations import renewal


class TalosSecrets(Operation):
    """The cluster's certificate authorities and tokens, made once and kept in the strongbox only."""

    name = "strongbox.talos-secrets"

    def probe(self, context: Context) -> Probe:
        kept = context.strongbox.get(TALOS_SECRETS)
        return Absent() if kept is None else Found({"kept": TALOS_SECRETS})

    def perform(self, context: Context) -> Result:
        from meshlab.live.talos.secrets_bundle import SecretsBundle

        context.strongbox.put(TALOS_SECRETS, SecretsBundle.generate().to_yaml())
        return {"kept": TALOS_SECRETS}


class AdminTalosconfig(Operation):
    """An os:admin client certificate of a year, issued by the Talos API's authority; a new one before it ends."""

    name = "strongbox.talosconfig"

    def probe(self, context: Context) -> Probe:
        kept = context.connections.talosconfig
        if kept is None:
            return Absent()
        there = sorted(kept.endpoints)
        wanted = sorted(self.settings["endpoints"])
        moved = (Edit("talosconfig endpoint list", there, wanted),) if there != wanted else ()
        return Found({"kept": TALOSCONFIG}, (*renewal(kept.certificate), *moved))

    def perform(self, context: Context) -> Result:
        from meshlab.live.talos.talosconfig import Talosconfig

        endpoints = list(self.settings["endpoints"])
        config = Talosconfig.issue(
            context.connections.talos_secrets, context.cluster, endpoints=endpoints, nodes=endpoints
        )
        context.strongbox.put(TALOSCONFIG, config.to_yaml(), replace=True)
        return {"kept": TALOSCONFIG}


class RetireSecrets(Operation):
    """Moves the secrets of a destroyed cluster out of the way; they are kept, under its number."""

    name = "strongbox.retire"

    def probe(self, context: Context) -> Probe:
        names = self._names(context)
        return Found({"names": list(names)}) if names else Absent("no secrets left to archive")

    def perform(self, context: Context) -> Result:
        return {}

    def undo(self, context: Context) -> Result:
        assert context.journal is not None
        context.strongbox.retire(self._names(context), context.journal.life())
        return {}

    @staticmethod
    def _names(context: Context) -> tuple[str, ...]:
        return tuple(n for n in context.strongbox.names() if not n.startswith("retired/"))


class Adopt(Operation):
    """Record the resources in the setting `uids` as owned. No live system is changed."""

    name = "strongbox.adopt"
    repeatable = True

    def probe(self, context: Context) -> Probe:
        return Absent()

    def perform(self, context: Context) -> Result:
        context.ownership.record(self.settings["uids"])
        return {"adopted_uids": list(self.settings["uids"])}


OPERATIONS = (
    Adopt,
    TalosSecrets,
    AdminTalosconfig,
    RetireSecrets,
)
