"""Policies, auth methods and secrets engines that someone else created in a real Vault."""

from __future__ import annotations

from contextlib import nullcontext
from dataclasses import replace
from types import SimpleNamespace

import pytest

from fakes.ownership_checks import assert_refused, find_name_based_operations, make_single_step_plan
from meshlab.live.secret import Secret
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.ownership import check_plan
from meshlab.provision.state.connections import VAULT_AUTHORITY
from meshlab.provision.state.records import RecordKind
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.vault.keys import INIT_REPLY
from meshlab.provision.systems.vault.operations import connect_to_active
from support.vault_servers import VaultSite

pytestmark = pytest.mark.long
POLICY = {"policy": 'path "theirs/*" { capabilities = ["read"] }'}
PLANTED = [
    ("vault.policy", "sys/policy/chains", POLICY),
    ("vault.kv", "sys/mounts/kv", {"type": "kv"}),
    ("vault.kubernetes-auth", "sys/auth/kubernetes", {"type": "kubernetes"}),
    ("vault.may-save", "sys/policy/snapshots", POLICY),
    ("vault.may-save", "sys/auth/keeper", {"type": "cert"}),
]


def test_foreign_settings_are_refused(
    on_vault: OperationContext, vault_servers: VaultSite, cluster: Topology, target: Target
) -> None:
    # Audit devices are only ever added, and autopilot is a setting of the server.
    assert {planted[0] for planted in PLANTED} == find_name_based_operations("vault") - {
        "vault.audit",
        "vault.autopilot",
    }
    steps = {step.operation: step for step in plan_bringup(cluster, target, compare_live=False)}
    connections = SimpleNamespace(vault=vault_servers.connections.vault, probe_session=nullcontext)
    with (
        open_context(target, "hybrid") as state,
        connect_to_active(on_vault, steps["vault.kv"].settings["pods"]) as root,
    ):
        context = state.with_changes(connections=connections)
        context.secret_store.put(INIT_REPLY, on_vault.secret_store.require(INIT_REPLY))
        context.secret_store.put(VAULT_AUTHORITY, Secret(f"{vault_servers.authority.certificate}\0"))
        for _, path, _ in PLANTED:
            root.request_secret("DELETE", path, {})
        for operation, path, body in PLANTED:
            step = steps[operation]
            root.write(path, body)
            try:
                assert len(assert_refused(step, context)) == 1
                context.journal.add("released", step.id, RecordKind.RESULT)
                check_plan(make_single_step_plan(replace(step, id="vault/repeated")), context)
                context.journal.end_generation()
            finally:
                root.request_secret("DELETE", path, {})
