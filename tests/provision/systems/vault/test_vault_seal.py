"""Migrate the seal of three real servers and back again, killing the runner along the way.

Instead of AWS KMS, OpenBao uses its static seal, and HashiCorp Vault the transit seal of another Vault.
"""

from __future__ import annotations

import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from fakes.fake_world import quick_target
from meshlab.emulate.network.ports import free_port
from meshlab.live.secret import Secret
from meshlab.live.target import Patience
from meshlab.live.vault import VaultClient, VaultError
from meshlab.provision.manifests.vault import MIGRATES
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.operations import operation_for
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.operations import active
from support.provision.operation_context import context
from support.vault_servers import SERVERS, VaultSite, program, until, vault_site

PODS = ["vault-0", "vault-1", "vault-2"]


class Killed(BaseException):
    """A simulated SIGKILL, which the runner does not catch."""


@dataclass
class Kubelet:
    """Restarts a server when its pod is deleted, with the current seal stanza and migration annotation."""

    site: VaultSite
    plain: list[str]
    stanza: str = ""
    migrates: str = ""
    running: dict[str, str] = field(default_factory=dict)
    deleted: list[str] = field(default_factory=list)

    def find(self, version: str, kind: str, pod: str, namespace: str) -> dict[str, Any]:
        return {"metadata": {"annotations": {MIGRATES: self.running.get(pod, "")}}}

    def list(self, *_: str) -> tuple[()]:
        """No pod is failing."""
        return ()

    def delete(self, version: str, kind: str, pod: str, namespace: str) -> None:
        number = PODS.index(pod)
        (self.site.folder / f"{number}.hcl").write_text(self.plain[number] + self.stanza)
        self.site.restart(number)
        self.running[pod] = self.migrates
        self.deleted.append(pod)


@contextmanager
def keeper(server: str, folder: Path) -> Iterator[tuple[str, str]]:
    """Yield the type and the HCL settings of an auto-unseal mechanism."""
    if server == "bao":
        (folder / "seal.key").write_bytes(b"k" * 32)
        yield "static", f'current_key_id = "one"\ncurrent_key = "file://{folder}/seal.key"'
        return
    address = f"127.0.0.1:{free_port()}"
    argv = [str(program(server)), "server", "-dev", "-dev-no-store-token", "-dev-root-token-id=keeper"]
    (folder / "keeper.hcl").write_text("disable_clustering = true")  # or it also binds the next port
    argv += [f"-dev-listen-address={address}", f"-config={folder}/keeper.hcl"]
    with (folder / "keeper.log").open("wb") as log, subprocess.Popen(argv, stdout=log, stderr=log) as process:
        try:
            with VaultClient(f"http://{address}", token=Secret("keeper")) as client:
                until(lambda: b"secret/" in _mounts(client))
                client.enable_engine("transit", "transit")
            connection = f'address = "http://{address}"\ntoken = "keeper"\ndisable_renewal = "true"'
            yield "transit", f'{connection}\nmount_path = "transit/"\nkey_name = "pods"'
        finally:
            process.kill()


def _mounts(client: VaultClient) -> bytes:
    """Return the mounts, or nothing yet: a dev server responds before its token is valid."""
    try:
        return client.answer("GET", "sys/mounts").reveal()
    except VaultError:
        return b""


def do(here: Context, operation: str, **settings: Any) -> None:
    step = Step(id="a", system="vault", title="This", why="", operation=operation, settings=settings)
    operation_for(step).perform(here)


def killed_after(owner: Any, name: str, act: Callable[[], None]) -> None:
    """Run `action`, kill it after its first call to `owner.name`, and run it again."""
    original = getattr(owner, name)

    def call_then_crash(*given: Any, **more: Any) -> None:
        original(*given, **more)
        raise Killed

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(owner, name, call_then_crash)
        with pytest.raises(Killed):
            act()
    act()


@pytest.mark.nightly
@pytest.mark.long
@pytest.mark.parametrize("server", SERVERS)
def test_vault_gets_another_seal_and_its_first_one_back_although_the_runner_is_killed(
    tmp_path: Path, server: str
) -> None:
    with vault_site(tmp_path, server) as site, keeper(server, tmp_path) as (kind, settings):
        ctx = context(replace(quick_target(tmp_path / "state"), patience=Patience.short()))
        first = site.found(lambda reply: ctx.strongbox.put(keys.INIT_REPLY, reply))
        kubelet = Kubelet(site, [(tmp_path / f"{number}.hcl").read_text() for number in range(3)])
        ctx = ctx.within(connections=SimpleNamespace(vault=site.connections.vault, kubernetes=kubelet))
        with active(ctx, PODS) as client:
            client.write("cubbyhole/kept", {"since": "before"})

        def make_restart(pod: str) -> Callable[[], None]:
            return lambda: do(ctx, "vault.start-anew", pods=PODS, pod=pod, migrates=kubelet.migrates)

        def list_standbys_first() -> list[str]:
            with active(ctx, PODS) as client:
                return sorted(PODS, key=lambda pod: pod == client.name)

        stanza = f'\nseal "{kind}" {{\n{settings}\n%s\n}}\n'
        for seal, migration_stanza, final_stanza in (
            (kind, stanza % "", stanza % ""),
            ("shamir", stanza % 'disabled = "true"', ""),
        ):
            kubelet.stanza = migration_stanza
            kubelet.migrates = seal
            kubelet.deleted = []
            standby, other, leader = list_standbys_first()
            killed_after(kubelet, "delete", make_restart(standby))
            site.restart(PODS.index(standby))  # an unplanned restart between runs
            if seal == "shamir":  # the leader differs from the planned one
                other, leader = leader, other
                killed_after(VaultClient, "step_down", make_restart(other))
                make_restart(leader)()
            else:
                killed_after(VaultClient, "forget_keys", make_restart(other))
                killed_after(VaultClient, "step_down", make_restart(leader))
            assert kubelet.deleted == [standby, other, leader]
            do(ctx, "vault.migrated", pods=PODS, seal=seal)

            kubelet.stanza = final_stanza
            kubelet.migrates = ""
            for pod in list_standbys_first():
                make_restart(pod)()
            killed_after(keys, "migrated", lambda seal=seal: do(ctx, "vault.shares", seal=seal))

            assert {site.client(number).seal().kind for number in range(3)} == {seal}
            assert bool(keys.good(ctx.strongbox).unseal_keys) == (seal == "shamir")
            assert keys.good(ctx.strongbox).shares == first.shares
            with active(ctx, PODS) as client:
                assert client.read("cubbyhole/kept") == {"since": "before"}
            do(ctx.within(token=seal), "vault.rekey", pods=PODS, shares=3, threshold=2)
            first = keys.good(ctx.strongbox)
