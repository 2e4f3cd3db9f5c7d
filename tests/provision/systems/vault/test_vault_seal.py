"""Migrate the seal of three real servers and back again, killing the runner along the way.

Instead of AWS KMS, OpenBao uses its static seal, and HashiCorp Vault the transit seal of another Vault.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from fakes.fake_operations import make_fast_target
from meshlab.live.target import TargetTimeouts
from meshlab.live.vault import VaultClient
from meshlab.provision.manifests.vault import MIGRATION_ANNOTATION
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.operations import connect_to_active
from meshlab.provision.systems.vault.seal_migration import fetch_seal
from support.provision.operation_context import make_context
from support.vault_servers import (
    SERVERS,
    VaultSite,
    provide_auto_seal,
    start_vault_site,
)

PODS = ["vault-0", "vault-1", "vault-2"]


class Killed(BaseException):
    """A simulated SIGKILL, which the runner does not catch."""


@dataclass
class FakeKubelet:
    """Restarts a server when its pod is deleted, with the current seal stanza and migration annotation."""

    site: VaultSite
    base_configs: list[str]
    stanza: str = ""
    migrates: str = ""
    running: dict[str, str] = field(default_factory=dict)
    deleted: list[str] = field(default_factory=list)

    def find(self, version: str, kind: str, pod: str, namespace: str) -> dict[str, Any]:
        return {"metadata": {"annotations": {MIGRATION_ANNOTATION: self.running.get(pod, "")}}}

    def list(self, *_: str) -> tuple[()]:
        """No pod is failing."""
        return ()

    def delete(self, version: str, kind: str, pod: str, namespace: str) -> None:
        number = PODS.index(pod)
        (self.site.folder / f"{number}.hcl").write_text(self.base_configs[number] + self.stanza)
        self.site.restart(number)
        self.running[pod] = self.migrates
        self.deleted.append(pod)


def perform(ctx: OperationContext, operation: str, **settings: Any) -> None:
    step = Step(id="a", system="vault", title="This", why="", operation=operation, settings=settings)
    create_operation(step).perform(ctx)


def crash_and_retry(owner: Any, name: str, action: Callable[[], None]) -> None:
    """Run `action`, kill it after its first call to `owner.name`, and run it again."""
    original = getattr(owner, name)

    def call_then_crash(*args: Any, **kwargs: Any) -> None:
        original(*args, **kwargs)
        raise Killed

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(owner, name, call_then_crash)
        with pytest.raises(Killed):
            action()
    action()


@pytest.mark.nightly
@pytest.mark.long
@pytest.mark.parametrize("server", SERVERS)
def test_seal_round_trip_survives_crashes(tmp_path: Path, server: str) -> None:
    with start_vault_site(tmp_path, server) as site, provide_auto_seal(server, tmp_path) as (kind, settings):
        ctx = make_context(replace(make_fast_target(tmp_path / "state"), timeouts=TargetTimeouts.short()))
        first = site.initialize(lambda reply: ctx.secret_store.put(keys.INIT_REPLY, reply))
        kubelet = FakeKubelet(site, [(tmp_path / f"{number}.hcl").read_text() for number in range(3)])
        ctx = ctx.with_changes(connections=SimpleNamespace(vault=site.connections.vault, kubernetes=kubelet))
        with connect_to_active(ctx, PODS) as client:
            client.write("cubbyhole/kept", {"since": "before"})

        def make_restart(pod: str) -> Callable[[], None]:
            return lambda: perform(ctx, "vault.start-anew", pods=PODS, pod=pod, migrates=kubelet.migrates)

        def list_standbys_first() -> list[str]:
            with connect_to_active(ctx, PODS) as client:
                return sorted(PODS, key=lambda pod: pod == client.name)

        stanza = f'\nseal "{kind}" {{\n{settings}\n%s\n}}\n'
        for seal, migration_stanza, final_stanza in (
            ("awskms" if kind == "static" else kind, stanza % "", stanza % ""),
            ("shamir", stanza % 'disabled = "true"', ""),
        ):
            kubelet.stanza = migration_stanza
            kubelet.migrates = seal
            kubelet.deleted = []
            standby, other, leader = list_standbys_first()
            crash_and_retry(kubelet, "delete", make_restart(standby))
            site.restart(PODS.index(standby))  # an unplanned restart between runs
            if seal == "shamir":  # the leader differs from the planned one
                other, leader = leader, other
                crash_and_retry(VaultClient, "step_down", make_restart(other))
                make_restart(leader)()
            else:
                crash_and_retry(VaultClient, "reset_unseal", make_restart(other))
                crash_and_retry(VaultClient, "step_down", make_restart(leader))
            assert kubelet.deleted == [standby, other, leader]
            perform(ctx, "vault.migrated", pods=PODS, seal=seal)

            kubelet.stanza = final_stanza
            kubelet.migrates = ""
            for pod in list_standbys_first():
                make_restart(pod)()
            crash_and_retry(
                keys, "record_seal_migration", lambda seal=seal: perform(ctx, "vault.shares", seal=seal)
            )

            assert {fetch_seal(ctx, pod).kind for pod in PODS} == {seal}
            assert bool(keys.get_current_keys(ctx.secret_store).unseal_keys) == (seal == "shamir")
            assert keys.get_current_keys(ctx.secret_store).shares == first.shares
            with connect_to_active(ctx, PODS) as client:
                assert client.read("cubbyhole/kept") == {"since": "before"}
            perform(ctx.with_changes(token=seal), "vault.rekey", pods=PODS, shares=3, threshold=2)
            first = keys.get_current_keys(ctx.secret_store)
