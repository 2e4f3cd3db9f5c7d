"""Keep the names of chain replicas from one export to the next. An export has no cluster to read them from."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from meshlab.model import InputError, Topology, Workload
from meshlab.model.parsing import read_text
from meshlab.model.parsing.yaml_text import parse_yaml_documents
from meshlab.model.platform.chain_names import name_replicas
from meshlab.provision.systems.chains.running import DeployedChains, parse_chains


def read_exported_chains(path: Path) -> DeployedChains:
    """Return the replicas in the manifests of an earlier export; none if there is no such file.

    Raises
    ------
    InputError
        The file cannot be read. Overwriting it could then rename a replica.
    """
    if not path.exists():
        return DeployedChains()
    hint = "it has the names of the chain replicas: restore it, or set `replica-names` and delete it"
    try:
        documents = parse_yaml_documents(read_text(path, hint=hint), str(path))
        chains = parse_chains(item for item in documents if item)
        if any(documents) and all(replica.machine for replica in chains.replicas):
            return chains
    except InputError as error:
        raise InputError(replace(problem, hint=hint) for problem in error.problems) from None
    except (AttributeError, KeyError, TypeError):
        pass
    raise InputError.single(str(path), "not the manifests of an earlier export", hint)


def with_exported_names(topology: Topology, exported: DeployedChains) -> Topology:
    """Return the topology with the names that its replicas have in an earlier export."""

    def rename(workload: Workload) -> Workload:
        names = exported.name_replicas(workload)
        return (
            workload
            if names == name_replicas(workload)
            else replace(workload, replica_names=tuple(names.items()))
        )

    components = tuple(
        rename(component) if isinstance(component, Workload) and component.is_blockchain else component
        for component in topology
    )
    return replace(topology, components=components)


def describe_name_risks(topology: Topology, exported: DeployedChains) -> Iterator[str]:
    """Yield the `replica-names` that the spec lacks, and the replicas that `kubectl apply` would leave running."""
    chains = [workload for workload in topology.workloads if workload.is_blockchain and workload.machines]
    for workload in chains:
        names = exported.name_replicas(workload)
        if not workload.replica_names or names != name_replicas(workload):
            mapping = ", ".join(f"{machine}: {name}" for machine, name in names.items())
            yield (
                f"{workload.name}: set `replica-names: {{{mapping}}}` in the spec. Without it, an export to another"
                " directory renames these replicas when `machines` changes"
            )
    for replica in exported.replicas:
        if not any(chain.role == replica.role and replica.machine in chain.machines for chain in chains):
            yield (
                f"StatefulSet {replica.name} on {replica.machine} is no longer exported, and `kubectl apply` does not"
                " delete it. Delete it once the other replicas are Ready, and before you reconfigure its machine"
            )
