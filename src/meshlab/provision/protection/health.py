"""Evaluate the health checks of the platform profiles, such as Longhorn's and Ceph's, on a live cluster."""

from collections.abc import Iterator
from typing import Any

from meshlab.importers.snapshot import Snapshot
from meshlab.live.kubernetes import KubernetesApi, KubernetesError
from meshlab.model import Topology
from meshlab.model.platform.health_checks import ExpressionError, HealthCheck
from meshlab.provision.protection.rule import Objection
from meshlab.provision.systems.permissions import get_resource_name


def list_health_checks(topology: Topology) -> list[tuple[str, HealthCheck]]:
    """Return the user's and the bundled health checks, each with the name of its profile."""
    profiles = topology.platform.registry.profiles.values()
    return [(profile.name, check) for profile in profiles for check in profile.health_checks]


def list_checked_resources(topology: Topology) -> list[str]:
    """Return the resources that the health checks list, in kubectl notation."""
    checks = (check for _, check in list_health_checks(topology))
    return sorted({get_resource_name(check.kind, check.api_version.rpartition("/")[0]) for check in checks})


def run_health_checks(
    api: KubernetesApi, topology: Topology, snapshot: Snapshot
) -> dict[str, list[Objection]]:
    """Return the objections of each profile whose checks apply to this cluster. `snapshot` has the Nodes.

    Raises
    ------
    KubernetesError
        Objects could not be listed, which never counts as healthy.
    """
    # When any Node's Ready condition last changed. A check's expression reads it as `lastNodeTransition`.
    transition = max((node.health.since or 0.0 for node in snapshot.get_records("Node")), default=0.0)
    objections: dict[str, list[Objection]] = {}
    for profile, check in list_health_checks(topology):
        items = _list_objects(api, check)
        if items:
            objections.setdefault(profile, []).extend(_evaluate(check, items, transition))
        elif not check.optional:
            problem = "the cluster does not serve this kind" if items is None else "no object matches"
            objection = Objection(f"{check.kind} in {check.api_version}", f"{problem}; see profile {profile}")
            objections.setdefault(profile, []).append(objection)
    return objections


def _list_objects(api: KubernetesApi, check: HealthCheck) -> list[dict[str, Any]] | None:
    """Return the selected objects; None if the cluster does not serve their kind."""
    try:
        items = api.list(check.api_version, check.kind, check.namespace or None, labels=check.selector)
    except KubernetesError as error:
        if error.code == 404:
            return None
        raise
    return [item for item in items if check.name in ("", item["metadata"]["name"])]


def _evaluate(check: HealthCheck, items: list[dict[str, Any]], transition: float) -> Iterator[Objection]:
    for item in items:
        metadata = item["metadata"]
        name = "/".join(filter(None, (metadata.get("namespace"), metadata["name"])))
        subject = f"{check.kind} {name}"
        requirement = check.description or " ".join(check.expr.split())
        try:
            if not check.holds_for(item, transition):
                yield Objection(subject, f"required: {requirement}")
        except ExpressionError as error:
            yield Objection(subject, f"required: {requirement}; {error}")
