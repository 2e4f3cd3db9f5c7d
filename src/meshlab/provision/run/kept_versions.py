"""A running cluster keeps its Talos and Kubernetes versions where its spec leaves them to the default."""

from contextlib import suppress

from meshlab.live.target import Target
from meshlab.model import LiveError, MeshlabError, Topology
from meshlab.model.components.settings import Versions
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.run.applied_spec import read_applied_versions
from meshlab.provision.run.handover import try_download_state
from meshlab.provision.state.connections import KUBECONFIG
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.reading import read_kinds
from meshlab.provision.systems.retries import call_with_retries
from meshlab.provision.systems.session import open_context
from meshlab.review.compatibility import format_version, parse_version


def with_running_versions(topology: Topology, target: Target) -> Topology:
    """Fill in the versions that the spec omits with those of the running cluster.

    They are read from the stored runs, or from the Nodes if the state has no run. A new cluster gets the defaults.

    Raises
    ------
    CannotPlan
        The cluster exists, but its versions cannot be read.
    """
    if not topology.versions.unstated:
        return topology
    try_download_state(target, topology.name)  # The operation itself reports a failure.
    workspace = Workspace.locate(target, topology.name)
    if not workspace.journal.exists():
        return topology
    with suppress(MeshlabError):  # A run's files can be missing.
        if applied := read_applied_versions(workspace):
            return topology.keep_versions(applied)
    with open_context(target, topology.name) as context:
        try:
            running = _read_node_versions(context)
        except MeshlabError as error:
            raise CannotPlan(
                f"the spec has no `versions.{topology.versions.unstated[0]}`, and the version that {topology.name}"
                f" runs is unknown ({error}): state it in the spec"
            ) from None
    return topology.keep_versions(running) if running else topology


def _read_node_versions(context: OperationContext) -> Versions | None:
    """Return the oldest versions among the Nodes; None unless the state has a cluster of Talos machines."""
    if KUBECONFIG not in context.secret_store or context.connections.is_foreign_cluster:
        return None
    nodes = call_with_retries(lambda: read_kinds(context, "reading the nodes", "Node")).get_records("Node")

    def find_oldest(field: str) -> str:
        texts = (str(node.get("status", "nodeInfo", field)).removeprefix("Talos (") for node in nodes)
        oldest = min(filter(None, map(parse_version, texts)), default=None)
        if oldest is None:
            raise LiveError("no Node reports it")
        return f"v{format_version(oldest)}"

    return Versions(talos=find_oldest("osImage"), kubernetes=find_oldest("kubeletVersion"))
