"""Run operations, and read and write a test secret, on three real Vault servers."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

from meshlab.provision.plan.step import Step
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.operations import operation_for
from meshlab.provision.systems.outcome import StepFailed
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.operations import active
from support.vault_servers import VaultSite, until

T = TypeVar("T")
PODS = ["vault-0", "vault-1", "vault-2"]


def patient(act: Callable[[], T]) -> T:
    """Retry `action` until it succeeds, to ride out leader changes."""
    results: list[T] = []

    def attempt() -> bool:
        try:
            results.append(act())
        except StepFailed as error:
            # a newly mounted KV v2 engine
            assert error.reaction != "stop" or "Upgrading" in str(error), error
        return bool(results)

    until(attempt)
    return results[0]


def do(here: Context, operation: str, **settings: Any) -> dict[str, Any]:
    step = Step(
        id="a",
        system="vault",
        title="This",
        why="",
        operation=operation,
        settings={"pods": PODS, **settings},
    )
    return patient(lambda: operation_for(step).perform(here.within(token=operation)))


def write(here: Context, value: str) -> None:
    def put() -> None:
        with active(here, PODS) as client:
            if "kv/" not in client.engines():
                client.enable_engine("kv", "kv", version="2")
            client.write("kv/data/chains/night", {"data": {"value": value}})

    patient(put)


def read(here: Context) -> str:
    def get() -> str:
        with active(here, PODS) as client:
            return str(client.read("kv/data/chains/night")["data"]["value"])

    return patient(get)


def whole(here: Context, site: VaultSite) -> None:
    """Unseal every server with the stored keys, and wait until all have caught up."""
    for pod in PODS:
        do(here, "vault.unseal", pods=[pod])
    site.whole(keys.good(here.strongbox).root_token)
