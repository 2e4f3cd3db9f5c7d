"""Create an operation context and a journal for the reference cluster."""

from __future__ import annotations

from meshlab.live.target import Target
from meshlab.provision.state.connections import Connections
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.secret_store import SecretStore
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.context import OperationContext


def make_context(target: Target, journal: Journal | None = None) -> OperationContext:
    workspace = Workspace.ensure(target, "hybrid")
    store = SecretStore(workspace.secret_store, workspace.secret_store_key)
    return OperationContext(target, "hybrid", store, Connections(target, "hybrid", store), journal)


def open_journal(target: Target) -> Journal:
    return Journal(Workspace.ensure(target, "hybrid").journal)
