"""Tell one client's data from the other's, so that a resync can erase only one of them.

The consensus client has one folder on the data volume. Everything else belongs to the execution client.
"""

from dataclasses import dataclass
from pathlib import PurePosixPath

from meshlab.model.chains.replicas import ChainReplica
from meshlab.model.profiles.clients import compose
from meshlab.model.profiles.deployment import DATA_PATH, ChainClient
from meshlab.provision.systems.chains.data_changes import changes_client_data
from meshlab.provision.systems.chains.running import DeployedReplica


@dataclass(frozen=True)
class ClientData:
    """The data of a deployed replica's client `erased`, as opposed to that of its client `kept`."""

    erased: ChainClient
    kept: ChainClient

    @classmethod
    def build(cls, replica: DeployedReplica, *, is_consensus: bool) -> ClientData:
        execution, consensus = compose(replica.role, replica.programs).containers
        return cls(consensus, execution) if is_consensus else cls(execution, consensus)

    @property
    def find_tests(self) -> tuple[str, ...]:
        """The arguments with which ``find`` selects it at the top of a volume."""
        if self.erased.is_consensus:
            return "-name", PurePosixPath(self.erased.data_path).name
        return "!", "-name", PurePosixPath(self.kept.data_path).name


def find_blocker(deployed: DeployedReplica, desired: ChainReplica, client: ChainClient) -> str:
    """Return why erasing the data of only the `client` would leave a replica unusable; empty if it would not."""
    old = compose(deployed.role, deployed.programs)
    if old.programs != deployed.programs:
        return f"no installed plug-in says where {' and '.join(deployed.programs)} keep their data"
    if not deployed.data.shares_network(desired.data) or (
        client.is_consensus and deployed.data != desired.data
    ):
        return f"it has the data of {deployed.data}, and the spec has {desired.data}"
    for before, after in zip(old.containers, desired.deployment.containers, strict=True):
        if after.name == client.name:
            continue
        if before.program != after.program:
            return f"the spec also replaces {before.program} with {after.program}"
        if changes_client_data(deployed, desired, after):
            return f"the spec also prunes or moves the data of {after.program}"
    consensus = old.containers[-1]
    for container in deployed.stateful_set["spec"]["template"]["spec"]["containers"]:
        for word in container.get("args") or ():
            path = PurePosixPath(word.rpartition("=")[2])
            is_data = path.is_relative_to(DATA_PATH) or path.is_relative_to("/volumes")
            if is_data and path.is_relative_to(consensus.data_path) != (container["name"] == consensus.name):
                return f"{path} mixes the clients' data: {consensus.program} must use {consensus.data_path} alone"
    return ""
