"""Find broken references between clients, Services and pods.

Healthy clusters have such references too: a leftover Service, or a variable that nothing reads. One counts as a
failure if it cannot be intended, or if a client is seen to fail on it. The others are only listed.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from difflib import get_close_matches
from functools import cached_property
from typing import Any

from meshlab.base.parsing.coercion import as_mapping, as_mappings, dig
from meshlab.importers.snapshot import Detail, Record
from meshlab.importers.snapshot.services import ServiceAddress
from meshlab.incident.detect.bursts import group_by
from meshlab.incident.detect.capture import StatusCheck
from meshlab.incident.detect.formatting import join_names, summarize_names
from meshlab.incident.graph.clients import LOOKUP_ERROR_PATTERN, ClientError, Clients, Setting
from meshlab.incident.graph.interface import Explanation, Failure, Line, explain
from meshlab.incident.graph.objects import ObjectIndex, guess_workload_name
from meshlab.incident.graph.workloads import build_check

SPEC = "a comparison of the objects"
NO_CLIENT = "no client is seen to fail on it"
SETTLED_AGE_S = 86_400.0
"""An object that has been unused at this age is assumed to be unused on purpose."""
PROPAGATION_S = 10.0
"""Requests can still fail for this long after a pod became Ready."""
Port = dict[str, Any]


@dataclass
class ServiceFailures:
    """Checks every Service and every reference to one.

    `failing` are the pods and controllers that fail, and `named` the Services that their explanations name.
    """

    objects: ObjectIndex
    clients: Clients
    failing: set[Record]
    named: set[tuple[str, str]]
    failures: list[Failure] = field(default_factory=list)
    unused: list[Failure] = field(default_factory=list)
    _labels_known: dict[str, bool] = field(default_factory=dict)

    def find(self) -> None:
        """Fill `failures` and `unused`."""
        for service in self.objects.snapshot.get_records("Service"):
            self._check_service(service)
        for setting in self.clients.settings:
            self._check_setting(setting)
        self._check_unresolved_names()
        self._check_logged_ports()
        self.failures += self._find_unreachable_services()

    @cached_property
    def _errors(self) -> dict[tuple[str, str], list[ClientError]]:
        return group_by(self.clients.errors, lambda error: (error.address.namespace, error.address.name))

    @cached_property
    def _configured(self) -> set[tuple[str, str]]:
        return {(setting.address.namespace, setting.address.name) for setting in self.clients.settings}

    def _find_error(self, namespace: str, name: str, port: int = 0) -> tuple[Line, ...]:
        """Return a line in which a client fails to connect to a Service that exists, if there is one."""
        errors = (error for error in self._errors.get((namespace, name), ()) if not error.is_unresolved)
        return tuple(error.line for error in errors if not port or error.address.port in (0, port))[:1]

    def _add(self, failure: Failure, errors: tuple[Line, ...], *, is_certain: bool) -> None:
        explanation = failure.explanation
        explanation = replace(
            explanation, lines=(*explanation.lines, *errors), caveat="" if errors else NO_CLIENT
        )
        (self.failures if errors or is_certain else self.unused).append(
            replace(failure, explanation=explanation, is_dormant=not errors)
        )

    def _check_service(self, service: Record) -> None:
        selected = self.objects.select(service)
        pods = [record for record in selected if record.kind == "Pod"]
        has_endpoints = self._has_endpoints(service, pods)
        if has_endpoints is False:
            self._explain_missing_endpoints(service, self.objects.find_targets(service))
        if has_endpoints is not False or pods:
            self._check_ports(service, pods or selected)
            self._check_foreign_pods(service, pods)

    def _check_foreign_pods(self, service: Record, pods: list[Record]) -> None:
        """Report a Service that refuses connections and also selects a workload without any of its ports."""
        errors = self._errors.get((service.namespace, service.name), ())
        refusals = [
            error.line for error in errors if error.is_ongoing and "refused" in error.line.text.lower()
        ]
        # A pod that lacks a named target port gets no endpoint.
        ports = as_mappings(service.get("spec", "ports"))
        ports = [port for port in ports if isinstance(port.get("targetPort"), int)]
        serves = {}
        for pod in pods if refusals else ():
            declared = [
                port for one in self.objects.get_containers(pod) for port in as_mappings(one.get("ports"))
            ]
            serves[self.objects.get_workload(pod)] = any(_is_declared(port, declared, True) for port in ports)
        foreign = [f"{workload.kind} {workload.name}" for workload in serves if not serves[workload]]
        if foreign and any(serves.values()):
            text = f"its selector also matches {summarize_names(foreign, 2)}"
            explanation = explain("service-port", Line(service.source, text), source=SPEC, detail=text)
            failure = Failure(
                "Service", build_check("endpoints", service, "wrong pods"), explanation, service
            )
            self._add(failure, (refusals[0],), is_certain=True)

    def _has_endpoints(self, service: Record, pods: list[Record]) -> bool | None:
        """Return whether a Service has a ready endpoint; None if that is unknown or it needs none."""
        get = self.objects.get
        if get(service, "spec", "type") == "ExternalName":
            return None
        if any(map(self.objects.is_up, pods)):
            return True
        endpoints = self.objects.find("Endpoints", service.namespace, service.name)
        reports = [get(record, "status", "hasEndpoints") for record in (service, endpoints) if record]
        if reports := [report for report in reports if report is not None]:
            return any(reports)
        is_computable = self._are_labels_known(service.namespace) and get(service, "spec", "selector")
        return False if is_computable else None

    def _are_labels_known(self, namespace: str) -> bool:
        if namespace not in self._labels_known:
            pods = self.objects.list_records("Pod", namespace)
            self._labels_known[namespace] = self.objects.is_listed("Pod", namespace) and all(
                pod.detail >= Detail.DESCRIBED or self.objects.get_labels(pod) for pod in pods
            )
        return self._labels_known[namespace]

    def _explain_missing_endpoints(self, service: Record, selected: list[Record]) -> None:
        selector = as_mapping(self.objects.get(service, "spec", "selector"))
        intended = self._find_intended_workload(service)
        errors = self._find_error(service.namespace, service.name)
        key = service.namespace, service.name
        is_dns = key == self.clients.dns[:2]
        if is_dns and not errors:
            errors = tuple(error.line for error in self.clients.errors if error.is_unresolved)[:1]
        is_used = is_dns or key in self._configured or key in self.named
        check = build_check("endpoints", service, "no endpoints")
        idle = [record for record in selected if record.kind != "Pod" and record.get("spec", "replicas") == 0]
        if not self.failing.isdisjoint(selected):
            line = Line(service.source, "none of its pods is ready")
            self.failures.append(
                Failure("Service", check, explain("no-endpoints", line, source=SPEC), service)
            )
        elif idle and len(idle) == len(selected):
            line = Line(idle[0].source, f"{idle[0].kind} {idle[0].name} has 0 replicas")
            explanation = explain(
                "zero-replicas", line, source="its spec", detail=f"Service {service.name} has no endpoints"
            )
            failure = Failure(
                idle[0].kind, build_check("reference", idle[0], "0 replicas"), explanation, idle[0]
            )
            is_intended = self._is_autoscaled(idle[0]) or (not is_used and self._has_long_been_idle(idle[0]))
            self._add(failure, errors, is_certain=not is_intended)
        elif not selected:
            text = f"no pod matches the selector {_format_labels(selector)}" if selector else "no endpoints"
            if intended and (labels := self.objects.get_labels(intended)):
                text += f"; the pods of {intended.kind} {intended.name} have {_format_labels(labels)}"
            elif selector and not intended and self.objects.is_listed("Deployment", service.namespace):
                text += "; no workload is named after it"
            explanation = explain("no-endpoints", Line(service.source, text), source=SPEC)
            is_certain = is_used or (intended is not None and not self._may_be_empty(service, selector))
            self._add(Failure("Service", check, explanation, service), errors, is_certain=is_certain)
        elif intended and not self.objects.select(service) and intended.health.state == "up":
            line = Line(service.source, f"no endpoints, although {intended.kind} {intended.name} is ready")
            failure = Failure("Service", check, explain("no-endpoints", line, source=SPEC), service)
            self._add(failure, errors, is_certain=True)

    def _is_autoscaled(self, controller: Record) -> bool:
        """Return whether an operator or an autoscaler may have stopped a controller."""
        scalers = self.objects.snapshot.get_records("ScaledObject", controller.namespace)
        return bool(controller.owner) or any(
            scaler.get("spec", "scaleTargetRef", "name") == controller.name for scaler in scalers
        )

    def _has_long_been_idle(self, controller: Record) -> bool:
        """Return whether a controller is old, and was scaled down before the oldest Event that is still stored."""
        age_s = self.objects.get_object_age(controller)
        return (
            age_s is not None
            and age_s > SETTLED_AGE_S
            and self.objects.snapshot.covers("Event", controller.namespace)
            and not self.objects.list_events(controller)
        )

    def _find_intended_workload(self, service: Record) -> Record | None:
        """Return the workload that a Service is named after."""
        names = service.name, service.name.removesuffix("-svc").removesuffix("-service")
        for name in names:
            if controller := self.objects.find_controller_named(service.namespace, name):
                return controller
        if self.objects.select(service):
            return None
        for pod in self.objects.list_records("Pod", service.namespace):
            is_named = guess_workload_name(pod.name) in names
            if is_named and pod.health.state == "up" and self.objects.get_labels(pod):
                return self.objects.get_workload(pod)
        return None

    def _may_be_empty(self, service: Record, selector: dict[str, Any]) -> bool:
        """Return whether a Service often has no endpoints in a healthy cluster: a scrape target or an operator's."""
        return self.objects.get(service, "spec", "clusterIP") == "None" or bool(service.owner) or not selector

    def _check_ports(self, service: Record, targets: list[Record]) -> None:
        ports = [port for port in as_mappings(service.get("spec", "ports")) if port.get("targetPort")]
        per_target = [self.objects.get_containers(target) for target in targets]
        containers = [container for containers in per_target for container in containers]
        declared = [port for container in containers for port in as_mappings(container.get("ports"))]
        if not (ports and all(per_target) and any(port.get("containerPort") for port in declared)):
            return
        has_names = all(target.detail == Detail.FULL for target in targets)
        without_target = service.status.get("portsWithoutTarget") or ()
        wrong = [
            port
            for port in ports
            if port.get("port") in without_target or not _is_declared(port, declared, has_names)
        ]
        if not wrong:
            return
        offered = join_names(dict.fromkeys(_format_port(port, "containerPort") for port in declared))
        target = _format_port(wrong[0], "targetPort")
        text = f"port {wrong[0].get('port')} targets {target}, but its pods declare {offered}"
        explanation = explain("service-port", Line(service.source, text), source=SPEC)
        failure = Failure("Service", build_check("endpoints", service, "wrong port"), explanation, service)
        # Declaring a port is optional, so the pods may listen on others.
        is_main = self.objects.get_workload(targets[0]).name == service.name
        is_used = (service.namespace, service.name) in self._configured
        declares_all = all(container.get("ports") for container in containers)
        is_certain = len(wrong) == len(ports) and declares_all and (is_main or is_used)
        errors = self._find_error(service.namespace, service.name, wrong[0].get("port") or 0)
        self._add(failure, errors, is_certain=is_certain)

    def _check_setting(self, setting: Setting) -> None:
        workload, address, line, is_in_file = setting
        service = self.clients.find_service(address)
        errors = self._errors.get((address.namespace, address.name), [])
        if service is not None:
            if not (detail := self._describe_missing_port(service, address.port)):
                return
            lines = self._find_error(address.namespace, address.name, address.port)
            # A workload's own address is often a default for links, which it never calls.
            is_own = workload in map(self.objects.get_workload, self.objects.select(service))
            is_certain = not is_own and (
                not is_in_file or workload.namespace in self.clients.namespaces_with_errors
            )
        elif not self.objects.is_listed("Service", address.namespace):
            return
        elif self.objects.find_controller_named(address.namespace, address.name):
            if address.port or errors:
                self._add_missing_service(address, (line, *(error.line for error in errors[:1])))
            return
        else:
            similar = self._find_similar_service(address)
            if not (similar or errors):
                return
            detail = f"no Service is named {address.name}" + (
                f" (did you mean {similar}?)" if similar else ""
            )
            lines = tuple(error.line for error in errors[:1])
            intended = self.objects.find("Service", address.namespace, similar)
            has_port = intended is not None and address.port in _list_ports(intended)
            is_certain = has_port or workload.namespace in self.clients.namespaces_with_errors
        explanation = explain("wrong-address", line, source=SPEC, detail=detail)
        failure = Failure(
            workload.kind, build_check("reference", workload, "wrong address"), explanation, workload
        )
        self._add(failure, lines, is_certain=is_certain)

    def _describe_missing_port(self, service: Record, port: int) -> str:
        ports = _list_ports(service)
        is_headless = self.objects.get(service, "spec", "clusterIP") in (None, "None")
        if is_headless or not port or not ports or port in ports:
            return ""
        return f"Service {service.name} has no port {port}, only {join_names(map(str, dict.fromkeys(ports)))}"

    def _check_logged_ports(self) -> None:
        """Report the ports that clients fail to connect to and that their Services do not offer."""
        reported = {failure.record for failure in self.failures}
        for error in self.clients.errors:
            workload = self.objects.get_workload(error.client)
            service = self.clients.find_service(error.address)
            is_current = error.is_ongoing or error.address[:2] in self.named
            if service is None or workload in reported or not (is_current and error.is_connection_error):
                continue
            detail = self._describe_missing_port(service, error.address.port)
            if detail and error.client not in self.objects.select(service):
                reported.add(workload)
                self._add_wrong_address(error, detail)

    def _add_wrong_address(self, error: ClientError, detail: str) -> None:
        workload = self.objects.get_workload(error.client)
        explanation = explain("wrong-address", error.line, source="its log", detail=detail)
        check = build_check("reference", workload, "wrong address")
        self.failures.append(Failure(workload.kind, check, explanation, workload))

    def _find_similar_service(self, address: ServiceAddress) -> str:
        names = [service.name for service in self.objects.list_records("Service", address.namespace)]
        extended = [name for name in names if address.name.startswith(name) or address.name.endswith(name)]
        return next(iter(get_close_matches(address.name, names, 1, 0.85)), max(extended, key=len, default=""))

    def _check_unresolved_names(self) -> None:
        """Report the names that clients cannot resolve, although no known variable holds them."""
        for (namespace, name), errors in self._errors.items():
            unresolved = [error for error in errors if error.is_unresolved]
            # A proxy that has reached its server only relays that server's error.
            error = min(unresolved, key=lambda error: not error.is_connection_error, default=None)
            if error is None or (namespace, name) in self._configured:
                continue
            if self.clients.find_service(error.address) or not self.objects.is_listed("Service", namespace):
                continue
            if self.objects.find_controller_named(namespace, name):
                self._add_missing_service(error.address, (error.line,))
            elif unresolved[0].is_ongoing:
                self._add_wrong_address(error, f"no Service is named {name}")

    def _add_missing_service(self, address: ServiceAddress, lines: tuple[Line, ...]) -> None:
        namespace, name, _ = address
        if any(
            (failure.check.status, failure.path) == ("missing", f"{namespace}/{name}")
            for failure in self.failures
        ):
            return
        quota = self.objects.describe_exhausted_quota(namespace, "services", "count/services")
        cited = filter(None, (*lines[::-1], quota))
        explanation = explain("missing-service", *cited, source=SPEC, detail=quota.text if quota else "")
        check = StatusCheck("reference", name, "", False, "missing", None, lines[0].place, namespace)
        self.failures.append(Failure("Service", check, explanation))

    def _find_unreachable_services(self) -> Iterator[Failure]:
        """Yield the clients that keep failing to reach a Service for which no other check finds a fault."""
        explained = {failure.record for failure in self.failures}
        errors = [
            error
            for error in self.clients.errors
            if error.is_ongoing and error.is_connection_error
            if self.objects.get_workload(error.client) not in explained
            if (service := self.clients.find_service(error.address)) and service not in explained
            if (targets := self.objects.select(service)) and self.failing.isdisjoint(targets)
            if not any(error.at < (target.health.since or 0.0) + PROPAGATION_S for target in targets)
        ]
        for workload, own_errors in group_by(
            errors, lambda error: self.objects.get_workload(error.client)
        ).items():
            pods = self.objects.get_pods(workload)
            if self.failing.isdisjoint((workload, *pods)):
                clients = {error.client for error in own_errors}
                nodes = {self.objects.get_node(pod) for pod in pods if pod in clients or workload in clients}
                check = build_check("reference", workload, "cannot connect")
                check = replace(check, node=nodes.pop() if len(nodes) == 1 else "")
                yield Failure(workload.kind, check, _explain_unreachable(own_errors, check.node), workload)


def _explain_unreachable(errors: list[ClientError], node: str) -> Explanation:
    names = summarize_names(sorted({error.address.name for error in errors}), 3)
    is_dns = all(LOOKUP_ERROR_PATTERN.search(error.line.text) for error in errors)
    problem = "cannot be resolved" if is_dns else "unreachable"
    return explain(
        "lookups-fail" if is_dns else "service-unreachable",
        errors[0].line,
        source="its log",
        detail=f"{names} {problem}" + (f" from {node}" if node else ""),
        caveat="only the client's log shows it",
    )


def _is_declared(port: Port, declared: list[Port], has_names: bool) -> bool:
    """Return whether a Service's port has a matching container port. Older descriptions omit port names."""
    target = port["targetPort"]
    if isinstance(target, str) and not has_names and not any(dig(other, "name") for other in declared):
        return True
    return any(
        target in (other.get("containerPort"), other.get("name"))
        and (other.get("protocol") or "TCP") == (port.get("protocol") or "TCP")
        for other in declared
    )


def _list_ports(service: Record) -> list[object]:
    return [port.get("port") for port in as_mappings(service.get("spec", "ports"))]


def _format_port(port: Port, key: str) -> str:
    return f"{port.get(key)}/{port.get('protocol') or 'TCP'}"


def _format_labels(labels: dict[str, Any]) -> str:
    return ",".join(f"{key}={value}" for key, value in labels.items() if not key.endswith("-hash"))
