"""Export the HAProxy configuration that does what a chain's `proxy` states. meshlab does not deploy it.

The proxy reaches each replica at its machine's node port. No other address leads to exactly one replica, and only while
it is synced: a Service's address hides the replicas, and a pod's address also answers while the pod syncs.

A health check must fail for a replica that hangs, but not for a busy one, at which the check's request waits behind
the callers'. So a check goes through this HAProxy, which makes a new connection to the node port. If the request then
times out, HAProxy answers 200 itself, provided that the replica has answered any caller meanwhile.

The request model assumes the behaviour of this configuration. `tests/validation/VENDOR.md` lists what it relies on.
"""

import itertools
import math
import re
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace

from meshlab.model import Topology
from meshlab.model.chains.request_settings import get_caller_settings
from meshlab.model.components.workload import DEFAULT_HEALTH_CHECK_S, Exposure, Proxy
from meshlab.model.platform.chain_service import ChainService, get_node_port, list_apis

HAPROXY_FILE = "haproxy.cfg"
LOCAL_HAPROXY_FILE = "haproxy.local.cfg"
METRICS_PORT = 8405
_CONNECT_TIMEOUT_S = 2.0
"""It allows for one lost SYN. A node port drops the packets for a replica that is not Ready."""
_CHECK_PATIENCE = 0.9
"""The share of the interval for which a check waits for the replica. HAProxy gives the whole check one interval."""
_HEADER = f"""\
# For HAProxy 2.6 or later. Check it with: haproxy -c -f {HAPROXY_FILE} -f {LOCAL_HAPROXY_FILE}
# It listens only on loopback. Each export replaces it, so add TLS and authentication in {LOCAL_HAPROXY_FILE}.
# Each HAProxy process counts its own requests: if you run several, divide `maxconn` among them.

defaults
    mode http
    timeout client 1m
    timeout http-request 10s

frontend meshlab:metrics
    bind 127.0.0.1:{METRICS_PORT}
    http-request use-service prometheus-exporter if {{ path /metrics }}
    # The health checks pass through here.
    use_backend meshlab:checks:%[req.hdr(meshlab-listener)]
"""
_LOCAL_TEMPLATE = """\
# Your additions to the proxy. No export changes this file. For example, to serve a chain with TLS and a login:
#
# userlist callers
#     user NAME password "${{CALLER_PASSWORD_HASH}}"
#
# frontend public
#     bind :443 ssl crt /etc/haproxy/rpc.pem
#     http-request auth unless {{ http_auth(callers) }}
#     http-request del-header Authorization
#     default_backend {name}
"""
_LISTEN_PATTERN = re.compile(r"^listen (\S+)\n +bind 127\.0\.0\.1:(\d{1,5})$", re.MULTILINE)


@dataclass(frozen=True)
class Listener:
    """The section and the port with which the proxy serves a Service. Callers and the owner's frontends rely on both.

    The other fields recognize the Service in a later spec: its chain and network, and the workloads and machines that
    it had last.
    """

    name: str
    port: int
    network: str
    workloads: tuple[str, ...]
    machines: tuple[str, ...]


def assign_listeners(topology: Topology, earlier: Sequence[Listener] = ()) -> tuple[Listener, ...]:
    """Return the `earlier` listeners with their present Services, and a new one for each other Service with a proxy.

    A listener never passes to another network, where its callers would get valid answers from the wrong chain.
    """
    services = [service for service, _ in _iter_proxies(topology)]
    owners: dict[Listener, ChainService] = {}
    # A Service is recognized by a workload's name. After a rename, it is recognized by a machine.
    for is_successor in (_shares_workload, _shares_machine):
        for service, listener in itertools.product(services, earlier):
            is_free = listener not in owners and service not in owners.values()
            if is_free and listener.network == _name_network(service) and is_successor(service, listener):
                owners[listener] = service

    listeners = [_with_service(item, owners[item]) if item in owners else item for item in earlier]
    for service in services:
        if service not in owners.values():
            listeners.append(_create_listener(service, listeners))
    return tuple(listeners)


def read_listeners(topology: Topology, text: str) -> tuple[Listener, ...]:
    """Return the listeners of a spec, with the ports that they have in the `text` of its exported configuration."""
    ports = {name: int(port) for name, port in _LISTEN_PATTERN.findall(text)}
    return tuple(replace(item, port=ports.get(item.name, item.port)) for item in assign_listeners(topology))


def _name_network(service: ChainService) -> str:
    return f"{service.role} {service.data.network_label}"


def _shares_workload(service: ChainService, listener: Listener) -> bool:
    return not set(service.workload_names).isdisjoint(listener.workloads)


def _shares_machine(service: ChainService, listener: Listener) -> bool:
    return not set(service.machines).isdisjoint(listener.machines)


def _with_service(listener: Listener, service: ChainService) -> Listener:
    return replace(listener, workloads=service.workload_names, machines=service.machines)


def _create_listener(service: ChainService, others: Collection[Listener]) -> Listener:
    taken_ports = {listener.port for listener in others}
    port = next(port for port in itertools.count(list_apis(service.role)[0].port) if port not in taken_ports)
    taken_names = {listener.name for listener in others}
    names = (service.name, service.main.name, f"{service.main.name}:{port}")
    name = next(name for name in names if name not in taken_names)
    return Listener(name, port, _name_network(service), service.workload_names, service.machines)


def export_haproxy_files(topology: Topology, earlier: Sequence[Listener] = ()) -> dict[str, str]:
    """Return the configuration for all chains that have a `proxy`, and a file for the owner's additions; or nothing."""
    # A Service gets the first listener that it matches. A later, unused one can have the same workloads.
    listeners = {
        (item.network, item.workloads): item for item in reversed(assign_listeners(topology, earlier))
    }
    sections = {}
    check_backends = []
    for service, proxy in _iter_proxies(topology):
        listener = listeners[_name_network(service), service.workload_names]
        servers = list(_list_servers(topology, service))
        lines = [
            f"bind 127.0.0.1:{listener.port}",
            *(f"# To do: {gap}" for gap in _describe_gaps(topology, service)),
            *_list_settings(proxy, get_caller_settings(service).timeout_s),
            *_list_check_rules(listener),
            *(f"{server} {_format_server_options(proxy)}" for server in servers),
        ]
        sections[listener.name] = _format_section(f"listen {listener.name}", lines)
        check_lines = [*_list_check_settings(service, proxy), *servers]
        check_backends.append(_format_section(f"backend {_name_check_backend(listener)}", check_lines))
    if not sections:
        return {}
    return {
        HAPROXY_FILE: "\n".join([_HEADER, *check_backends, *sections.values()]),
        LOCAL_HAPROXY_FILE: _LOCAL_TEMPLATE.format(name=next(iter(sections))),
    }


def describe_proxy_gaps(topology: Topology) -> list[str]:
    """Return what keeps the exported proxy from reaching a replica."""
    return [
        f"{HAPROXY_FILE}: {gap}"
        for service, _ in _iter_proxies(topology)
        for gap in _describe_gaps(topology, service)
    ]


def _iter_proxies(topology: Topology) -> Iterator[tuple[ChainService, Proxy]]:
    for service in topology.platform.chain_services:
        proxy = get_caller_settings(service).proxy
        if proxy and service.machines:
            yield service, proxy


def _describe_gaps(topology: Topology, service: ChainService) -> Iterator[str]:
    if service.expose is None or service.expose.type != "NodePort":
        yield (
            f"the proxy needs a node port on each replica of {service.main.name}:"
            " set `expose: {type: NodePort, sources: [the proxy's address]}`"
        )
    if missing := [name for name in service.machines if not topology.machine(name).address]:
        yield f"set the `address` of {', '.join(missing)}, or make these names resolve on the proxy's host"


def _list_settings(proxy: Proxy, timeout_s: float) -> Iterator[str]:
    yield "balance roundrobin"
    yield f"timeout connect {_format_time(min(_CONNECT_TIMEOUT_S, timeout_s))}"
    yield f"timeout server {_format_time(timeout_s)}"
    if proxy.max_in_flight:
        yield "# If every replica is full, answer 503 at once."
        yield "timeout queue 1ms"
    yield f"retries {max(proxy.retries, 1)}"
    yield "option redispatch 1"
    if proxy.retries:
        yield "# Repeat a failed POST on another replica. After a timeout, that would only add load."
        yield "option http-buffer-request"
        yield "retry-on conn-failure empty-response junk-response 500 502 503 504"
    else:
        yield "# Try another replica only if the connection fails, so that the request was never sent."
        yield "retry-on conn-failure"
    if proxy.check_interval_s > DEFAULT_HEALTH_CHECK_S:
        yield "# With rare checks, an open connection would keep reaching a replica that has left its Service."
        yield "option http-server-close"


def _name_check_backend(listener: Listener) -> str:
    """It avoids the chain's name, or a post-mortem would count the checks as that chain's requests."""
    return f"meshlab:checks:{listener.port}"


def _list_check_rules(listener: Listener) -> Iterator[str]:
    yield "# A replica must be Ready, which opens its node port, and must answer the check or a caller."
    yield f"stick store-response srv_name table {_name_check_backend(listener)}"
    yield "option httpchk"
    yield f"http-check connect addr 127.0.0.1 port {METRICS_PORT}"
    yield f"http-check send meth GET uri / hdr meshlab-listener {listener.port} hdr meshlab-replica %[srv_name]"
    yield "http-check expect status 200-499"


def _list_check_settings(service: ChainService, proxy: Proxy) -> Iterator[str]:
    patience = _format_time(_CHECK_PATIENCE * proxy.check_interval_s)
    yield f"# The health checks of {service.name}. The table has the replicas that have just answered a caller."
    yield f"stick-table type string len 253 size 1k expire {patience}"
    yield f"timeout connect {patience}"
    yield f"timeout server {patience}"
    yield "retries 0"
    yield "http-reuse never"
    yield "http-request set-var(txn.replica) req.hdr(meshlab-replica)"
    yield "http-after-response set-status 200 if { status 504 } { var(txn.replica),in_table }"
    yield "use-server %[var(txn.replica)] if TRUE"


def _format_server_options(proxy: Proxy) -> str:
    limit = f"maxconn {proxy.max_in_flight} " if proxy.max_in_flight else ""
    return f"{limit}check inter {_format_time(proxy.check_interval_s)} fall 2 rise 2"


def _list_servers(topology: Topology, service: ChainService) -> Iterator[str]:
    exposure = service.expose or Exposure("NodePort", ())
    port = get_node_port(service.role, exposure, list_apis(service.role)[0], service.extra_ports)
    for name in dict.fromkeys(service.machines):
        address = topology.machine(name).address
        host = f"[{address}]" if ":" in address else address or name
        # Without `none`, a name that does not resolve keeps HAProxy from starting.
        resolution = [] if address else ["init-addr libc,none"]
        yield " ".join([f"server {name} {host}:{port}", *resolution])


def _format_section(title: str, lines: Sequence[str]) -> str:
    return f"{title}\n" + "".join(f"    {line}\n" for line in lines)


def _format_time(seconds: float) -> str:
    """HAProxy takes whole numbers up to 2^31 - 1 ms, and 0 would mean no limit."""
    return f"{min(math.ceil(round(1000 * seconds, 6)), 2**31 - 1)}ms"
