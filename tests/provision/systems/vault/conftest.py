"""A shared cluster of three real Vault servers for the operation tests."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from fakes.fake_operations import make_fast_target
from meshlab.emulate.pods import commands
from meshlab.live import kubernetes_streams
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.vault import keys
from support.provision.operation_context import make_context
from support.vault_servers import SERVERS, VaultSite, start_vault_site


@pytest.fixture(scope="session", params=SERVERS)
def vault_servers(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[VaultSite]:
    with start_vault_site(tmp_path_factory.mktemp("vault"), request.param) as servers:
        yield servers


@pytest.fixture(scope="session")
def on_vault(vault_servers: VaultSite, tmp_path_factory: pytest.TempPathFactory) -> OperationContext:
    """An operation context whose secret store has the servers' keys."""
    ctx = make_context(make_fast_target(tmp_path_factory.mktemp("state")))
    vault_servers.initialize(lambda reply: ctx.secret_store.put(keys.INIT_REPLY, reply))
    return ctx.with_changes(connections=vault_servers.connections)


@pytest.fixture
def pod_exec(vault_servers: VaultSite, monkeypatch: pytest.MonkeyPatch) -> None:
    """Run the commands that a step sends to a pod in that server's folder."""

    def run(api: object, namespace: str, pod: str, container: str, command: list[str]) -> bytes:
        return commands.run(command, [("/vault", vault_servers.pod(int(pod[-1])))], lambda _: None).output

    monkeypatch.setattr(kubernetes_streams, "run", run)
