"""Decide which failing objects depend on which others.

An object depends on another only if that can explain how it fails. A pod that cannot pull its image does not
depend on a failing etcd member.
"""

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from functools import cached_property

from meshlab.base.parsing.coercion import as_mapping, as_strings
from meshlab.importers.snapshot.health import unix_time
from meshlab.importers.snapshot.services import ServiceAddress
from meshlab.incident.detect.bursts import group_by
from meshlab.incident.detect.capture import CONTROLLER_CHECKS, POD_CHECKS
from meshlab.incident.graph.clients import (
    GENERIC_NAMES,
    LOOKUP_ERROR_PATTERN,
    RECENT_S,
    REMOTE_ERROR_PATTERN,
    Clients,
)
from meshlab.incident.graph.finished import OWN_LIMIT_PATTERN
from meshlab.incident.graph.interface import ERRORS, Failure
from meshlab.incident.graph.objects import ONSET_S, SETTLE_S, ObjectIndex
from meshlab.incident.graph.workloads import is_ignored_by_scheduler, list_claims
from meshlab.incident.parse.patterns import lazy_regex

_SERVICE_DEPENDENCIES = {
    "kubelet": ("cri", "containerd"),
    "etcd": ("cri", "containerd"),
    "apid": ("containerd",),
    "trustd": ("containerd",),
}
"""The Talos services that each service runs on (talos, internal/app/machined/pkg/system/services)."""
_NODE_SERVICES = ("kubelet", "cri", "containerd")
_CNI_POD_PATTERN = lazy_regex(
    r"cilium|calico-node|flannel|weave-net|kube-router|aws-node|antrea-agent|canal|kube-ovn"
)
_ETCD_PATTERN = lazy_regex(r"etcd|:2379\b|storage backend|creating leases|deadline exceeded", re.IGNORECASE)
_API_PATTERN = lazy_regex(
    r":(?:6443|7445)\b|leader ?election|kubernetes\.default|renew lease|(?:lease|leadership) lost|lost (?:lease|leader)"
    r"|etcdserver: |https://\S+/apis/\S+k8s\.io/|:443/api/v1/namespaces/",
    re.IGNORECASE,
)
_FORBIDDEN_PATTERN = lazy_regex(r"is forbidden: User .* cannot ")
"""An RBAC denial, which shows that the API server works."""
_APPLICATION_FAULTS = (
    "container-exits",
    "ends-again",
    "job-failed",
    "pod-not-ready",
    "service-unreachable",
    "lookups-fail",
    "errors-repeat",
    "requests-fail",
)
_PROBE_FAULTS = ("probes-fail", "liveness-fails")
_NODE_TAINT_PATTERN = lazy_regex(
    r"node\.kubernetes\.io/(?:not-ready|unreachable|[a-z]+-pressure)|untolerated taint\(s\)"
)


class Dependencies:
    """The failing objects, indexed so that a lookup costs about as much as the dependencies that it returns."""

    def __init__(self, failures: Sequence[Failure], objects: ObjectIndex, clients: Clients) -> None:
        self._objects = objects
        self._clients = clients
        self._by_kind = group_by(failures, lambda failure: failure.check.kind)
        self._by_node = group_by(failures, lambda failure: (failure.check.kind, failure.check.node))
        self._by_record = group_by(failures, lambda failure: failure.record)
        pods = [failure for failure in failures if failure.kind == "Pod"]
        self._pods_by_workload = group_by(pods, lambda pod: pod.workload)
        self._static_pods = [failure for failure in failures if failure.is_static]
        cni_pods = (pod for pod in pods if _CNI_POD_PATTERN.search(pod.check.name))
        self._cni_pods = group_by(cni_pods, lambda pod: pod.check.node)
        proxies = (pod for pod in pods if pod.check.name.startswith("kube-proxy-"))
        self._proxies = group_by(proxies, lambda pod: pod.check.node)
        references = self._by_kind.get("reference", ())
        self._missing_services = {one.path: one for one in references if one.kind == "Service"}
        self._known_nodes = {check.node for check in objects.capture.checks if check.kind == "node"}
        self._responding = {check.node for check in objects.capture.checks if check.kind == "service"}
        self._calls = group_by(clients.errors, lambda error: objects.get_workload(error.client))

    def find(self, failure: Failure) -> list[Failure]:
        """Return the failing objects that a failure depends on directly."""
        finders = {
            **dict.fromkeys(POD_CHECKS, self._find_for_pod),
            **dict.fromkeys(CONTROLLER_CHECKS, self._find_for_controller),
            "machine": self._find_for_machine,
            "service": self._find_for_service,
            "tunnel": self._find_for_tunnel,
            "etcd": self._find_for_etcd_member,
            "apiserver": self._find_for_api,
            "scheduler": self._find_for_scheduler,
            "node": self._find_for_node,
            "seal": self._find_for_vault,
            "autopilot": self._find_for_vault,
            "job": self._find_for_job,
            "eviction": self._find_for_eviction,
            "reference": self._find_for_client,
            "endpoints": self._find_for_endpoints,
        }
        finder = finders.get(failure.check.kind)
        return [other for other in dict.fromkeys(finder(failure) if finder else ()) if other is not failure]

    def _on(self, node: str, *kinds: str) -> list[Failure]:
        return [failure for kind in kinds for failure in self._by_node.get((kind, node), ())] if node else []

    def _find_named(self, kind: str, name: str) -> list[Failure]:
        return [failure for failure in self._by_kind.get(kind, ()) if failure.check.name == name]

    def _find_services(self, node: str, names: Iterable[str]) -> list[Failure]:
        return [failure for failure in self._on(node, "service") if failure.check.name in names]

    def _find_static_pods(self, program: str, node: str = "") -> list[Failure]:
        pods = (pod for pod in self._static_pods if pod.check.name.startswith(program))
        return [pod for pod in pods if node in ("", pod.check.node)]

    def _find_hardware(self, node: str) -> list[Failure]:
        """Return the instance and the machine of a node if they are down, rather than waiting for what they run."""
        machines = [machine for machine in self._on(node, "machine") if not _is_waiting(machine)]
        return self._on(node, "instance") + machines

    def _find_for_machine(self, machine: Failure) -> Iterator[Failure]:
        node = machine.check.node
        yield from self._on(node, "instance")
        if _is_waiting(machine):
            yield from self._on(node, "service", "node")
            yield from self._find_static_pods("", node) if node else ()
            if node not in self._known_nodes:
                yield from self._find_static_pods("kube-apiserver")

    def _find_for_service(self, service: Failure) -> Iterator[Failure]:
        check = service.check
        yield from self._find_hardware(check.node)
        awaited = re.findall(r'service "([\w-]+)"', service.explanation.lines[0].text)
        yield from self._find_services(check.node, (*awaited, *_SERVICE_DEPENDENCIES.get(check.name, ())))
        # A running member fails its health check when the others are down.
        if check.name == "etcd" and check.status == "Unhealthy":
            yield from self._find_stopped_etcd_peers(check.node)

    def _find_stopped_etcd_peers(self, node: str) -> Iterator[Failure]:
        yield from (one for one in self._find_named("service", "etcd") if one.check.status != "Unhealthy")
        for failure in self._by_kind.get("node", ()):
            is_voter = failure.record is not None and self._objects.is_control_plane(failure.record)
            if is_voter and failure.check.node not in (node, *self._responding):
                yield failure

    def _find_for_tunnel(self, tunnel: Failure) -> Iterator[Failure]:
        peer = tunnel.check.name
        yield from self._find_hardware(peer)
        if peer not in self._responding:
            yield from self._on(peer, "node")

    def _find_for_etcd_member(self, member: Failure) -> Iterator[Failure]:
        node = member.check.node
        yield from self._find_hardware(node)
        yield from self._find_services(node, ("etcd",))
        if member.check.status == "no leader":
            yield from self._find_stopped_etcd_peers(node)
            yield from self._on(node, "tunnel")

    def _find_etcd(self, node: str) -> Iterator[Failure]:
        yield from self._find_services(node, ("etcd",))
        yield from self._on(node, "etcd")
        yield from self._find_static_pods("etcd", node)

    def _find_for_api(self, _: Failure) -> Iterator[Failure]:
        yield from self._find_static_pods("kube-apiserver")
        yield from self._find_static_pods("etcd")
        yield from self._by_kind.get("etcd", ())
        yield from self._find_named("service", "etcd")

    def _find_for_scheduler(self, _: Failure) -> list[Failure]:
        return self._find_static_pods("kube-scheduler")

    def _find_for_node(self, failure: Failure) -> Iterator[Failure]:
        node = failure.check.node
        yield from self._find_hardware(node)
        yield from self._find_services(node, _NODE_SERVICES)
        if failure.explanation.fault.id == "network-plugin":
            yield from self._cni_pods.get(node, ())
        elif failure.explanation.fault.id == "node-unreachable" and node in self._responding:
            yield from self._on(node, "tunnel")

    def _find_for_vault(self, failure: Failure) -> Iterator[Failure]:
        yield from self._find_host(failure.check.node)
        if failure.check.kind == "autopilot":
            yield from self._find_named("seal", failure.check.name)

    def _find_host(self, node: str) -> Iterator[Failure]:
        yield from self._on(node, "node", "instance")
        if node not in self._known_nodes:
            yield from self._find_hardware(node)
            yield from self._find_services(node, _NODE_SERVICES)

    def _find_for_pod(self, pod: Failure) -> Iterator[Failure]:
        node = pod.check.node
        explanation = pod.explanation
        text = explanation.text
        is_cni = pod in self._cni_pods.get(node, ())
        hosts = list(self._find_host(node))
        # Static pods and the CNI agent start before their node is Ready, so a missing CNI does not stop them.
        if (pod.is_static or is_cni) and pod.check.status != "NodeNotReady":
            hosts = [host for host in hosts if host.explanation.fault.id != "network-plugin"]
        yield from hosts
        is_unscheduled = not node and pod.record and not self._objects.get_node(pod.record)
        if is_unscheduled and explanation.role == "symptom":
            yield from self._by_kind.get("node", ())
        if pod.check.name.startswith("kube-apiserver"):
            if explanation.role != "cause" or _ETCD_PATTERN.search(explanation.lines[0].text):
                yield from self._find_etcd(node)
        elif self.fails_on_api(pod):
            yield from self._find_for_api(pod)
            yield from self._by_kind.get("apiserver", ())
        if explanation.fault.id in ("network-plugin", "addresses-used-up") and not is_cni:
            yield from self._cni_pods.get(node, ())
        if explanation.fault.id == "no-place" and _NODE_TAINT_PATTERN.search(text):
            yield from (*self._by_kind.get("node", ()), *self._by_kind.get("pressure", ()))
        if pod.record and is_ignored_by_scheduler(pod.record, self._objects):
            yield from self._by_kind.get("scheduler", ())
        for claim in list_claims(pod, self._objects):
            yield from self._by_record.get(claim, ())
        yield from self._find_named("seal", pod.check.name)
        if explanation.role != "cause":
            yield from self._find_evictions(pod)
        yield from self._find_for_client(pod)

    def fails_on_api(self, failure: Failure) -> bool:
        """Return whether a pod's error is about the API server or etcd, or it is their client and states no reason."""
        explanation = failure.explanation
        name = failure.check.name
        if failure.kind != "Pod" or (failure.is_static and name.startswith("etcd")):
            return False
        if failure.is_static and explanation.role != "cause":
            return True
        if name.startswith("kube-apiserver"):
            return bool(_ETCD_PATTERN.search(explanation.lines[0].text))
        if _FORBIDDEN_PATTERN.search(explanation.lines[0].text):
            return False
        names_api = any(address[:2] == ("default", "kubernetes") for address in self.list_named(failure))
        return names_api or bool(_API_PATTERN.search(explanation.text))

    def list_named(self, failure: Failure) -> list[ServiceAddress]:
        """Return the Services that an object's explanation, or the log of an unready pod, fails on."""
        if failure.record is None:
            return []
        addresses = [
            address
            for text in list_own_errors(failure)
            for address, _ in self._clients.find_addresses(text, failure.record)
        ]
        if failure.workload and failure.explanation.role != "cause":
            addresses += [
                error.address for error in self._calls.get(failure.workload, ()) if error.is_ongoing
            ]
        return list(dict.fromkeys(addresses))

    def find_needed(self, failure: Failure) -> list[Failure]:
        """Return the failing Services that a pod is configured to need, whether or not they explain how it fails."""
        if failure.record is None or failure.kind != "Pod" or failure.is_static:
            return []
        needed = self._clients.list_needed(failure.record)
        return [other for address in needed for other in self._find_outage(address, failure)]

    def _find_for_client(self, client: Failure) -> Iterator[Failure]:
        if not is_application_failure(client):
            return
        text = " ".join(list_own_errors(client))
        named = self.list_named(client)
        if LOOKUP_ERROR_PATTERN.search(text):
            yield from self._find_outage(self._clients.dns, client)
        yield from self._find_called_services(client, named)
        yield from self._find_erring_servers(client, named, text)
        if not named:
            yield from self._find_named_programs(client, text)
        is_remote = bool(REMOTE_ERROR_PATTERN.search(text))
        if is_remote:
            agents = (*self._proxies.get(client.check.node, ()), *self._cni_pods.get(client.check.node, ()))
            yield from (
                agent for agent in agents if not (agent.is_dormant or client.is_static or client in agents)
            )
        is_external = client.record and self._clients.find_external_hosts(text, client.record)
        if named or (is_remote and not is_external) or client.explanation.role != "cause":
            yield from self.find_needed(client)

    def _find_erring_servers(
        self, client: Failure, named: list[ServiceAddress], text: str
    ) -> Iterator[Failure]:
        """Yield the Ready pods that repeat errors behind the Services that a client's error can be about."""
        if client.record is None:
            return
        addresses = [one for one in named if client.record not in self._clients.list_servers(one)]
        addresses = addresses or self._clients.list_described(text, client.record)
        if not addresses and (client.explanation.role != "cause" or REMOTE_ERROR_PATTERN.search(text)):
            addresses = self._clients.list_configured(client.record)
        # A proxy or connection pool passes errors on without logging them.
        proxies = [server for address in addresses for server in self._clients.list_servers(address)[:1]]
        for address in (*addresses, *(one for proxy in proxies for one in self._clients.list_needed(proxy))):
            for server in self._clients.list_servers(address):
                for failure in self._by_record.get(server, ()):
                    is_erring = failure.check.kind in (ERRORS, "reference")
                    if is_erring and failure.workload is not client.workload and _coincide(client, failure):
                        yield failure

    def is_provoked(self, server: Failure, client: Failure) -> bool:
        """Return whether the errors of a Ready server began with a new pod of a client, as after a bad password."""
        if server.check.kind != ERRORS or server.record is None or client.record is None:
            return False
        onset = server.check.since
        created = unix_time(client.record.get("metadata", "creationTimestamp"))
        if client.kind != "Pod" or not (onset and created) or server.explanation.role == "cause":
            return False
        # A client that had been Ready for a while had worked with this server.
        health = client.record.health
        if health.state == "up" and health.since and created <= health.since < onset - SETTLE_S / 3:
            return False
        is_new = created > self._objects.get_last_change(server.record) + SETTLE_S
        return is_new and 0 <= onset - created <= ONSET_S

    def _find_named_programs(self, client: Failure, text: str) -> Iterator[Failure]:
        """Yield the failing StatefulSet pods whose program an error names, as that of a Redis client does."""
        if client.workload is None or client.workload.kind == "StatefulSet":
            return
        for word in sorted(set(re.findall(r"[a-z]{4,}", text.lower())) - set(client.check.name.split("-"))):
            yield from self._stateful_programs.get((client.check.namespace, word), ())

    @cached_property
    def _stateful_programs(self) -> dict[tuple[str, str], list[Failure]]:
        """The failing pods of StatefulSets, by their namespace and the container that they are named after."""
        programs: dict[tuple[str, str], list[Failure]] = {}
        for pod in self._by_kind.get("pod", ()):
            if pod.record and pod.workload and pod.workload.kind == "StatefulSet":
                containers = {
                    str(container.get("name")) for container in self._objects.get_containers(pod.record)
                }
                for name in containers.intersection(pod.check.name.split("-")) - GENERIC_NAMES:
                    programs.setdefault((pod.check.namespace, name), []).append(pod)
        return programs

    def _find_outage(self, address: ServiceAddress, client: Failure) -> list[Failure]:
        """Return the failures because of which an address does not serve, unless the client is behind it."""
        servers = self._clients.list_servers(address)
        if client.record in servers:
            return []
        service = self._clients.find_service(address)
        if service and (failures := self._by_record.get(service)):
            return failures
        if missing := self._missing_services.get(f"{address.namespace}/{address.name}"):
            return [missing]
        if any(server.kind == "Pod" and self._objects.is_up(server) for server in servers):
            return []
        return [failure for server in servers for failure in self._by_record.get(server, ())]

    def _find_called_services(
        self, client: Failure, addresses: Sequence[ServiceAddress]
    ) -> Iterator[Failure]:
        """Yield the failures of the Services that an error names. One failing replica can explain it."""
        for address in addresses:
            yield from self._find_outage(address, client)
            servers = self._clients.list_servers(address)
            if client.record not in servers:
                failures = (one for server in servers for one in self._by_record.get(server, ()))
                outages = (one for one in failures if one.check.kind != ERRORS)
                yield from (one for one in outages if not one.is_dormant or one.kind == "Pod")
        if addresses and client.workload:
            yield from (
                one for one in self._by_record.get(client.workload, ()) if one.check.kind == "reference"
            )

    def _find_for_job(self, job: Failure) -> list[Failure]:
        return self._pods_by_workload.get(job.record, [])

    def _find_for_eviction(self, eviction: Failure) -> list[Failure]:
        if OWN_LIMIT_PATTERN.search(eviction.explanation.text):
            return []
        return self._on(eviction.check.node, "pressure")

    def _find_evictions(self, failure: Failure) -> list[Failure]:
        return [one for one in self._by_record.get(failure.workload, ()) if one.check.kind == "eviction"]

    def _find_for_controller(self, controller: Failure) -> Iterator[Failure]:
        explanation = controller.explanation
        if explanation.role != "symptom":
            yield from self._find_called_services(controller, self.list_named(controller))
            return
        pods = [*self._pods_by_workload.get(controller.record, ()), *self._find_evictions(controller)]
        yield from pods
        if not pods:
            yield from self._by_kind.get("node", ())
            yield from self._find_static_pods("kube-controller-manager")

    def _find_for_endpoints(self, service: Failure) -> Iterator[Failure]:
        if service.record is None or service.check.status != "no endpoints":
            return
        targets = self._objects.find_targets(service.record)
        selector = as_mapping(service.record.get("spec", "selector"))
        if not targets and len(selector) > 1:
            # A Service for a role, such as the active server, is empty while no pod can take that role.
            matches = Counter(
                record
                for label in selector.items()
                for record in self._objects.get_labelled(service.record.namespace, *label)
            )
            targets = [record for record, count in matches.items() if count == len(selector) - 1]
        for target in targets:
            yield from self._by_record.get(target, ())


def is_application_failure(failure: Failure) -> bool:
    """Return whether a program ran and failed in a way that one of its dependencies can cause."""
    explanation = failure.explanation
    if explanation.fault.id in _PROBE_FAULTS:
        return explanation.role != "cause"
    return explanation.fault.id in _APPLICATION_FAULTS and not _FORBIDDEN_PATTERN.search(
        explanation.lines[0].text
    )


def list_own_errors(failure: Failure) -> list[str]:
    """Return the lines of an explanation without the results of probes, which only name the pod itself."""
    texts = (line.text for line in failure.explanation.lines)
    return [text for text in texts if not text.startswith(("Unhealthy: ", "Killing: "))]


def _coincide(client: Failure, server: Failure) -> bool:
    """Return False if a server had logged its errors for long before the client failed."""
    return not (
        client.check.since and server.check.since and client.check.since - server.check.since > RECENT_S
    )


def _is_waiting(machine: Failure) -> bool:
    """Return whether a machine is up, and reports that something it runs is not ready."""
    record = machine.record
    return record is not None and bool(
        as_strings(record.status.get("unmet")) or "not ready" in machine.check.status
    )
