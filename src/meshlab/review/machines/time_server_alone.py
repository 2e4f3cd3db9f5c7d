"""kubelet and etcd do not start before the clock is set: one time server is one more thing that must be up."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.endpoint.host import machine_at
from meshlab.review.interface import Finding, names

SOURCES = (
    "https://docs.siderolabs.com/talos/v1.13/configure-your-talos-cluster/system-configuration/time-sync",
    "https://www.rfc-editor.org/rfc/rfc8633#section-3.2",
)


def look(topology: Topology) -> Iterator[Finding]:
    servers = topology.networks.time_servers
    own = [machine.name for server in servers if (machine := machine_at(topology, server))]
    outside = len(servers) - len(own)
    if not servers or outside > 1:
        return
    yield Finding(
        "time-server-alone",
        "error" if not outside else "warning",
        tuple(own) or tuple(machine.name for machine in topology.machines),
        f"the only time servers are the cluster's own machines, {names(own)}"
        if not outside
        else f"all machines depend on one time server, {next(s for s in servers if not machine_at(topology, s))}",
        "Talos starts the kubelet and etcd only after time sync. After a power failure, "
        + (
            "the machines wait for each other indefinitely."
            if not outside
            else "no node recovers until that server does."
        )
        + " A wrong clock also goes undetected: certificates are rejected and tokens expire early.",
        f"networks: time-servers {names(servers)}",
        "Use four time servers outside the cluster, or omit `time-servers` to use time.cloudflare.com.",
    )
