"""Open a cluster's workspace, secret store and connections for planning or inspection."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

from meshlab.live.target import Target
from meshlab.provision.state.connections import Connections
from meshlab.provision.state.secret_store import SecretStore
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.context import OperationContext


@dataclass(frozen=True)
class ModelTarget(Target):
    """A target without live systems or stored state. Its `context` answers from a model of the cluster."""

    context: OperationContext = field(kw_only=True, repr=False, compare=False)


@contextmanager
def open_context(
    target: Target, cluster: str, report_progress: Callable[[str], None] | None = None
) -> Iterator[OperationContext]:
    """Yield a context for a cluster. Local state is created only if its journal or secret store is written."""
    if isinstance(target, ModelTarget):
        yield target.context
        return
    workspace = Workspace.locate(target, cluster)
    secret_store = SecretStore.for_workspace(workspace)
    with workspace.open_journal() as journal, Connections(target, cluster, secret_store) as connections:
        context = OperationContext(target, cluster, secret_store, connections, journal)
        yield context.with_changes(report_progress=report_progress) if report_progress else context
