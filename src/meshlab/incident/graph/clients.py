"""Find the Services that workloads are configured to call, and those that their logs fail to reach."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple

from meshlab.base.parsing.coercion import as_mapping, as_mappings, as_number
from meshlab.importers.snapshot import Record
from meshlab.importers.snapshot.services import (
    ServiceAddress,
    ServiceReference,
    ServiceResolver,
    uses_cluster_dns,
)
from meshlab.incident.detect.bursts import group_by
from meshlab.incident.graph.interface import Line
from meshlab.incident.graph.logs import ERROR_LEVELS, LogIndex, Message, ProgramLog
from meshlab.incident.graph.objects import ObjectIndex, guess_workload_name
from meshlab.incident.graph.repeats import is_repeating, is_sustained
from meshlab.incident.parse.patterns import lazy_regex

RECENT_S = 600.0
"""The maximum age of a logged error at capture time. Older errors are ignored."""
QUOTED_LINES = 4
"""The lines of a message that are searched for addresses. One message can name several."""
GENERIC_NAMES = {"server", "main", "node", "worker", "master", "data", "config", "service"}
_WELL_KNOWN_PORTS = {
    3306: "mysql",
    5432: "postgres",
    5672: "amqp",
    6379: "redis",
    6432: "postgres",
    27017: "mongo",
}
_LIBRARY_SERVERS = {
    **dict.fromkeys(("psycopg", "asyncpg", "pq", "pgx", "npgsql", "postgresql", "psql"), "postgres"),
    **dict.fromkeys(("pymysql", "mysqldb", "mariadb"), "mysql"),
    **dict.fromkeys(("pymongo", "mongodb"), "mongo"),
    "pika": "amqp",
}

LOOKUP_ERROR_PATTERN = lazy_regex(
    r"no such host|UnknownHost|ENOTFOUND|EAI_AGAIN|(?:not|n't|to) (?:resolve|translate host)|resolution failed"
    r"|name ?resolution|host not found|bad address '|Name or service not known|getaddrinfo|gaierror"
    r"|\blookup \S+(?: on|:) |Unknown \w* ?server host|dns error",
    re.IGNORECASE,
)
CONNECTION_ERROR_PATTERN = lazy_regex(
    r"connection ?(?:refused|reset|timed? ?out)|(?:unable|failed) ?to ?connect|(?:not|n't) connect|no route to host"
    r"|i/o timeout|connect timed out|ECONNREFUSED|ETIMEDOUT|EHOSTUNREACH|no endpoints available|dial tcp|"
    + LOOKUP_ERROR_PATTERN.pattern,
    re.IGNORECASE,
)
REMOTE_ERROR_PATTERN = lazy_regex(
    r"(?<![a-z_])connect(?:ions?|ing)?(?![a-z_])|Connect(?:ion)?(?:Error|Exception)|timed out"
    r"|timeout (?:expired|exceeded)"
    r"|deadline exceeded|unavailable|unreachable|not (?:reach|respond)|no response|upstream|link failure|broken pipe"
    r"|waiting for|too many clients|number of clients|access denied for|authentication failed|"
    + CONNECTION_ERROR_PATTERN.pattern,
    re.IGNORECASE,
)
"""Words which suggest that an error comes from another program, or from the network path to it."""
_CONNECTED_PATTERN = lazy_regex(r"while reading|[Rr]ead timed out|sent in stderr")
"""Words which show that the client had reached its server."""
_UNRESOLVED_PATTERN = lazy_regex(
    r"lookup ([\w.-]+)(?: on \S+)?: no such host"
    r"|(?:UnknownHostException:|ENOTFOUND|resolve host:?|translate host name|resolution failed for"
    r"|host not found in upstream|bad address|EAI_AGAIN|getaddrinfo for) \W{0,3}([\w.-]+)",
    re.IGNORECASE,
)
_HOST_PATTERN = lazy_regex(
    r"(?P<prefix>//|@|\bhost[=:] ?\W{0,2})?(?<![\w.-])(?P<host>[a-z0-9][a-z0-9.-]{0,252}+)(?!\w)"
    r"(?:(?::|\W{1,4}port[ =])(?P<port>\d{1,5})\b)?"
)
_EXTERNAL_HOST_PATTERN = lazy_regex(
    r"(?!127\.|0\.)\d+(?:\.\d+){3}|(?:[a-z\d-]+\.)+(?!(?:go|py|js|ts|rs|rb|cc|cpp|cs|php|java|ya?ml|conf)$)[a-z]{2,}"
)
"""A routable address or a domain name, but not a source file, whose line number looks like a port."""


class Setting(NamedTuple):
    """A variable, argument or file of a workload that holds the address of a Service."""

    workload: Record
    address: ServiceAddress
    line: Line
    is_in_file: bool = False


class ClientError(NamedTuple):
    """A recent error in the log of a pod or controller that names a Service.

    `is_ongoing` means that it is sustained and continues to the end of the log. `is_connection_error` means that
    the request got no answer. `at` is the Unix time of its last line, or NaN.
    """

    client: Record
    address: ServiceAddress
    line: Line
    is_unresolved: bool
    is_ongoing: bool
    is_connection_error: bool
    at: float


@dataclass(frozen=True)
class Clients:
    """The references from workloads to Services."""

    objects: ObjectIndex
    logs: LogIndex

    @cached_property
    def _resolver(self) -> ServiceResolver:
        return ServiceResolver(self.objects.snapshot)

    def find_service(self, address: ServiceAddress) -> Record | None:
        namespace, name, _ = self._resolver.follow_alias(address)
        return self.objects.find("Service", namespace, name)

    def find_addresses(self, text: str, client: Record) -> list[tuple[ServiceAddress, bool]]:
        """Return the Services that an error of a client names, each with whether its name did not resolve.

        A Service's name can also be an ordinary word. So a bare name counts only if the client is configured with it,
        or if the error is about a connection.
        """
        namespace = client.namespace or "default"
        if unresolved := _UNRESOLVED_PATTERN.search(text):
            address = self._resolver.resolve(unresolved[1] or unresolved[2], 0, namespace)
            return [(address, True)] if address else []
        is_remote = bool(REMOTE_ERROR_PATTERN.search(text))
        configured = {address.name for address in self.list_configured(client)}
        ports: dict[tuple[str, str], int] = {}
        for prefix, word, port in _HOST_PATTERN.findall(text):
            host = word.rstrip(".-")
            address = self._resolver.resolve(host, int(port or 0), namespace)
            if address is None:
                continue
            is_address = bool(prefix or port or "." in host)
            servers = self.list_servers(address)
            if self.find_service(address) or servers:
                is_own_name = self.objects.get_workload(client) in map(self.objects.get_workload, servers)
                is_named = is_address or (not is_own_name and (is_remote or host in configured))
            else:
                is_named = is_address and is_remote
            if is_named:
                ports[address[:2]] = ports.get(address[:2]) or address.port
        return [(ServiceAddress(*key, port), False) for key, port in ports.items()]

    def find_external_hosts(self, text: str, client: Record) -> list[str]:
        """Return the hosts in an error that are not Services, with their ports."""
        return [
            f"{host}:{port}" if port else host
            for prefix, host, port in _HOST_PATTERN.findall(text)
            if (prefix or port) and _EXTERNAL_HOST_PATTERN.fullmatch(host)
            if self._resolver.resolve(host, 0, client.namespace) is None
        ]

    def list_servers(self, address: ServiceAddress) -> list[Record]:
        """Return the pods and controllers behind an address. Without labels, assume the pods that have its name."""
        service = self.find_service(address)
        if service and (targets := self.objects.find_targets(service)):
            return list(dict.fromkeys(part for one in targets for part in (one, *self.objects.get_pods(one))))
        pods = self._pods_by_name.get(address[:2], [])
        return [pod for pod in pods if not (service and self.objects.get_labels(pod))]

    @cached_property
    def _pods_by_name(self) -> dict[tuple[str, str], list[Record]]:
        return group_by(self.objects.pods, lambda pod: (pod.namespace, guess_workload_name(pod.name)))

    @cached_property
    def dns(self) -> ServiceAddress:
        """The Service of the cluster DNS. If none is listed, the name of its usual Deployment."""
        for service in self.objects.snapshot.get_records("Service", "kube-system"):
            if "kube-dns" in (service.name, service.labels.get("k8s-app")):
                return ServiceAddress(service.namespace, service.name)
        return ServiceAddress("kube-system", "coredns")

    @cached_property
    def settings(self) -> list[Setting]:
        """The addresses in the environment and arguments of each workload that has pods."""
        settings: dict[tuple[Record, str, ServiceAddress], Setting] = {}
        for record in (*self.objects.pods, *self.objects.controllers):
            workload = self.objects.get_workload(record)
            for reference in self._list_references(record) if self.objects.get_pods(workload) else ():
                line = Line(record.source, f"{reference.setting}={reference.text}".lstrip("="))
                if config_map := reference.config_map:
                    line = Line(config_map.source, f"{line.text} in ConfigMap {config_map.name}")
                key = workload, reference.setting, reference.address
                settings.setdefault(key, Setting(workload, reference.address, line, reference.kind == "file"))
        return list(settings.values())

    def _list_references(self, record: Record) -> list[ServiceReference]:
        return self._resolver.list_references(record.pod_spec, record.namespace)

    def list_configured(self, client: Record) -> list[ServiceAddress]:
        """Return the Services that a pod or controller is configured to call."""
        return list(dict.fromkeys(reference.address for reference in self._list_references(client)))

    def list_described(self, text: str, client: Record) -> list[ServiceAddress]:
        """Return the configured Services whose program an error names, as the exception of a client library does."""
        text += " ".join(["", *re.findall(r"\b([A-Z][a-z]+)\w*(?:Exception|Error)\b", text)])
        words = {_LIBRARY_SERVERS.get(word, word) for word in re.findall(r"[a-z]{2,}", text.lower())}
        words -= {*client.name.split("-"), client.namespace, *GENERIC_NAMES}
        return [
            address
            for address in self.list_configured(client)
            if not words.isdisjoint(self._list_program_names(address))
        ]

    def _list_program_names(self, address: ServiceAddress) -> list[str]:
        names = [address.name]
        service = self.find_service(address)
        for port in as_mappings(service.get("spec", "ports")) if service else ():
            names.append(_WELL_KNOWN_PORTS.get(int(as_number(port.get("port"))), ""))
        for server in self.list_servers(address)[:1]:
            names += (str(container.get("name")) for container in self.objects.get_containers(server)[:1])
        return re.findall(r"[a-z]{4,}", " ".join(names))

    def list_needed(self, client: Record) -> list[ServiceAddress]:
        """Return the Services that a client needs, directly or through other Services, including the cluster DNS."""
        pending = self.list_configured(client)
        needed = dict.fromkeys([self.dns] if uses_cluster_dns(as_mapping(client.get("spec"))) else [])
        while pending:
            if (address := pending.pop()) not in needed:
                needed[address] = None
                for server in self.list_servers(address)[:1]:
                    pending += self.list_configured(server)
        return list(needed)

    @cached_property
    def errors(self) -> list[ClientError]:
        """The recent errors of all pods that name a Service, the ongoing ones first."""
        candidates = [
            (log, message)
            for log, message in self._iter_recent_messages()
            if message.template.level in ERROR_LEVELS
            or CONNECTION_ERROR_PATTERN.search(message.template.text)
        ]
        places = [
            (log, message, f"{log.file}:{number}")
            for log, message in candidates
            for number in reversed(message.lines[-QUOTED_LINES:])
        ]
        texts = self.logs.read_lines([place for _, _, place in places])
        errors: dict[tuple[Record, ServiceAddress, bool, bool], ClientError] = {}
        for log, message, place in places:
            assert log.owner is not None
            is_repeated = is_repeating(self.logs, log, message, self.objects.capture.at)
            is_ongoing = is_repeated and is_sustained(message)
            line = Line(place, texts.get(place, ""))
            was_connected = _CONNECTED_PATTERN.search(line.text)
            is_unanswered = bool(CONNECTION_ERROR_PATTERN.search(line.text) and not was_connected)
            for address, is_unresolved in self.find_addresses(line.text, log.owner):
                error = ClientError(
                    log.owner, address, line, is_unresolved, is_ongoing, is_unanswered, message.times[-1]
                )
                errors.setdefault((log.owner, address, is_ongoing, is_unanswered), error)
        return sorted(errors.values(), key=lambda error: not error.is_ongoing)

    @cached_property
    def callers(self) -> dict[str, set[str]]:
        """The workloads that keep failing to connect to each Service, both as ``namespace/name``."""
        callers: dict[str, set[str]] = {}
        for error in (error for error in self.errors if error.is_ongoing or not error.is_unresolved):
            workload = self.objects.get_workload(error.client)
            path = f"{error.address.namespace}/{error.address.name}"
            callers.setdefault(path, set()).add(f"{workload.namespace}/{workload.name}")
        return callers

    @cached_property
    def namespaces_with_errors(self) -> set[str]:
        """The namespaces in which some pod keeps logging an error."""
        return {
            log.owner.namespace
            for log, message in self._iter_recent_messages()
            if log.owner
            and message.template.level in (*ERROR_LEVELS, "warning")
            and is_repeating(self.logs, log, message, self.objects.capture.at)
        }

    def _iter_recent_messages(self) -> Iterator[tuple[ProgramLog, Message]]:
        if not self.objects.snapshot.get_records("Service"):
            return
        resolvers = self.list_servers(self.dns)  # The names in their errors are queries, not destinations.
        for log in self.logs.logs:
            if log.owner is not None and log.owner not in resolvers and log.owner.kind != "TalosService":
                for message in self.logs.get_messages(log):
                    if not self.objects.capture.at - message.times[-1] > RECENT_S:
                        yield log, message
