"""Evaluate the failures of clients whose servers appear healthy or were not checked."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property

from meshlab.importers.snapshot.services import ServiceAddress
from meshlab.incident.detect.capture import StatusCheck
from meshlab.incident.detect.formatting import summarize_names
from meshlab.incident.graph.clients import (
    CONNECTION_ERROR_PATTERN,
    LOOKUP_ERROR_PATTERN,
    REMOTE_ERROR_PATTERN,
    Clients,
)
from meshlab.incident.graph.dependencies import Dependencies, is_application_failure, list_own_errors
from meshlab.incident.graph.interface import ERRORS, Failure, Line, explain
from meshlab.incident.graph.logs import ERROR_LEVELS, quote_messages
from meshlab.incident.graph.objects import ONSET_S, SETTLE_S, guess_workload_name
from meshlab.incident.graph.ready_pods import find_prelude
from meshlab.incident.parse.parsers.fallback import find_status

MIN_SHARED_WORDS = 3


@dataclass(frozen=True)
class ServerChecks:
    """Compares the errors of clients with each other, and with the state of the servers that they call."""

    clients: Clients
    dependencies: Dependencies

    def has_recovered(self, failure: Failure) -> bool:
        """Return whether a pod exited because of a server, and both pass their checks again."""
        if not (failure.is_dormant and failure.check.kind == "container" and failure.record):
            return False
        containers = self.clients.objects.get_containers(failure.record)
        is_probed = any("readinessProbe" in container for container in containers)
        return is_probed and _has_remote_error(failure) and not self.dependencies.find(failure)

    def find_shared_servers(self, roots: Sequence[Failure]) -> Iterator[tuple[Failure, list[Failure]]]:
        """Yield a failure for each address that the errors of clients point to, with those clients."""
        by_address: dict[ServiceAddress, list[Failure]] = defaultdict(list)
        unresolving = [root for root in roots if self._find_failed_lookup(root)]
        if self._point_to_server(unresolving) and not all(root.is_dormant for root in unresolving):
            yield self._build_failure(self.clients.dns, unresolving, "lookups-fail"), unresolving
        for root in filter(is_application_failure, roots):
            if not root.is_dormant and not self.dependencies.fails_on_api(root):
                for address in self._list_suspects(root):
                    by_address[address].append(root)
        explained: set[Failure] = set()
        for address, clients in sorted(by_address.items(), key=lambda pair: (-len(pair[1]), pair[0])):
            if not self._point_to_server(clients) or explained.issuperset(clients):
                continue
            # Clients that fail on several addresses point to the network, as do ready clients on a single node.
            is_ambiguous = sum(others == clients for others in by_address.values()) > 1
            nodes = {client.check.node for client in clients}
            is_local = len(nodes) == 1 and "" not in nodes and all(one.kind != "Pod" for one in clients)
            if not (is_ambiguous or is_local):
                explained.update(clients)
                yield self._build_failure(address, clients), clients

    def _point_to_server(self, clients: Sequence[Failure]) -> bool:
        """Return whether several workloads fail, or a pod that had been working and has not been changed."""
        return _count_workloads(clients) > 1 or any(
            self._had_worked(client) and self._list_implicated(client) for client in clients
        )

    def _had_worked(self, client: Failure) -> bool:
        if client.record is None or client.check.since is None or client.check.kind not in (ERRORS, "pod"):
            return False
        # A probe takes several periods to fail, but an error is logged at once.
        needed_s = SETTLE_S if client.check.kind == ERRORS else 3 * ONSET_S
        return client.check.since - self.clients.objects.get_last_change(client.record) > needed_s

    def _list_implicated(self, client: Failure) -> list[ServiceAddress]:
        """Return the Services that a client's error names. If it had worked, prefer those that changed at its onset."""
        assert client.record is not None
        named = self.dependencies.list_named(client)
        named = [address for address in named if client.record not in self.clients.list_servers(address)]
        if not self._had_worked(client):
            return named
        if client.check.kind == ERRORS:  # Its further lines may only be context.
            in_error = dict(self.clients.find_addresses(client.explanation.lines[0].text, client.record))
            named = [address for address in named if address in in_error]
        own_change = self.clients.objects.get_last_change(client.record)
        changed = [
            address
            for address in self.clients.list_needed(client.record)
            for server in self.clients.list_servers(address)
            if self.clients.objects.changed_at_onset(server, client.check.since, own_change)
        ]
        return (
            changed or named or self.clients.list_described(" ".join(list_own_errors(client)), client.record)
        )

    def _list_suspects(self, client: Failure) -> list[ServiceAddress]:
        """Return the addresses that a client's error can be about. One outside the cluster has no namespace."""
        text = " ".join(list_own_errors(client))
        if client.record is None or LOOKUP_ERROR_PATTERN.search(text):
            return []
        addresses = self._list_implicated(client)
        if not addresses and _has_remote_error(client):
            hosts = self.clients.find_external_hosts(text, client.record)
            addresses = [ServiceAddress("", host) for host in hosts]
            addresses = addresses or self.clients.list_configured(client.record)
            addresses = [address for address in addresses if self._find_server_errors(address)] or addresses
            addresses = addresses or self._find_servers_with_error(client)
        return list(dict.fromkeys(address._replace(port=0) for address in addresses))

    def _find_failed_lookup(self, client: Failure) -> str:
        """Return a Service that a client cannot resolve, although it has a cluster IP; else an empty string."""
        if client.record is None or not is_application_failure(client):
            return ""
        for text in filter(LOOKUP_ERROR_PATTERN.search, list_own_errors(client)):
            for address, _ in self.clients.find_addresses(text, client.record):
                service = self.clients.find_service(address)
                if service and service.get("spec", "clusterIP") not in (None, "", "None"):
                    return service.name
        return ""

    def _find_servers_with_error(self, client: Failure) -> list[ServiceAddress]:
        """Return the Ready workloads that log the last clause of a client's error, without the client's own words."""
        context, _, reason = list_own_errors(client)[0].lower().rstrip(".\"') ").rpartition(": ")
        if len(reason.split()) < MIN_SHARED_WORDS or CONNECTION_ERROR_PATTERN.search(reason):
            return []
        own_words = " ".join(context.split()[-2:])
        messages = self._last_messages_of_ready_pods
        return [address for address, text in messages if reason in text and own_words not in text]

    @cached_property
    def _last_messages_of_ready_pods(self) -> list[tuple[ServiceAddress, str]]:
        logs = self.clients.logs
        return [
            (
                ServiceAddress(log.owner.namespace, guess_workload_name(log.owner.name)),
                message.template.example.lower(),
            )
            for log in logs.logs
            if log.owner and log.owner.kind == "Pod" and log.owner.health.state == "up"
            for message in logs.get_messages(log)[-3:]
        ]

    def _find_server_errors(self, address: ServiceAddress) -> tuple[Line, ...]:
        logs = self.clients.logs
        return quote_messages(
            message
            for server in self.clients.list_servers(address)
            for log in logs.get_logs(server)
            for message in reversed(logs.get_messages(log)[-3:])
            if message.template.level in (*ERROR_LEVELS, "warning")
            or REMOTE_ERROR_PATTERN.search(message.template.example)
        )

    def _build_failure(
        self, address: ServiceAddress, clients: Sequence[Failure], fault: str = "dependency-fails"
    ) -> Failure:
        service = self.clients.find_service(address)
        errors = list_own_errors(clients[0])
        line = min(
            clients[0].explanation.lines,
            key=lambda line: (line.text not in errors, bool(find_status(line.text))),
        )
        names = sorted({guess_workload_name(client.check.name) for client in clients})
        since = min(filter(None, (client.check.since for client in clients)), default=None)
        preludes = quote_messages(
            message
            for server in self.clients.list_servers(address)
            for message in (find_prelude(self.clients.logs, server, since) if since else ())
        )
        lines = line, *(preludes or self._find_server_errors(address))[:1]
        explanation = explain(fault, *lines, source="the log of a client", detail=summarize_names(names, 3))
        namespace, name, _ = address
        check = StatusCheck(
            "reference", name, "", False, "clients fail", since, line.place, namespace, service
        )
        return Failure("Service" if address.namespace else "address", check, explanation, service)

    def find_caveat(self, root: Failure) -> str:
        """Return why a dependency may be to blame for a failure that the object's own error appears to explain."""
        if root.explanation.role != "cause" or not is_application_failure(root):
            return ""
        if name := self._find_failed_lookup(root):
            return f"Service {name} exists, so the cluster DNS or the pod's DNS settings may be the cause"
        if self.dependencies.fails_on_api(root):
            return "its error is about the API server or etcd, which may be the cause"
        if needed := self.dependencies.find_needed(root):
            return f"it needs {needed[0].label}, which also fails"
        if named := self.dependencies.list_named(root):
            return f"its error names {named[0].name}, which may be the cause"
        if _has_remote_error(root):
            return "its error is about a connection, so the server or the network may be the cause"
        for address in self.clients.list_configured(root.record) if root.record else ():
            is_listed = self.clients.objects.is_listed("Pod", address.namespace)
            if not (is_listed or self.clients.list_servers(address)):
                return f"it needs {address.name}, which was not checked"
        return ""


def _count_workloads(failures: Sequence[Failure]) -> int:
    return len({(failure.check.namespace, guess_workload_name(failure.check.name)) for failure in failures})


def _has_remote_error(failure: Failure) -> bool:
    return is_application_failure(failure) and any(map(REMOTE_ERROR_PATTERN.search, list_own_errors(failure)))
