"""Verify that the user's Prometheus selects meshlab's objects, has loaded the rules, and scrapes every target.

No result blocks the run. meshlab does not own Prometheus, and a repair of the cluster must not depend on it.
"""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from meshlab.base.messages.sanitize import join_truncated
from meshlab.base.parsing.coercion import as_mapping, as_mappings, dig
from meshlab.live.kubernetes import KubernetesApi
from meshlab.live.prometheus_operator import API_VERSION, PrometheusServer
from meshlab.model import LiveError
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import System, VerificationResult, VerificationSubject
from meshlab.provision.systems.permissions import Permission, allow_kubernetes
from meshlab.provision.systems.prometheus.selection import Selectors

NAME = "prometheus"
SELECTED = "Prometheus selects the monitors and alerts"
LOADED = "Prometheus evaluates the alerts"
SCRAPED = "every Prometheus target is up"
_MAX_LISTED = 5


class _Reading(NamedTuple):
    """What is wrong, by rule group or target. `is_pending` if Prometheus may not have loaded or tried one yet."""

    problems: Mapping[str, str]
    is_pending: bool


def expect(builder: PlanBuilder, expectations: Mapping[str, Any]) -> None:
    """Add the checks to a plan's verification.

    Parameters
    ----------
    expectations
        The `namespace`, the name of one of the `objects` of each kind, the names of the rule `groups`, the labels that
        identify each of the `targets`, and the plan's `notice` about the selectors.
    """
    builder.cache[NAME] = expectations


def get_permissions(namespace: str) -> set[Permission]:
    """Return the permissions to read the selectors, and to ask Prometheus through the API server."""
    return (
        allow_kubernetes("list", "prometheuses.monitoring.coreos.com")
        | allow_kubernetes("get", "namespaces", "", namespace)
        | allow_kubernetes("get", "pods/proxy", namespace)
    )


def describe_read_error(error: LiveError) -> str:
    """Return why a check could not run, with the remedy if permissions are missing."""
    if getattr(error, "code", 0) == 403:  # Its text names the user, on whom a plan's hash must not depend.
        return "access is denied, and `meshlab plan --policy` prints the permissions"
    return str(error)


def check_prometheus(context: OperationContext, subject: VerificationSubject) -> Iterator[VerificationResult]:
    """Prometheus evaluates the alerts, and its targets are up."""
    if not (expected := subject.expectations.get(NAME)):
        return
    api = context.connections.kubernetes
    selection, server = _check_selection(api, expected)
    yield selection
    if server is None:
        reason = "no Prometheus is known to select the objects"
        yield from (VerificationResult.skipped(claim, reason) for claim in (LOADED, SCRAPED))
        return
    try:
        rules, targets = _wait_for_reload(context, server, expected)
    except LiveError as error:
        yield from (
            VerificationResult.skipped(claim, describe_read_error(error)) for claim in (LOADED, SCRAPED)
        )
        return
    yield _summarize(LOADED, rules, len(expected["groups"]), "rule groups")
    if expected["targets"]:
        yield _summarize(SCRAPED, targets, len(expected["targets"]), "targets")


def _check_selection(
    api: KubernetesApi, expected: Mapping[str, Any]
) -> tuple[VerificationResult, PrometheusServer | None]:
    namespace = expected["namespace"]
    try:
        selectors = Selectors.read(api, namespace)
        labels = {
            kind: as_mapping(dig(api.get(API_VERSION, kind, name, namespace), "metadata", "labels"))
            for kind, name in expected["objects"].items()
        }
    except LiveError as error:
        return VerificationResult.skipped(SELECTED, describe_read_error(error)), None
    server = selectors.find_server(labels)
    measured = str(server) if server else f"none does. {selectors.describe_fixes(labels)}"
    return VerificationResult(SELECTED, measured, server is not None, required=False), server


def _wait_for_reload(
    context: OperationContext, server: PrometheusServer, expected: Mapping[str, Any]
) -> tuple[_Reading, _Reading]:
    """Read until all is well, or a deadline passes.

    A new configuration reaches Prometheus through the kubelet's volume sync, which can take minutes. A failed scrape
    or evaluation only needs time for its repeat.
    """
    api, timeouts = context.connections.kubernetes, context.target.timeouts
    started_at = time.monotonic()
    has_reported = False
    while True:
        rules = _compare_rule_groups(expected["groups"], server.read_rule_groups(api))
        targets = _compare_targets(expected["targets"], server.read_targets(api))
        limit_s = timeouts.retries * (2 if rules.is_pending or targets.is_pending else 0.5)
        if not (rules.problems or targets.problems) or time.monotonic() - started_at >= limit_s:
            return rules, targets
        if not has_reported:
            context.report_progress(f"waiting for {server} to load the alerts and scrape the targets")
            has_reported = True
        if context.stop.wait(timeouts.poll):
            return rules, targets


def _compare_rule_groups(names: Sequence[str], groups: Sequence[Mapping[str, Any]]) -> _Reading:
    problems = {}
    missing = set(names) - {group.get("name") for group in groups}
    for name in names:
        rules = (
            rule for group in groups if group.get("name") == name for rule in as_mappings(group.get("rules"))
        )
        if name in missing:
            problems[name] = "not loaded"
        elif failed := next((rule for rule in rules if rule.get("health") == "err"), None):
            problems[name] = f"{failed.get('name')} fails: {_shorten(failed.get('lastError'))}"
    return _Reading(problems, bool(missing))


def _compare_targets(expected: Sequence[Mapping[str, str]], targets: Sequence[Mapping[str, Any]]) -> _Reading:
    problems = {}
    is_pending = False
    for labels in expected:
        name = f"{labels['instance']}/{labels.get('container') or labels['job']}"
        matches = [target for target in targets if labels.items() <= as_mapping(target.get("labels")).items()]
        if down := next((target for target in matches if target.get("health") == "down"), None):
            problems[name] = f"down: {_shorten(down.get('lastError'))}"
        elif not any(target.get("health") == "up" for target in matches):
            problems[name] = "not scraped yet" if matches else "not discovered"
            is_pending = True
    return _Reading(problems, is_pending)


def _shorten(message: object) -> str:
    return "".join(filter(str.isprintable, str(message)))[:200]


def _summarize(claim: str, reading: _Reading, total: int, noun: str) -> VerificationResult:
    measured = f"{total - len(reading.problems)} of {total} {noun}"
    if reading.problems:
        details = [f"{name} ({problem})" for name, problem in reading.problems.items()]
        measured += f"; {join_truncated(details, _MAX_LISTED)}"
    return VerificationResult(claim, measured, not reading.problems, required=False)


SYSTEM = System(
    NAME,
    operations=(),
    checks=(check_prometheus,),
    build_expectations=lambda builder: builder.cache.get(NAME),
    check_permissions=lambda expected: get_permissions(expected["namespace"]),
)
