"""Run operations, and read and write a test secret, on three real Vault servers."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

from meshlab.provision.plan.step import Step
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.outcome import StepFailed
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.operations import connect_to_active
from support.vault_servers import VaultSite, until

T = TypeVar("T")
PODS = ["vault-0", "vault-1", "vault-2"]


def retry_on_leader(action: Callable[[], T]) -> T:
    """Retry `action` until it succeeds, to ride out leader changes."""
    results: list[T] = []

    def attempt() -> bool:
        try:
            results.append(action())
        except StepFailed as error:
            # a newly mounted KV v2 engine
            assert error.reaction != "stop" or "Upgrading" in str(error), error
        return bool(results)

    until(attempt)
    return results[0]


def perform_operation(context: OperationContext, operation: str, **settings: Any) -> dict[str, Any]:
    step = Step(
        id="a",
        system="vault",
        title="This",
        why="",
        operation=operation,
        settings={"pods": PODS, **settings},
    )
    return retry_on_leader(lambda: create_operation(step).perform(context.with_changes(token=operation)))


def write_secret(context: OperationContext, value: str) -> None:
    def put() -> None:
        with connect_to_active(context, PODS) as client:
            if "kv/" not in client.engines():
                client.enable_engine("kv", "kv", version="2")
            client.write("kv/data/chains/night", {"data": {"value": value}})

    retry_on_leader(put)


def read_secret(context: OperationContext) -> str:
    def get() -> str:
        with connect_to_active(context, PODS) as client:
            return str(client.read("kv/data/chains/night")["data"]["value"])

    return retry_on_leader(get)


def unseal_all(context: OperationContext, site: VaultSite) -> None:
    """Unseal every server with the stored keys, and wait until all have caught up."""
    for pod in PODS:
        perform_operation(context, "vault.unseal", pods=[pod])
    site.wait_for_voters(keys.get_current_keys(context.secret_store).root_token)
