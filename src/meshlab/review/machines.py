"""Review rules for machine sizing, health and operating-system settings."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import replace

from meshlab.model.components import Machine
from meshlab.model.instances import of_instance
from meshlab.model.sanitize import listed
from meshlab.model.topology import Topology
from meshlab.model.units import duration, size
from meshlab.review.endpoint.host import machine_at
from meshlab.review.interface import Finding, names, review_rule, stated

GIB = 2.0**30
NEEDS = {
    "control-plane": {"minimum": (2 * GIB, 2), "recommended": (4 * GIB, 4)},
    "worker": {"minimum": (1 * GIB, 1), "recommended": (2 * GIB, 2)},
}
"""Memory and cores, from Talos' documentation."""
MEANT = 0.93
"""Who writes 2GB of a machine's memory means 2 GiB."""
REPAIR_S = 2 * 31_557_600.0
DOWN = 0.5
SOLANA_SYSCTLS = {"net.core.rmem_max": 134217728, "net.core.wmem_max": 134217728, "vm.max_map_count": 1000000}


@review_rule(
    "below-talos-minimum",
    sources=["https://docs.siderolabs.com/talos/v1.13/getting-started/system-requirements"],
)
def check_below_talos_minimum(topology: Topology) -> Iterator[Finding]:
    """Below Talos' minimum a machine does not start its pods; below what is recommended it has nothing left."""
    found: dict[tuple[str, str, str], list[str]] = defaultdict(list)
    for machine in topology.machines:
        for level in ("minimum", "recommended"):
            lacks = _lacks(machine, level)
            if lacks:
                found[machine.role, level, lacks].append(machine.name)
                break
    for (role, level, lacks), machines in found.items():
        what = "control-plane node" if role == "control-plane" else "worker"
        rule = "minimum" if level == "minimum" else "recommendation"
        yield Finding(
            "below-talos-minimum",
            "error" if level == "minimum" else "warning",
            tuple(machines),
            f"{names(machines)}: only {lacks}; the Talos {rule} for a {what} is {_words(*NEEDS[role][level])}",
            "etcd, the API server, controllers and the kubelet share memory. All control-plane nodes carry the same "
            "load, so OOM kills hit them at about the same time."
            if role == "control-plane"
            else "Talos, the kubelet and CNI pods use part of each node before any workload starts.",
            f"machines {names(machines)}: memory, cores",
            f"Provide at least {_words(*NEEDS[role]['recommended'])}, plus capacity for your pods.",
        )


def _lacks(machine: Machine, level: str) -> str:
    """What a machine has less of than a level asks for, in words; "" where that is nothing, or is not known."""
    memory, cores = NEEDS[machine.role][level]
    typed = of_instance(machine.instance_type) if stated(machine, "instance-type") else None
    has_cores, has_memory = typed or (0, 0.0)
    if machine.memory and stated(machine, "memory"):
        has_memory = machine.memory
    if machine.cores and stated(machine, "cores"):
        has_cores = machine.cores
    return _words(has_memory if has_memory < MEANT * memory else 0, has_cores if has_cores < cores else 0)


def _words(memory: float, cores: int) -> str:
    """Memory and cores in words, each only where there is any."""
    said = [size(memory) if memory else "", f"{cores} core{'s' * (cores > 1)}" if cores else ""]
    return " and ".join(filter(None, said))


@review_rule("hardly-ever-up", sources=["https://sre.google/sre-book/availability-table/"])
def check_low_uptime(topology: Topology) -> Iterator[Finding]:
    """Reliabilities by which a part is down for most of its life, or for years at a time."""
    for component in topology:
        if component.reliability is None:
            continue
        down = component.reliability.unavailability
        repair = component.reliability.repair.mean
        if down <= DOWN and repair <= REPAIR_S:
            continue
        yield Finding(
            "hardly-ever-up",
            "warning",
            (component.name,),
            f"the spec implies that {component.name} is down {down:.0%} of the time, {duration(repair)} per failure",
            "A wrong unit in `fails` or `repair` invalidates availability figures, forecasts and advice.",
            f"{component.name}: fails {component.reliability.rate * 31_557_600:.3g}/y, repair {duration(repair)}",
            "Check the units of `fails` (failure rate) and `repair` (time to recover) in the spec.",
        )


@review_rule(
    "machine-overcommitted",
    sources=["https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/"],
)
def check_machine_overcommitted(topology: Topology) -> Iterator[Finding]:
    """The requests of the pods on a machine must not exceed its allocatable resources."""
    from meshlab.model.scheduling import allocatable, place
    from meshlab.model.scheduling.redundancy import first_few

    placement = place(topology)
    for machine in topology.machines:
        here = list(placement.pods_on(machine.name))
        limits = placement.allocatable(machine.name) | allocatable(replace(machine, gaps=()))
        for resource, requested in placement.requested(machine.name).items():
            limit = limits[resource]
            if not here or requested <= limit + 1e-6:
                continue
            text = [
                size(n) if resource in ("memory", "ephemeral-storage") else f"{n:g}"
                for n in (requested, limit)
            ]
            yield Finding(
                "machine-overcommitted",
                "error",
                (machine.name, *here),
                f"requests on {machine.name} ({first_few(here)}) total {text[0]} {resource}, "
                f"with {text[1]} allocatable",
                "A pod that does not fit stays Pending.",
                f"machines {machine.name}: {resource}; workloads: {resource}, replicas",
                "Use a larger machine, or move a workload to another node.",
            ).on(
                (machine, "disks" if resource == "ephemeral-storage" else resource),
                *((topology[name], resource) for name in here),
            )


@review_rule("solana-sysctls", sources=["https://docs.anza.xyz/operations/setup-a-validator"])
def check_solana_sysctls(topology: Topology) -> Iterator[Finding]:
    """Solana's validator does not start with Linux's own limits."""
    for workload in (w for w in topology.workloads if w.role == "solana"):
        for name in (name for name in workload.machines if name in topology):
            machine = topology.machine(name)
            given = dict(line.replace(" ", "").partition("=")[::2] for line in machine.sysctls)
            short = [
                f"{key}={least}"
                for key, least in SOLANA_SYSCTLS.items()
                if not given.get(key, "0").isdecimal() or int(given.get(key, "0")) < least
            ]
            if not machine.sysctls or not short or not stated(machine, "sysctls"):
                continue
            yield Finding(
                "solana-sysctls",
                "error",
                (workload.name, name),
                f"{workload.name} will not start on {name}: sysctl limits are too low",
                "The Solana validator exits at startup if the kernel limits on network buffers or "
                "memory-mapped files are too low.",
                f"machines {name}: sysctls {', '.join(machine.sysctls)}",
                f"Set machine.sysctls: {', '.join(short)}.",
            )


@review_rule(
    "time-server-alone",
    sources=[
        "https://docs.siderolabs.com/talos/v1.13/configure-your-talos-cluster/system-configuration/time-sync",
        "https://www.rfc-editor.org/rfc/rfc8633#section-3.2",
    ],
)
def check_single_time_server(topology: Topology) -> Iterator[Finding]:
    """kubelet and etcd do not start before the clock is set: one time server is one more thing that must be up."""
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


@review_rule("host-overcommitted", sources=["https://pve.proxmox.com/wiki/Dynamic_Memory_Management"])
def check_host_overcommitted(topology: Topology) -> Iterator[Finding]:
    """A hypervisor cannot back more guest memory than it has."""
    for host in topology.hosts:
        guests = topology.machines_in(host.name)
        total = sum(machine.memory for machine in guests)
        if 0 < host.memory < total:
            yield Finding(
                "host-overcommitted",
                "warning",
                (host.name, *(machine.name for machine in guests)),
                f"the machines on {host.name} have {size(total)} of memory, but the host has {size(host.memory)}",
                "kube-scheduler counts on all of a node's memory. When pods use it, the host swaps or kills a machine.",
                f"hosts {host.name}: memory; machines: memory",
                "Reduce the machines' memory, or move one to another host.",
            ).on((host, "memory"), *((machine, "memory") for machine in guests))


@review_rule("node-not-ready", sources=["https://kubernetes.io/docs/reference/node/node-status/"])
def check_node_not_ready(topology: Topology) -> Iterator[Finding]:
    """A NotReady node has already used up the redundancy that the design provides."""
    failed = topology.not_ready
    if not failed:
        return
    statements = [f"{listed(failed, 5)} {'is' if len(failed) == 1 else 'are'} NotReady"]
    for group in topology.raft_groups:
        left = sum(voter not in failed for voter in group.voters)
        if left < len(group.voters):
            statements.append(
                f"{group.name} has {left} of {len(group.voters)} voters on Ready nodes and needs {group.quorum}"
            )
    yield Finding(
        "node-not-ready",
        "warning",
        failed,
        "; ".join(statements),
        "N+1 results and simulations count a NotReady node as failed, including its votes.",
        f"`not-ready` of {listed(failed, 5)}",
        "Repair or remove each NotReady node. Then import the cluster again, or delete `not-ready` from the spec.",
    )
