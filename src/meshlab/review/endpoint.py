"""Review rules for the Kubernetes API endpoint: load balancers, DNS names and virtual IPs."""

import ipaddress
from collections.abc import Iterator
from urllib.parse import urlsplit

from meshlab.model.components import LoadBalancer, Machine
from meshlab.model.topology import Topology
from meshlab.review.edits import set_fields
from meshlab.review.endpoint_host import (
    IpAddress,
    find_balancer_by_host,
    find_machine_by_host,
    get_endpoint_host,
    parse_host_address,
)
from meshlab.review.interface import (
    Finding,
    Severity,
    is_specified,
    join_names,
    list_location_fields,
    report,
    report_error,
    report_warning,
    review_rule,
)


@review_rule(
    "endpoint-is-one-machine",
    sources=[
        "https://docs.siderolabs.com/talos/v1.13/getting-started/prodnotes",
        "https://github.com/rancher-archives/rke/issues/381",
    ],
)
def check_single_machine_endpoint(topology: Topology) -> Iterator[Finding]:
    """Flag an API endpoint that depends on one machine although there are several control-plane nodes."""
    control_plane = topology.control_plane
    hostname = get_endpoint_host(topology)
    balancer = find_balancer_by_host(topology, hostname)
    machine = find_machine_by_host(topology, hostname)
    if balancer is not None:
        targets = [m for m in control_plane if m.name in balancer.targets]
        machine = targets[0] if len(targets) == 1 and len(balancer.targets) == 1 else None
    if machine is None or len(control_plane) < 2:
        return
    evidence = f"load-balancers {balancer.name}: targets" if balancer else f"machines {machine.name}"
    components = (machine.name, balancer.name) if balancer else (machine.name,)
    yield report(
        "warning" if machine.role == "control-plane" else "error",
        components,
        f"the API endpoint {topology.networks.endpoint} points only to {machine.name}"
        + ("" if machine.role == "control-plane" else ", a worker, which has no API server"),
        "Every kubeconfig and every joining or booting node uses this address. If that machine is down, clients "
        "cannot find the other API servers. Replacing or renaming it means reconfiguring all nodes.",
        f"networks: endpoint {topology.networks.endpoint}; {evidence}",
        fix="Use a load balancer, a shared virtual IP, or a DNS name for all control-plane nodes.",
    )


@review_rule(
    "endpoint-of-nobody", sources=["https://docs.siderolabs.com/talos/v1.13/getting-started/prodnotes"]
)
def check_endpoint_owner(topology: Topology) -> Iterator[Finding]:
    """Flag an API endpoint that does not lead to any API server."""
    endpoint = topology.networks.endpoint
    hostname = get_endpoint_host(topology)
    if not endpoint or find_machine_by_host(topology, hostname) or find_balancer_by_host(topology, hostname):
        problem = None
    elif hostname == "localhost":
        problem = _diagnose_unowned_address(topology, ipaddress.ip_address("127.0.0.1"))
    else:
        host_address = parse_host_address(hostname)
        problem = _diagnose_unowned_address(topology, host_address) if host_address else None
    if endpoint and urlsplit(endpoint).scheme != "https":
        problem = ("error", "is not an https URL, which the API server requires")
    if problem is None:
        return
    severity, description = problem
    yield report(
        severity,
        tuple(machine.name for machine in topology.control_plane),
        f"the endpoint {endpoint} {description}",
        "Talos writes the endpoint into every kubeconfig and machine configuration. If the endpoint "
        "is unreachable, workers "
        "cannot join and kubectl fails.",
        f"networks: endpoint {endpoint}; no machine and no load balancer has that address",
        fix="Use the name or address of the control plane's load balancer, and add it to `load-balancers`.",
    )


def _diagnose_unowned_address(topology: Topology, host_address: IpAddress) -> tuple[Severity, str] | None:
    """Return the severity and description of the problem with an address that belongs to no component."""
    networks = topology.networks
    if (
        host_address.is_loopback
        or host_address.is_link_local
        or host_address.is_multicast
        or host_address.is_unspecified
    ):
        return "error", "is not a routable host address"
    for purpose, cidr in (("pods", networks.pods), ("services", networks.services)):
        if host_address in ipaddress.ip_network(cidr):
            return "error", f"is in the {purpose} network, which is unreachable from outside the cluster"
    site_networks = [site.network if is_specified(site, "network") else "" for site in topology.sites]
    if host_address.is_global or any(
        host_address in ipaddress.ip_network(cidr) for cidr in site_networks if cidr
    ):
        return "info", "matches no component; is a load balancer missing from the spec?"
    if all(site_networks):
        return "warning", "is a private address that matches no site or component"
    return None


@review_rule(
    "load-balancer-hairpin",
    sources=[
        "https://docs.aws.amazon.com/elasticloadbalancing/latest/network/load-balancer-troubleshooting.html",
        "https://github.com/kubernetes/cloud-provider-aws/issues/1160",
        "https://github.com/NVIDIA/holodeck/issues/760",
    ],
)
def check_load_balancer_hairpin(topology: Topology) -> Iterator[Finding]:
    """Flag client IP preservation, which breaks a node's requests to itself through the load balancer."""
    for balancer in topology.get_components(LoadBalancer):
        # An NLB preserves client IPs unless that is disabled or its targets are registered by IP.
        by_default = balancer.keeps_client_address is None and balancer.technology == "aws-nlb"
        preserves_ip = balancer.keeps_client_address or by_default
        if not preserves_ip or not balancer.targets or balancer.technology in ("vip", "dns"):
            continue
        setting = "is not set (AWS enables it for instance targets)" if by_default else "true"
        yield report_warning(
            (balancer.name, *balancer.targets),
            f"{join_names(balancer.targets)} {'may get' if by_default else 'get'} "
            f"no response when {balancer.name} routes "
            "their requests back to themselves (hairpinning)",
            "With client IP preservation, a node drops the packet because it comes from its own address. With three "
            "control-plane nodes, about one request in three fails, affecting joins, first boots and webhooks. "
            "KubeSpan workers also fail to join, because replies take a different route.",
            f"load-balancers {balancer.name}: keeps-client-address {setting}, targets {join_names(balancer.targets)}",
            "Disable client IP preservation (AWS: preserve_client_ip.enabled=false on an IP target group) and set "
            "`keeps-client-address: false`. Use KubePrism on nodes to bypass the load balancer.",
            edit=set_fields(balancer, keeps_client_address=False),
        )


@review_rule(
    "vip-across-networks", sources=["https://docs.siderolabs.com/talos/v1.13/networking/advanced/vip"]
)
def check_vip_across_networks(topology: Topology) -> Iterator[Finding]:
    """Flag a virtual IP that spans layer-2 networks. Failover relies on ARP, which does not cross routers."""
    subnets = {site.name: site.network for site in topology.sites if is_specified(site, "network")}
    subnets |= {zone.name: zone.subnet for zone in topology.zones if is_specified(zone, "subnet")}
    for balancer in topology.get_components(LoadBalancer):
        targets = [topology.machine(name) for name in balancer.targets if name in topology]
        if balancer.technology != "vip":
            continue
        locations_known = all(is_specified(*field) for field in list_location_fields(topology, *targets))
        locations = sorted({machine.place for machine in targets}) if locations_known else []
        subnet = subnets.get(locations[0], "") if len(locations) == 1 else ""
        is_outside_subnet = bool(
            subnet
            and balancer.address
            and ipaddress.ip_address(balancer.address) not in ipaddress.ip_network(subnet)
        )
        off_subnet = [] if subnet else [m.name for m in targets if _is_off_subnet(balancer.address, m)]
        if len(locations) < 2 and not is_outside_subnet and not off_subnet:
            continue
        if len(locations) > 1:
            message = (
                f"virtual IP {balancer.address or balancer.name} spans {join_names(locations)}, "
                "which share no layer-2 network"
            )
        elif off_subnet:
            message = f"virtual IP {balancer.address} cannot fail over to {join_names(off_subnet)}: different subnet"
        else:
            message = (
                f"virtual IP {balancer.address} is outside {subnet}, the network of {join_names(locations)}"
            )
        yield report_error(
            (balancer.name, *balancer.targets),
            message,
            "A virtual IP is announced by ARP, which does not cross zones, subnets or sites. The IP works in at most "
            "one of them and is lost on failover.",
            f"load-balancers {balancer.name}: technology vip, address {balancer.address or 'not given'}, targets "
            f"{join_names(balancer.targets)}",
            "Keep the control plane and its virtual IP on one layer-2 network, or use a load balancer or a DNS name "
            "for all control-plane nodes. For a BGP address, set `technology: other`.",
        )


def _is_off_subnet(address: str, machine: Machine) -> bool:
    """Return whether a machine is outside an IPv4 address's /16, the largest plausible layer-2 network."""
    if not address or not machine.address or not is_specified(machine, "address"):
        return False
    virtual_ip = ipaddress.ip_address(address)
    machine_ip = ipaddress.ip_address(machine.address)
    return virtual_ip.version == machine_ip.version == 4 and int(virtual_ip) >> 16 != int(machine_ip) >> 16


@review_rule(
    "vip-is-taken",
    sources=[
        "https://docs.siderolabs.com/talos/v1.13/networking/advanced/vip",
        "https://github.com/siderolabs/talos/issues/12410",
    ],
)
def check_vip_conflict(topology: Topology) -> Iterator[Finding]:
    """Flag a virtual IP that is also a machine's address."""
    owners = {
        address: machine
        for machine in topology.machines
        if is_specified(machine, "address")
        for address in (machine.address, *machine.other_addresses)
        if address
    }
    for balancer in topology.get_components(LoadBalancer):
        if balancer.technology == "vip" and (owner := owners.get(balancer.address)):
            yield report_error(
                (balancer.name, owner.name),
                f"the virtual IP {balancer.address} is also the address of {owner.name}",
                "Two machines can answer for this address, so packets may reach either. etcd may also advertise it as "
                "a peer address and lose it on failover.",
                f"load-balancers {balancer.name}: address; machines {owner.name}: address",
                "Choose an unused address in the same subnet, outside the DHCP range.",
            )
