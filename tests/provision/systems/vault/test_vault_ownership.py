"""Policies, auth methods and secrets engines that someone else created in a real Vault."""

from __future__ import annotations

from contextlib import nullcontext
from dataclasses import replace
from types import SimpleNamespace

import pytest

from fakes.ownership_checks import assert_refused, naming_operations, plan_of
from meshlab.live.secret import Secret
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.ownership import check_plan
from meshlab.provision.state.connections import VAULT_AUTHORITY
from meshlab.provision.state.records import Kind
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.session import opened
from meshlab.provision.systems.vault.keys import INIT_REPLY
from meshlab.provision.systems.vault.operations import active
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


def test_every_named_setting_is_refused_unless_this_state_wrote_it(
    on_vault: Context, vault_servers: VaultSite, cluster: Topology, target: Target
) -> None:
    # Audit devices are only ever added, and autopilot is a setting of the server.
    assert {planted[0] for planted in PLANTED} == naming_operations("vault") - {
        "vault.audit",
        "vault.autopilot",
    }
    steps = {step.operation: step for step in plan_bringup(cluster, target, looked=False)}
    connections = SimpleNamespace(vault=vault_servers.connections.vault, one_look=nullcontext)
    with opened(target, "hybrid") as state, active(on_vault, steps["vault.kv"].settings["pods"]) as root:
        context = state.within(connections=connections)
        context.strongbox.put(INIT_REPLY, on_vault.strongbox.need(INIT_REPLY))
        context.strongbox.put(VAULT_AUTHORITY, Secret(f"{vault_servers.authority.certificate}\0"))
        for _, path, _ in PLANTED:
            root.answer("DELETE", path, {})
        for operation, path, body in PLANTED:
            step = steps[operation]
            root.write(path, body)
            try:
                assert len(assert_refused(step, context)) == 1
                context.journal.add("released", step.id, Kind.RESULT)
                check_plan(plan_of(replace(step, id="vault/repeated")), context)
                context.journal.end_life()
            finally:
                root.answer("DELETE", path, {})
