"""The leader label of a Vault pod follows its server, also when an API server is slow or down."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Sequence
from types import SimpleNamespace

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from meshlab.emulate.kubernetes.client.client import KubeClient
from meshlab.emulate.kubernetes.node import in_cluster
from meshlab.emulate.network.ports import free_port
from support.clock import WAIT_TIMEOUT_S


@pytest.fixture(autouse=True)
def no_poll_interval(monkeypatch):
    monkeypatch.setattr(in_cluster, "POLL_INTERVAL_S", 0.0)


async def record_labels(
    health: Sequence[bool | None], *, timed_out_label: str = "", first_server_down: bool = False
) -> list[str]:
    """Return the labels that the API server stores while Vault's health checks give these results."""
    labels = []
    results = list(health)
    finished = asyncio.Event()

    async def patch_pod(request):
        labels.append((await request.json())["metadata"]["labels"]["vault-active"])
        return web.json_response({}, status=504 if labels[-1] == timed_out_label else 200)

    async def is_vault_active():
        return results.pop(0)

    def list_containers(machine):
        if not results:
            finished.set()
        return [("vault/vault-0", container)] if results else []

    container = SimpleNamespace(
        active_label="vault-active", started_at=1.0, account="vault:vault", is_vault_active=is_vault_active
    )
    pods = SimpleNamespace(proxies={}, containers=list_containers)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    async with RawTestServer(patch_pod) as server:
        ports = [free_port(), server.port] if first_server_down else [server.port]
        urls = [f"http://127.0.0.1:{port}" for port in ports]
        proxy = in_cluster.InClusterProxy("master-2", pods, lambda: KubeClient(urls, tls), lambda: tls)
        try:
            await asyncio.wait_for(finished.wait(), WAIT_TIMEOUT_S)
        finally:
            await proxy.close()
    return labels


def test_only_changes_are_written():
    assert asyncio.run(record_labels([False, False, True, True])) == ["false", "true"]


def test_label_is_restored_after_a_write_that_timed_out_but_was_stored():
    labels = asyncio.run(record_labels([True, False, True], timed_out_label="false"))
    assert labels == ["true", "false", "true"]


def test_unresponsive_leader_keeps_its_label():
    assert asyncio.run(record_labels([True, None, True])) == ["true"]


def test_new_leader_is_labelled_while_the_first_api_server_is_down():
    assert asyncio.run(record_labels([True], first_server_down=True)) == ["true"]
