"""Review the network, arguments and files of chain nodes."""

from collections.abc import Iterator

from meshlab.base.errors import InputError
from meshlab.model.chains.files import require_deployable
from meshlab.model.chains.replicas import list_replicas
from meshlab.model.chains.settings import UnsupportedChainSettings, UnsupportedClient
from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, review_rule


@review_rule(
    "chain-not-deployable",
    sources=["https://geth.ethereum.org/docs/fundamentals/command-line-options"],
)
def check_chain_deployable(topology: Topology) -> Iterator[Finding]:
    """Flag chain settings that `plan` refuses. Another client or mode is only noted, because analyses support it."""
    for workload in (w for w in topology.workloads if w.is_designed_chain):
        replicas = list_replicas(topology, workload)[:1]
        evidence = f"workloads {workload.name}: chain-network, mode, image, args, files"
        try:
            for replica in replicas:
                require_deployable(replica)
        except (UnsupportedChainSettings, InputError) as error:
            yield Finding(
                "chain-not-deployable",
                "info" if isinstance(error, UnsupportedClient) else "error",
                (workload.name,),
                f"meshlab cannot deploy {workload.name} with its settings",
                "The analyses can use them, but `plan` and `export` refuse them.",
                evidence,
                f"{str(error).removeprefix(f'{workload.name}: ').rstrip('.')}.",
            )
            continue
        if notes := [note for replica in replicas for note in replica.configuration.notes]:
            yield Finding(
                "chain-not-deployable",
                "info",
                (workload.name,),
                f"{workload.name} may not work with its settings",
                "A plan deploys them, but the clients may not start, sync or answer.",
                evidence,
                f"{'. '.join(notes)}.",
                lacks_input=True,
            )
