"""The Vault client against three real servers of either kind: init once, unseal, three voters, a new leader."""

from __future__ import annotations

import json
import ssl
from collections.abc import Iterator

import pytest

from meshlab.emulate.network.ports import free_port
from meshlab.live.secret import Secret
from meshlab.live.vault import InitKeys, VaultClient, VaultError
from meshlab.live.vault.client import unwrap_data
from support.vault_servers import SERVERS, VaultSite, start_vault_site, until


@pytest.fixture(scope="module", params=SERVERS)
def servers(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[VaultSite]:
    with start_vault_site(tmp_path_factory.mktemp("vault"), request.param) as site:
        yield site


@pytest.fixture(scope="module")
def keys(servers: VaultSite, tmp_path_factory: pytest.TempPathFactory) -> InitKeys:
    reply_file = tmp_path_factory.mktemp("kept") / "reply"
    init_keys = servers.initialize(lambda reply: reply_file.write_bytes(reply.reveal()) and None)
    # The stored raw response must be enough to recover the keys.
    assert InitKeys.parse(Secret(reply_file.read_bytes())).root_token == init_keys.root_token
    return init_keys


def test_three_servers_become_three_voters(servers: VaultSite, keys: InitKeys) -> None:
    with servers.client(0, keys.root_token) as client:
        until(lambda: (state := client.autopilot()).healthy and state.failure_tolerance == 1)
        assert client.autopilot().voters == ("vault-0", "vault-1", "vault-2")


def test_one_active_and_two_standbys(servers: VaultSite, keys: InitKeys) -> None:
    until(lambda: sorted(servers.client(n).health().code for n in range(3)) == [200, 429, 429])


def test_second_init_fails_and_stores_nothing(servers: VaultSite, keys: InitKeys) -> None:
    stored: list[object] = []
    with servers.client(0) as client, pytest.raises(VaultError, match="already initialized"):
        client.initialize(stored.append)
    assert stored == []


def test_configuration_persists(servers: VaultSite, keys: InitKeys) -> None:
    def configure(client: VaultClient) -> VaultError:
        """This starts again if the leader changes."""
        client.write_policy("chains", 'path "kv/data/chains/*" { capabilities = ["read"] }')
        if "kv/" not in client.engines():
            client.enable_engine("kv", "kv", version="2")
        if "kubernetes/" not in client.auth_methods():
            client.enable_auth("kubernetes")
        client.configure_kubernetes_auth("https://kubernetes.default.svc", servers.authority.certificate)
        client.write_kubernetes_role(
            "chains", accounts=["chains"], namespaces=["chains"], policies=["chains"]
        )
        assert "chains" in client.policies()
        assert "kv/" in client.engines()
        assert "kubernetes/" in client.auth_methods()
        assert client.audit_devices() == (("file/", "stdout/") if servers.server == "bao" else ())
        with pytest.raises(VaultError) as again:
            client.enable_engine("kv", "kv", version="2")
        return again.value

    with servers.client(0, keys.root_token) as client:
        until(lambda: configure(client).kind == "invalid")


def test_empty_data_is_not_replaced_by_envelope() -> None:
    """Otherwise envelope keys such as `lease_id` would be listed as audit devices."""
    assert unwrap_data({"request_id": "1", "lease_id": "", "data": {}, "auth": None}) == {}
    assert unwrap_data({"type": "shamir"}) == {"type": "shamir"}


def test_invalid_token_is_denied_and_not_quoted(servers: VaultSite, keys: InitKeys) -> None:
    def is_denied() -> bool:
        """During an election, the error is of another kind."""
        with servers.client(0, Secret("s.canary")) as client, pytest.raises(VaultError) as raised:
            client.policies()
        error = raised.value
        assert "canary" not in str(error) + repr(error) + repr(client) + json.dumps(str(vars(error)))
        return error.kind == "denied"

    until(is_denied)


def test_refused_connection_is_unreachable(servers: VaultSite) -> None:
    port = free_port()
    with VaultClient(f"http://127.0.0.1:{port}", name="vault-9", timeout_s=1.0) as client:
        with pytest.raises(VaultError) as silent:
            client.unseal([Secret("a")])
        assert silent.value.kind == "unreachable"


def test_untrusted_ca_is_rejected(servers: VaultSite, keys: InitKeys) -> None:
    url = f"https://127.0.0.1:{servers.ports[0]}"
    with VaultClient(url, tls=ssl.create_default_context()) as client, pytest.raises(VaultError, match="TLS"):
        client.health()


def test_standby_takes_over_from_killed_leader(servers: VaultSite, keys: InitKeys) -> None:
    """This test must run last, because it kills a shared server."""
    active = servers.find_active()
    servers.processes[active].kill()
    others = [n for n in range(3) if n != active]
    until(lambda: any(servers.client(n).health().active for n in others))
