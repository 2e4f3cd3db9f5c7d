"""Create an operation context and a journal for the reference cluster."""

from __future__ import annotations

from meshlab.live.target import Target
from meshlab.provision.state.connections import Connections
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.secret_store import Strongbox
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.context import Context


def context(target: Target, journal: Journal | None = None) -> Context:
    workspace = Workspace.of(target, "hybrid")
    store = Strongbox(workspace.strongbox, workspace.strongbox_key)
    return Context(target, "hybrid", store, Connections(target, "hybrid", store), journal)


def journal_of(target: Target) -> Journal:
    return Journal(Workspace.of(target, "hybrid").journal)
