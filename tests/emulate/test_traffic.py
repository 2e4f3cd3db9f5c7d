"""A drill's requests take the route that the Service or the proxy would give them."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from types import SimpleNamespace

import pytest

from meshlab.emulate import traffic
from meshlab.emulate.network.addresses import loopback

ADDRESSES = {"alive": "10.244.0.1", "dead": "10.244.0.2"}
CALLERS = traffic.Callers("tron", "tron", "tron", tuple(ADDRESSES), 0.01, 0, None)


def list_as_ready(*machines: str) -> SimpleNamespace:
    """Return an informer with one EndpointSlice."""
    endpoints = [
        {"nodeName": name, "addresses": [address], "conditions": {"ready": name in machines}}
        for name, address in ADDRESSES.items()
    ]
    metadata = {"namespace": "chains", "labels": {"kubernetes.io/service-name": "tron"}}
    return SimpleNamespace(items={"chains/tron-1": {"metadata": metadata, "endpoints": endpoints}})


def count_statuses(monkeypatch, callers, listed, is_refused, awaits_checks=False) -> dict[int, int]:
    """Send ten requests, one after another. The dead machine still lists both replicas."""

    async def exchange(source, host, port, request):
        if host == loopback(ADDRESSES["alive"]):
            return b"HTTP/1.1 200 OK\r\n\r\n{}"
        if is_refused:
            raise ConnectionRefusedError
        return await asyncio.Future()

    async def send() -> dict[int, int]:
        machines = {
            name: SimpleNamespace(
                hostname=name, powered=name == "alive", hardware=SimpleNamespace(address=ip)
            )
            for name, ip in ADDRESSES.items()
        }
        slices = {"dead": list_as_ready(*ADDRESSES), "alive": list_as_ready(*listed)}
        sender = traffic._Sender(SimpleNamespace(site=SimpleNamespace(machines=machines)), callers, slices)
        sender._loops[0].cancel()
        while awaits_checks and "dead" in sender._checked:
            await sender._route()
            await asyncio.sleep(0)
        for _ in range(10):
            await sender._call(0)
        return {status.value: count for (_, status), count in sender._counts.items()}

    monkeypatch.setattr(traffic, "_exchange", exchange)
    monkeypatch.setattr(traffic, "FIRST_BACKOFF_S", 0.0)
    return asyncio.run(send())


@pytest.mark.parametrize(
    ("settings", "listed", "is_refused", "statuses"),
    [
        ({}, ["alive", "dead"], False, {200: 5, 504: 5}),
        ({}, ["alive", "dead"], True, {200: 5, 502: 5}),
        ({}, ["alive"], False, {200: 10}),
        ({}, [], False, {503: 10}),
        ({"retries": 1}, ["alive", "dead"], False, {200: 10}),
        ({"check_interval_s": 2.0}, ["alive"], True, {200: 10}),
        ({"check_interval_s": 2.0}, ["alive"], False, {200: 5, 504: 5}),
    ],
    ids=["still listed", "refuses", "removed", "none ready", "retried", "proxy passes on", "proxy waits"],
)
def test_a_dead_replica_gets_its_share_until_it_is_removed(
    monkeypatch, settings, listed, is_refused, statuses
):
    assert count_statuses(monkeypatch, replace(CALLERS, **settings), listed, is_refused) == statuses


def test_a_proxy_leaves_a_silent_replica_that_the_service_still_lists(monkeypatch):
    callers = replace(CALLERS, check_interval_s=0.01)
    assert count_statuses(monkeypatch, callers, ["alive", "dead"], False, awaits_checks=True) == {200: 10}
