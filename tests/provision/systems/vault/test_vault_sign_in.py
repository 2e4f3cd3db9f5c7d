"""Vault's Kubernetes auth method follows a rotation of the Kubernetes CA."""

from __future__ import annotations

from types import SimpleNamespace

from fakes.talos_site import shared_bundle
from meshlab.live.talos.secrets_bundle import turned
from meshlab.provision.plan.step import Step
from meshlab.provision.state.connections import TALOS_SECRETS
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.operations import operation_for
from meshlab.provision.systems.outcome import Absent, Found
from meshlab.provision.systems.vault.steps import sign_in


def test_vault_is_told_of_another_authority_of_kubernetes(on_vault: Context) -> None:
    settings = sign_in(["vault-0", "vault-1", "vault-2"])
    step = Step(
        id="a", system="vault", title="This", why="", operation="vault.kubernetes-auth", settings=settings
    )
    bundle = shared_bundle()
    on_vault.strongbox.put(TALOS_SECRETS, bundle.to_yaml(), replace=True)
    live = SimpleNamespace(vault=on_vault.connections.vault, talos_secrets=bundle)
    context = on_vault.within(connections=live)
    assert isinstance(operation_for(step).probe(context), Absent)
    operation_for(step).perform(context)
    assert operation_for(step).probe(context) == Found()

    live.talos_secrets = turned(bundle, "kubernetes", "accepted")
    (edit,) = operation_for(step).probe(context).differs
    assert str(edit).endswith("cannot log in")
    operation_for(step).perform(context)
    assert operation_for(step).probe(context) == Found()
