"""A copy of the state replaces no live secret, even if no revision shows that it is behind."""

from __future__ import annotations

import json
from contextlib import closing
from dataclasses import replace
from datetime import timedelta
from types import SimpleNamespace

import pytest

from meshlab.live.secret import Secret
from meshlab.live.talos import pki
from meshlab.live.talos.secrets_bundle import SecretsBundle, advance_rotation
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.plan.outcome import Absent, Result, StepFailed, Unclear
from meshlab.provision.state.connections import KUBECONFIG, TALOS_SECRETS, VAULT_AUTHORITY
from meshlab.provision.state.records import RecordKind
from meshlab.provision.systems.chains.jwt_rotation import RotateJwt
from meshlab.provision.systems.kubernetes.secrets import (
    JWT,
    JWT_ROTATION_STEP,
    VAULT_CERTIFICATE,
    decode_key_pair,
)
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.talos.configuration import require_known_cas
from meshlab.provision.systems.vault import initialization
from support.api_servers import ApiServerGroup


@pytest.fixture
def operations(cluster, target):
    return {
        step.operation: create_operation(step) for step in plan_bringup(cluster, target, compare_live=False)
    }


@pytest.fixture
def copies(target, tmp_path):
    """The contexts of a current and a stale copy."""
    with (
        closing(ApiServerGroup()) as servers,
        open_context(target, "hybrid") as current,
        open_context(replace(target, directory=tmp_path / "stale"), "hybrid") as stale,
    ):
        current.secret_store.put(KUBECONFIG, Secret(json.dumps(servers.kubeconfig())))
        current.ownership.owner_id()
        current.secret_store.copy_to(stale.secret_store)
        for name in ("vault", "chains"):
            current.connections.kubernetes.apply(
                {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}
            )
        yield current, stale


def read_data(operation, context):
    return context.connections.kubernetes.read(operation.build_manifest())["data"]


@pytest.mark.parametrize("has_older_value", [False, True])
@pytest.mark.parametrize("name", ["kubernetes.jwt", "kubernetes.solana-identity"])
def test_live_value_is_saved_instead_of_replaced(operations, copies, name, has_older_value):
    operation = operations[name]
    current, stale = copies
    old_values = set(operation.ensure_content(stale).values() if has_older_value else ())
    operation.perform(current)
    before = read_data(operation, current)
    operation.perform(stale)
    assert read_data(operation, current) == before
    assert not operation.probe(stale).differs
    assert old_values <= set(stale.secret_store.read_all().values())


def test_rotation_replaces_only_the_value_that_it_started_from(operations, copies):
    operation = operations["kubernetes.jwt"]
    current, stale = copies
    operation.perform(current)
    current.secret_store.copy_to(stale.secret_store)
    first = read_data(operation, current)
    for context in copies:
        RotateJwt.from_step(operation.step).perform(context)
    operation.perform(current)
    second = read_data(operation, current)
    with pytest.raises(StepFailed):
        operation.perform(stale.with_changes(results={JWT_ROTATION_STEP: Result()}))
    operation.perform(stale)
    assert read_data(operation, current) == second != first
    assert stale.secret_store.get(JWT) == current.secret_store.get(JWT)


@pytest.mark.parametrize("has_own_ca", [False, True])
def test_vault_ca_is_never_replaced(operations, copies, has_own_ca):
    operation = operations["kubernetes.vault-tls"]
    current, stale = copies
    if has_own_ca:
        operation.ensure_content(stale)
    operation.perform(current)
    before = read_data(operation, current), stale.secret_store.read_all()
    for call in (operation.probe, operation.perform):
        with pytest.raises(StepFailed):
            call(stale)
    assert (read_data(operation, current), stale.secret_store.read_all()) == before


def test_renewed_vault_certificate_is_kept(operations, copies):
    operation = operations["kubernetes.vault-tls"]
    current, stale = copies
    operation.perform(current)
    before = read_data(operation, current)
    ca = current.secret_store.require(VAULT_AUTHORITY)
    older = pki.issue(decode_key_pair(ca), usage="both", common_name="vault", lifetime=timedelta(days=200))
    pair = Secret(f"{older.certificate}\0{older.key.reveal()}")
    stale.secret_store.update({VAULT_AUTHORITY: ca, VAULT_CERTIFICATE: pair})
    operation.perform(stale)
    assert read_data(operation, current) == before


@pytest.mark.parametrize(("sealed", "outcome"), [(True, Absent), (False, Unclear)])
def test_vault_that_someone_unsealed_is_not_initialized_again(
    operations, target, monkeypatch, sealed, outcome
):
    health = SimpleNamespace(initialized=True, sealed=sealed)
    monkeypatch.setattr(initialization, "fetch_health", lambda *_: health)
    with open_context(target, "hybrid") as context:
        context.journal.add("run", "vault/init", RecordKind.INTENT)
        assert isinstance(operations["vault.init"].probe(context), outcome)


@pytest.mark.long
def test_machine_with_a_rotated_ca_is_not_reconfigured(operations, copies):
    current, stale = copies
    bundle = SecretsBundle.generate()
    stale.secret_store.put(TALOS_SECRETS, bundle.to_yaml())
    for stage in ("accepted", "issuing"):
        bundle = advance_rotation(bundle, "kubernetes", stage)
    current.secret_store.put(TALOS_SECRETS, bundle.to_yaml())
    new, old = (operations["talos.config"].generate_config(context) for context in copies)
    require_known_cas(current, "10.0.0.1", old)
    with pytest.raises(StepFailed, match=r"cluster\.ca"):
        require_known_cas(stale, "10.0.0.1", new)
