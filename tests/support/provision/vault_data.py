"""Run operations, and read and write a test secret, on three real Vault servers."""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.operations import connect_to_active
from support.doc_snippets import find_block
from support.vault_servers import VaultSite, until

PODS = ["vault-0", "vault-1", "vault-2"]


def retry_on_leader[T](action: Callable[[], T]) -> T:
    """Retry `action` until it succeeds, to ride out leader changes."""
    results: list[T] = []

    def attempt() -> bool:
        try:
            results.append(action())
        except keys.TokenRejected:
            raise
        except StepFailed as error:
            # a newly mounted KV v2 engine
            assert error.reaction != "stop" or "Upgrading" in str(error), error
        return bool(results)

    until(attempt)
    return results[0]


def perform_operation(context: OperationContext, operation: str, **settings: Any) -> Any:
    step = Step(
        id="a",
        system="vault",
        title="This",
        why="",
        operation=operation,
        settings={"pods": PODS, **settings},
    )
    return retry_on_leader(lambda: create_operation(step).perform(context.with_changes(token=operation)))


def read_administrator_policy() -> str:
    """Return the manual's policy for an administrator."""
    return find_block("hcl", "sys/step-down").text


def use_administrator(context: OperationContext, file: Path, policy: str = "") -> OperationContext:
    """Write a new token with only `policy`, by default the manual's, to a file. Return a context that uses it."""

    def create_token() -> str:
        with connect_to_active(context, PODS) as client:
            client.write_policy("meshlab-admin", policy or read_administrator_policy())
            body = {"policies": ["meshlab-admin"], "no_default_policy": True}
            response = client.request_secret("POST", "auth/token/create-orphan", body)
        return str(json.loads(response.reveal())["auth"]["client_token"])

    file.write_text(retry_on_leader(create_token))
    return context.with_changes(target=replace(context.target, vault_token_file=str(file)))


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
