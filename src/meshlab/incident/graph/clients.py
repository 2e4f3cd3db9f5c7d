"""Find the Services that workloads are configured to call, and those that their logs fail to reach."""

from __future__ import annotations

import math
import re
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple

from meshlab.incident.graph.interface import Line
from meshlab.incident.graph.logs import ERROR_LEVELS, LogIndex, Message, ProgramLog
from meshlab.incident.graph.objects import ObjectIndex
from meshlab.model.parsing.coercion import as_mappings, as_string
from meshlab.model.snapshot import Record

RECENT_S = 600.0
"""The maximum age of a logged error at capture time. Older errors are ignored."""
MIN_ONGOING_LINES, MIN_ONGOING_S = 5, 20.0
"""Clients that start before their servers log connection errors for less long than this."""
QUOTED_LINES = 4
"""The lines of a message that are searched for addresses. One message can name several."""

_CONNECTION_ERROR_PATTERN = re.compile(
    r"connection ?(?:refused|reset|timed? ?out)|(?:unable|failed) ?to ?connect|could not connect|no route to host"
    r"|i/o timeout|connect timed out|ECONNREFUSED|ETIMEDOUT|EHOSTUNREACH|no endpoints available|dial tcp"
    r"|no such host|UnknownHost|ENOTFOUND|not (?:resolve|translate) host|resolution failed|host not found",
    re.IGNORECASE,
)
_UNRESOLVED_PATTERN = re.compile(
    r"lookup ([\w.-]+)(?: on \S+)?: no such host"
    r"|(?:UnknownHostException:|ENOTFOUND|resolve host:?|translate host name|resolution failed for"
    r"|host not found in upstream) \W{0,3}([\w.-]+)",
    re.IGNORECASE,
)
_ADDRESS_PATTERN = re.compile(r"(?<![\w.-])([a-z0-9][a-z0-9.-]{0,252}):(\d{1,5})\b")
_SERVICE_NAME_PATTERN = re.compile(r"([a-z][a-z0-9-]*)(?:\.([a-z0-9-]+)(\.svc(?:\.cluster\.local)?)?)?\.?")
_WEBHOOK_SERVICE_PATTERN = re.compile(r"https://([\w.-]+\.svc)\b")


class Address(NamedTuple):
    """A Service's namespace and name, and a port (0 if none is stated). The Service need not exist."""

    namespace: str
    name: str
    port: int = 0


class Setting(NamedTuple):
    """An environment variable of a workload that holds the address of a Service."""

    workload: Record
    address: Address
    line: Line


class ClientError(NamedTuple):
    """A recent error in the log of a pod or controller that names a Service.

    `is_ongoing` means that it is sustained and continues to the end of the log.
    """

    client: Record
    address: Address
    line: Line
    is_unresolved: bool
    is_ongoing: bool


@dataclass(frozen=True)
class Clients:
    """The references from workloads to Services."""

    objects: ObjectIndex
    logs: LogIndex

    @cached_property
    def _services_by_ip(self) -> dict[str, Record]:
        services = self.objects.snapshot.get_records("Service")
        return {as_string(self.objects.get(service, "spec", "clusterIP")): service for service in services}

    def resolve(self, host: str, port: int, namespace: str) -> Address | None:
        """Return the Service that a pod of `namespace` means by a host; None if that is outside the cluster."""
        if service := self._services_by_ip.get(host):
            return Address(service.namespace, service.name, port)
        match = _SERVICE_NAME_PATTERN.fullmatch(host)
        if match is None or host == "localhost":
            return None
        name, other_namespace, suffix = match.groups()
        if (
            other_namespace
            and not suffix
            and not self.objects.snapshot.get_records("Service", other_namespace)
        ):
            return None
        return Address(other_namespace or namespace, name, port)

    def find_service(self, address: Address) -> Record | None:
        return self.objects.find("Service", address.namespace, address.name)

    def find_addresses(self, text: str, namespace: str) -> list[tuple[Address, bool]]:
        """Return the Services that a connection error names, each with whether its name did not resolve."""
        if not _CONNECTION_ERROR_PATTERN.search(text):
            return []
        if unresolved := _UNRESOLVED_PATTERN.search(text):
            address = self.resolve(unresolved[1] or unresolved[2], 0, namespace)
            return [(address, True)] if address else []
        hosts = [(host, int(port)) for host, port in _ADDRESS_PATTERN.findall(text)]
        hosts += [(host, 0) for host in _WEBHOOK_SERVICE_PATTERN.findall(text)]
        addresses = (self.resolve(host, port, namespace) for host, port in dict.fromkeys(hosts))
        return [(address, False) for address in addresses if address]

    @cached_property
    def settings(self) -> list[Setting]:
        """The addresses in the environment of each workload that has pods."""
        settings: dict[tuple[Record, str], Setting] = {}
        for record in (*self.objects.pods, *self.objects.controllers):
            workload = self.objects.get_workload(record)
            containers = self.objects.get_containers(record) if self.objects.get_pods(workload) else []
            for variable in (
                variable for container in containers for variable in as_mappings(container.get("env"))
            ):
                host, _, port = as_string(variable.get("address")).partition(":")
                name = as_string(variable.get("name"))
                if not host or (workload, name) in settings:
                    continue
                if address := self.resolve(host, int(port) if port.isdecimal() else 0, record.namespace):
                    line = Line(record.source, f"{name}={variable['address']}")
                    settings[workload, name] = Setting(workload, address, line)
        return list(settings.values())

    @cached_property
    def errors(self) -> list[ClientError]:
        """The recent connection errors of all pods, the ongoing ones first."""
        candidates = [
            (log, message)
            for log, message in self._iter_recent_messages()
            if _CONNECTION_ERROR_PATTERN.search(message.template.text)
        ]
        places = [
            (log, message, f"{log.file}:{number}")
            for log, message in candidates
            for number in reversed(message.lines[-QUOTED_LINES:])
        ]
        texts = self.logs.read_lines([place for _, _, place in places])
        errors: dict[tuple[Record, Address, bool], ClientError] = {}
        for log, message, place in places:
            assert log.owner is not None
            is_ongoing = self._is_ongoing(log, message)
            for address, is_unresolved in self.find_addresses(texts.get(place, ""), log.owner.namespace):
                error = ClientError(log.owner, address, Line(place, texts[place]), is_unresolved, is_ongoing)
                errors.setdefault((log.owner, address, is_ongoing), error)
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
            and self._is_repeating(log, message)
        }

    def _iter_recent_messages(self) -> Iterator[tuple[ProgramLog, Message]]:
        if not self._services_by_ip:
            return
        for log in self.logs.logs:
            if log.owner is not None and log.owner.kind != "TalosService":
                for message in self.logs.get_messages(log):
                    if not self.objects.capture.at - message.times[-1] > RECENT_S:
                        yield log, message

    def _is_repeating(self, log: ProgramLog, message: Message) -> bool:
        """Return whether a message is still being repeated when its log ends."""
        if len(message.lines) < MIN_ONGOING_LINES:
            return False
        intervals = len(message.lines) - 1
        if math.isnan(message.times[0]):
            lines_after = self.logs.get_messages(log)[-1].lines[-1] - message.lines[-1]
            return lines_after <= 3 * (message.lines[-1] - message.lines[0]) / intervals
        interval_s = (message.times[-1] - message.times[0]) / intervals
        if self.objects.capture.at - message.times[-1] > max(3 * MIN_ONGOING_S, 3 * interval_s):
            return False
        return self.logs.get_end_time(log) - message.times[-1] <= max(MIN_ONGOING_S / 4, 3 * interval_s)

    def _is_ongoing(self, log: ProgramLog, message: Message) -> bool:
        return self._is_repeating(log, message) and not message.times[-1] - message.times[0] < MIN_ONGOING_S
