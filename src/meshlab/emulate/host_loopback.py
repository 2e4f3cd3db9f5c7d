"""Check that the host has the loopback addresses that an emulated cluster needs.

Linux accepts all of 127.0.0.0/8. macOS needs an alias for every address other than 127.0.0.1.
"""

import errno
import socket
import sys
from collections.abc import Iterable

from meshlab.emulate.network.addresses import find_private_range, loopback
from meshlab.emulate.pods.pod_spec import PodAddresses
from meshlab.model import MeshlabError, Topology, Workload
from meshlab.model.chains import replicas as chain_replicas
from meshlab.provision.manifests import vault


def list_required_addresses(topology: Topology) -> list[str]:
    """Return the loopback addresses of all machines in the spec and all pods that bring-up will start."""
    machines = [machine.address for machine in topology.machines if find_private_range(machine.address)]
    pod_addresses = PodAddresses(topology.networks.pods, machines)
    return [
        loopback(address)
        for address in (*machines, *map(pod_addresses.get_address, _list_pod_names(topology)))
    ]


def _list_pod_names(topology: Topology) -> list[str]:
    names = []
    for workload in topology.get_components(Workload):
        if workload.role == "vault":
            names += [f"{vault.NAMESPACE}/{pod}" for pod in vault.list_pod_names(workload.replicas)]
        elif workload.is_blockchain:
            replicas = chain_replicas.list_replicas(topology, workload)
            names += [f"{chain_replicas.NAMESPACE}/{replica.pod}" for replica in replicas]
    return names


def find_missing_addresses(addresses: Iterable[str]) -> list[str]:
    """Return the addresses that are not configured on this host, in input order."""
    return [address for address in addresses if not _is_local_address(address)]


def _is_local_address(address: str) -> bool:
    with socket.socket(socket.AF_INET, socket.SOCK_STREAM) as probe:
        try:
            probe.bind((address, 0))
        except OSError as error:
            return error.errno != errno.EADDRNOTAVAIL
    return True


def require_addresses(addresses: Iterable[str], system: str = sys.platform) -> None:
    """Check that all addresses are configured on this host.

    Raises
    ------
    MeshlabError
        Some are missing. The message includes a command that adds them until the next reboot.
    """
    missing = find_missing_addresses(addresses)
    if missing:
        raise MeshlabError(
            f"this machine lacks {len(missing)} of the loopback addresses that the embedded cluster needs: "
            f"{', '.join(missing)}. Nothing was started. To add them until the next reboot, run:\n  for address in "
            f"{' '.join(missing)}; do {_format_alias_command(system)}; done"
        )


def _format_alias_command(system: str) -> str:
    if system == "darwin":
        return 'sudo ifconfig lo0 alias "$address"'
    return 'sudo ip address add "$address/32" dev lo'
