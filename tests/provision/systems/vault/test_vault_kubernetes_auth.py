"""Vault's Kubernetes auth method follows a rotation of the Kubernetes CA."""

from __future__ import annotations

from types import SimpleNamespace

from fakes.talos_site import shared_bundle
from meshlab.live.talos.secrets_bundle import advance_rotation
from meshlab.provision.plan.outcome import Absent, Found
from meshlab.provision.plan.step import Step
from meshlab.provision.state.connections import TALOS_SECRETS
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.vault.steps import build_kubernetes_auth


def test_kubernetes_ca_change_is_applied(on_vault: OperationContext) -> None:
    settings = build_kubernetes_auth(["vault-0", "vault-1", "vault-2"]).to_settings()
    step = Step(
        id="a", system="vault", title="This", why="", operation="vault.kubernetes-auth", settings=settings
    )
    bundle = shared_bundle()
    on_vault.secret_store.put(TALOS_SECRETS, bundle.to_yaml(), replace=True)
    live = SimpleNamespace(vault=on_vault.connections.vault, talos_secrets=bundle)
    context = on_vault.with_changes(connections=live)
    assert isinstance(create_operation(step).probe(context), Absent)
    create_operation(step).perform(context)
    assert create_operation(step).probe(context) == Found()

    live.talos_secrets = advance_rotation(bundle, "kubernetes", "accepted")
    (edit,) = create_operation(step).probe(context).differs
    assert str(edit).endswith("cannot log in")
    create_operation(step).perform(context)
    assert create_operation(step).probe(context) == Found()
