"""Notices about images that are missing, open or may lack a fork, and the refusal of open ones."""

from collections.abc import Iterable, Iterator

from meshlab.base.environment.clock import today
from meshlab.base.messages.sanitize import join_names
from meshlab.live.target import Target
from meshlab.model import InputError, Topology, Workload
from meshlab.model.image_names import OPEN_TAG, is_open_release
from meshlab.model.profiles.clients import get_deployment
from meshlab.model.tables.fork_readiness import ForkReadiness, assess_image, assess_workloads
from meshlab.model.tables.forks import load_forks
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.chains.running import DeployedReplica, parse_chains
from meshlab.provision.systems.kubernetes.images import is_emulated
from meshlab.provision.systems.kubernetes.objects import list_manifests
from meshlab.review.interface import Finding
from meshlab.review.versions import report_readiness

_FIX = f"replace {OPEN_TAG} with a release that has the latest fork (docs/forks.md)"
_NOT_CHECKED = "the clients were not checked for forks"


def describe_missed_forks(plan: Plan, topology: Topology) -> list[str]:
    """Return a notice for each such client. They are not part of the plan, so its hash has no date."""
    if plan.purpose == "destroy":
        return []
    try:
        assessments = list(_assess_planned(plan, topology))
    except InputError as error:
        return [f"warning: {_NOT_CHECKED}: {error}"]
    findings = _report_risks(assessments, topology)
    notices = [f"{finding.severity}: {finding.message}. {finding.fix}" for finding in findings]
    open_names = dict.fromkeys(workload.name for workload, item in assessments if item.verdict == "open")
    if open_names and plan.target != "embedded":
        notices.append(f"real nodes need a release in place of the tag {OPEN_TAG}: {join_names(open_names)}")
    return list(dict.fromkeys(notices))


def describe_exported_forks(topology: Topology) -> list[str]:
    """Return an export's warning for each client that lacks a fork, or may lack a near one."""
    try:
        assessments = assess_workloads(topology)
    except InputError as error:
        return [f"{_NOT_CHECKED}: {error}"]
    findings = _report_risks(assessments, topology)
    return list(dict.fromkeys(f"{finding.message}. {finding.fix}" for finding in findings))


def _report_risks(
    assessments: Iterable[tuple[Workload, ForkReadiness]], topology: Topology
) -> Iterator[Finding]:
    """Yield the warnings and errors, except for unknown releases whose risk the spec accepts."""
    accepted = {risk.rule for risk in topology.accepted_risks}
    for workload, readiness in assessments:
        if readiness.verdict in ("ready", "open"):
            continue
        finding = report_readiness((workload.name,), readiness, today())
        is_confirmed = readiness.verdict == "unknown" and finding.rule in accepted
        if finding.severity != "info" and not is_confirmed:
            yield finding


def _assess_planned(plan: Plan, topology: Topology) -> Iterator[tuple[Workload, ForkReadiness]]:
    """Assess the spec's clients. For an open release, assess the images of the plan, which keeps a running one."""
    for workload, readiness in assess_workloads(topology):
        if readiness.verdict != "open":
            yield workload, readiness
            continue
        is_consensus = readiness.key == "consensus-image"
        client = next(
            item for item in get_deployment(workload).containers if item.is_consensus == is_consensus
        )
        rows = load_forks(topology)
        for replica in _list_replicas(plan):
            if replica.workload == workload.name:
                image = replica.find_image(client)
                yield workload, assess_image(rows, workload.role, workload.chain_network, client, image)


def _list_replicas(steps: Iterable[Step]) -> tuple[DeployedReplica, ...]:
    return parse_chains(list_manifests(steps)).replicas


def describe_missing_images(topology: Topology) -> Iterator[str]:
    """Yield a request for each Vault or chain without an `image`. Only a consensus client has a default."""
    for workload in topology.workloads:
        is_deployed = workload.role == "vault" or workload.is_blockchain
        if is_deployed and not workload.image:
            yield f"{workload.name} has no container image, so its pods cannot run. Set its `image` in the spec"


def describe_open_releases(topology: Topology) -> Iterator[str]:
    """Yield a request for each image that an export leaves open. It reads no cluster, so it keeps no running one."""
    yield from (f"do not apply these files yet: {text}" for text in describe_missing_images(topology))
    for workload in topology.workloads:
        for key, image in (("image", workload.image), ("consensus-image", workload.consensus_image)):
            if workload.is_blockchain and is_open_release(image):
                yield f"do not apply these files yet: {workload.name} cannot run {image}. In `{key}`, {_FIX}"


def require_releases(plan: Plan, target: Target) -> None:
    """Raise `CannotPlan` if the plan gives real nodes an image whose release is open."""
    if plan.purpose == "destroy" or is_emulated(target):
        return
    containers = (
        container
        for replica in _list_replicas(plan.changes)
        for container in replica.stateful_set["spec"]["template"]["spec"]["containers"]
    )
    if images := sorted({item["image"] for item in containers if is_open_release(item["image"])}):
        raise CannotPlan(f"real nodes cannot run {join_names(images)}. In the spec, {_FIX}")
