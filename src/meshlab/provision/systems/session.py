"""Open a cluster's workspace, secret store and connections for planning or inspection."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from meshlab.live.target import Target
from meshlab.provision.state.connections import Connections
from meshlab.provision.state.secret_store import SecretStore
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.context import OperationContext


@contextmanager
def open_context(
    target: Target, cluster: str, report_progress: Callable[[str], None] | None = None
) -> Iterator[OperationContext]:
    """Yield a context for a cluster. Local state is created only if its journal or secret store is written."""
    workspace = Workspace.locate(target, cluster)
    secret_store = SecretStore.for_workspace(workspace)
    with workspace.open_journal() as journal, Connections(target, cluster, secret_store) as connections:
        context = OperationContext(target, cluster, secret_store, connections, journal)
        yield context.with_changes(report_progress=report_progress) if report_progress else context
