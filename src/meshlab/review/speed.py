"""Review rules for disks, network interfaces and uplinks that are too slow for their workloads."""

from collections.abc import Iterator
from dataclasses import replace

from meshlab.base.errors import InputError
from meshlab.base.units import humanize_bandwidth
from meshlab.model.components import is_specified
from meshlab.model.health.loads import Load, list_loads, list_slow_uplinks
from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, join_names, report_warning, review_rule

_SOURCES = [
    "https://docs.anza.xyz/operations/requirements",
    "https://github.com/aws-samples/aws-blockchain-node-runners/tree/main/lib/solana",
]
_OVERRIDE = "If you have measured a lower need, state it in the `requirements` table."
_NETWORK_OVERRIDE = "If you have measured a lower need, state it in the `requirements` and `growth` tables."


def _read_loads(topology: Topology) -> list[Load]:
    """Return the loads of the scheduled pods, or none if `check_tables_readable` has a finding."""
    from meshlab.model.scheduling import place

    try:
        return list_loads(topology, place(topology).count_pods())
    except InputError:
        return []


def _downgrade_if_assumed(finding: Finding, load: Load) -> Finding:
    if not load.is_assumed:
        return finding
    message = f"{finding.message}; based on assumed hardware or placement"
    return replace(finding, severity="info", message=message, lacks_input=True)


@review_rule("requirements-unreadable", sources=_SOURCES)
def check_tables_readable(topology: Topology) -> Iterator[Finding]:
    """Flag a growth or requirements table that cannot be read, without which no speed can be checked."""
    try:
        list_loads(topology, {})
    except InputError as error:
        yield report_warning(
            tuple(site.name for site in topology.sites),
            "the speed of disks and uplinks cannot be checked, because a table cannot be read",
            "The tables state what each workload needs.",
            str(error),
            "Correct the table, or remove it.",
            lacks_input=True,
        )


@review_rule("disk-too-slow", sources=_SOURCES)
def check_disk_too_slow(topology: Topology) -> Iterator[Finding]:
    """Flag disks with fewer IOPS or less throughput than the minimum of their workloads."""
    for load in _read_loads(topology):
        if load.disk and load.is_short:
            finding = report_warning(
                (load.subject, *(name for name in load.users if name in topology)),
                load.describe(),
                "Writes queue up. A chain node falls behind and never catches up, so its replica counts as down.",
                f"machines {load.subject}: disks {load.disk}: medium, {load.quantity}",
                f"Use an NVMe disk, or provision `{load.quantity}` of at least {load.format_amount(load.needed)}; "
                f"`capacity` gives the order. {_OVERRIDE}",
            )
            yield _downgrade_if_assumed(finding, load)


def _check_internal_networks(topology: Topology, loads: list[Load]) -> Iterator[Finding]:
    for site in topology.sites:
        link = topology.link_between(site.name, site.name)
        machines = {machine.name for machine in topology.machines if machine.site == site.name}
        interfaces = [load for load in loads if load.quantity == "network" and load.subject in machines]
        if not (link and interfaces and is_specified(link, "bandwidth")):
            continue
        load = max(interfaces, key=lambda load: load.needed)
        if 0 < link.bandwidth < load.needed:
            needed = load.format_amount(load.needed)
            finding = report_warning(
                (link.name, load.subject),
                f"{load.subject} needs {needed}, but the internal network of {site.name} gives"
                f" {humanize_bandwidth(link.bandwidth)}",
                "If the machine's traffic crosses that network, its workloads fall behind.",
                f"bandwidth of {link.name}",
                f"Raise the `bandwidth` of {link.name} to at least {needed}. {_NETWORK_OVERRIDE}",
            )
            yield _downgrade_if_assumed(finding, load)


@review_rule("network-too-slow", sources=_SOURCES)
def check_network_too_slow(topology: Topology) -> Iterator[Finding]:
    """Flag network interfaces, and a site's internal network, that cannot carry the traffic of a machine."""
    loads = _read_loads(topology)
    yield from _check_internal_networks(topology, loads)
    for load in loads:
        if load.quantity == "network" and load.is_short:
            finding = report_warning(
                (load.subject, *load.users),
                load.describe(),
                "Packets are dropped. A chain node falls behind and never catches up, so its replica counts as down.",
                f"machines {load.subject}: network-rate",
                f"Use an interface of at least {load.format_amount(load.needed)}. {_NETWORK_OVERRIDE}",
            )
            yield _downgrade_if_assumed(finding, load)


@review_rule("uplink-too-slow", sources=_SOURCES)
def check_uplink_too_slow(topology: Topology) -> Iterator[Finding]:
    """Flag uplinks that cannot carry all traffic of their site alone."""
    loads = _read_loads(topology)
    for load in loads:
        slow = list_slow_uplinks(topology, load) if load.quantity == "uplink" else []
        if not slow:
            continue
        names = [link.name for link in slow]
        rates = join_names([f"{link.name} ({humanize_bandwidth(link.bandwidth)})" for link in slow])
        finding = report_warning(
            (load.subject, *names, *load.users),
            f"{rates} cannot carry the {load.format_amount(load.needed)} of {join_names(load.users)} "
            f"in {load.subject}",
            "Chain nodes fall behind while their traffic uses a saturated uplink, so a slow backup is no redundancy.",
            f"bandwidth of {join_names(names)}",
            f"Raise the `bandwidth` of {join_names(names)} to at least {load.format_amount(load.needed)}. "
            + _NETWORK_OVERRIDE,
        )
        if not any(other.is_short for other in loads if other.subject == load.subject):
            finding = replace(
                finding, severity="info", message=f"{finding.message}; two other uplinks remain"
            )
        yield _downgrade_if_assumed(finding, load)
