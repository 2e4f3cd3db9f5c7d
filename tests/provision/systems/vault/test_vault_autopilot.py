"""Autopilot's dead server cleanup, configured on three real servers."""

from __future__ import annotations

from typing import Any

from meshlab.provision.plan.outcome import Found
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.operations import create_operation
from support.vault_servers import until


def test_dead_server_cleanup_follows_spec(on_vault: OperationContext) -> None:
    def make_operation(**settings: Any) -> Any:
        pods = ["vault-0", "vault-1", "vault-2"]
        settings = {"pods": pods, "min_quorum": 3, **settings}
        step = Step(
            id="a", system="vault", title="This", why="", operation="vault.autopilot", settings=settings
        )
        return create_operation(step)

    with_cleanup = make_operation(dead_server_after=5400.0)
    until(lambda: isinstance(with_cleanup.probe(on_vault), Found))
    diffs = [edit.lines() for edit in with_cleanup.probe(on_vault).differs]
    assert ["- cleanup_dead_servers: false", "+ cleanup_dead_servers: true"] in diffs
    with_cleanup.perform(on_vault)
    assert with_cleanup.probe(on_vault) == Found()
    assert [edit.path for edit in make_operation().probe(on_vault).differs] == ["cleanup_dead_servers"]
