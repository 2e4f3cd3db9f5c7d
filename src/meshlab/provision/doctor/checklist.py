"""The checklist of `meshlab doctor`, which tests whether a bring-up can finish before anything is created.

The read-only checks of every system run in parallel, and their results are collected in a `Checklist`. They run in
groups, and a group's id, such as ``aws.unchecked``, names the result that is shown if the group cannot finish.
"""

from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass, replace
from functools import partial
from typing import Any

from meshlab.live.checks import CheckResult, Status, check_version
from meshlab.model import MeshlabError, Topology
from meshlab.provision.doctor.dependencies import check_outside_dependencies
from meshlab.provision.doctor.first_bring_up import StepStatus
from meshlab.provision.doctor.machines import check_bare_metal_machine, check_user_volumes
from meshlab.provision.doctor.safeguards import check_pod_network
from meshlab.provision.doctor.versions import check_chain_clients, check_facts, check_omni_tunnel
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.state.connections import KUBECONFIG
from meshlab.provision.systems.aws.preflight import run_aws_checks
from meshlab.provision.systems.aws.reachability import require_reachable_machines
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.images import check_images
from meshlab.provision.systems.omni.checks import check_omni
from meshlab.provision.systems.omni.steps import load_config_layout
from meshlab.provision.systems.talos.disks import OccupiedDisk
from meshlab.provision.systems.talos.layout import check_volume_sizes
from meshlab.provision.systems.talos.sizes import check_assumed_sizes
from meshlab.provision.systems.vault.seal import run_seal_checks
from meshlab.provision.unapplied import describe_unencrypted_volumes
from meshlab.review.compatibility import format_version, parse_image

CheckGroup = Callable[[OperationContext, PlanBuilder], Iterable[CheckResult]]
_STATUS_ORDER = ("fail", "unknown", "pass")
_THREADS = 32


@dataclass(frozen=True)
class Checklist:
    """The results of the checks: failures first, then unknowns. Only `meshlab doctor` adds the user's `steps`."""

    results: tuple[CheckResult, ...] = ()
    steps: tuple[StepStatus, ...] = ()

    @classmethod
    def from_results(cls, results: Iterable[CheckResult]) -> Checklist:
        """Order results by status."""
        return cls(tuple(sorted(results, key=lambda result: _STATUS_ORDER.index(result.status))))

    def filter_by_status(self, *statuses: Status) -> list[CheckResult]:
        """Return the results with one of these statuses."""
        return [result for result in self.results if result.status in statuses]

    @property
    def wipes(self) -> tuple[str, ...]:
        """The install disks that hold data, in the form in which the user must name them to approve wiping them."""
        return tuple(result.disk for result in self.results if isinstance(result, OccupiedDisk))

    @property
    def summary(self) -> str:
        """The verdict in one line."""
        failed = len(self.filter_by_status("fail"))
        unknown = len(self.filter_by_status("unknown"))
        total = len(self.results)
        if failed:
            verdict = f"Not ready: {failed} of {total} checks failed"
            return f"{verdict}, {unknown} unknown" if unknown else verdict
        if unknown:
            return f"No check failed: {total - unknown} passed, {unknown} unknown"
        return f"All {total} checks passed"

    def to_dict(self) -> dict[str, Any]:
        """Return the document that ``meshlab doctor --json`` prints."""
        rows = [
            {"id": result.id, "status": result.status, "detail": result.detail, "fix": result.fix}
            for result in self.results
        ]
        return {
            "ok": not self.filter_by_status("fail"),
            "summary": self.summary,
            "checks": rows,
            "wipes": list(self.wipes),
            "steps": [asdict(step) for step in self.steps],
        }


def check_unplannable(error: MeshlabError, context: OperationContext, builder: PlanBuilder) -> Checklist:
    """Report why a bring-up cannot be planned, with the checks that need no plan."""
    skip_message = "AWS, Omni and the machines were not checked"
    planning_results = [
        CheckResult("spec.plan", "fail", str(error), "correct the spec or the target file"),
        CheckResult("live.unchecked", "unknown", skip_message, "fix spec.plan first"),
    ]
    return Checklist.from_results([*planning_results, *_run_check_groups(_SPEC_CHECKS, context, builder)])


def check_plan(plan: Plan, topology: Topology, context: OperationContext) -> Checklist:
    """Run the checks for a bring-up plan."""
    builder = PlanBuilder(
        topology, context.target, list(plan), mode="omni" if plan.mode == "omni" else "direct"
    )
    load_config_layout(builder, context, is_required=False)
    groups: dict[str, CheckGroup] = {
        "aws.unchecked": run_aws_checks,
        "omni.unchecked": check_omni,
        "outside.unchecked": check_outside_dependencies,
    }
    is_existing_cluster = cluster_exists(context)
    launches_real_instances = builder.cloud_machines and context.target.real and not is_existing_cluster
    if builder.mode == "direct" and launches_real_instances:
        groups["aws.reachable"] = partial(_check_instance_reachability, plan=plan)
    for machine in topology.machines:
        if builder.mode == "direct" and machine not in builder.cloud_machines:
            groups[f"disk.install/{machine.name}"] = partial(check_bare_metal_machine, machine=machine)
        if is_existing_cluster:
            groups[f"volume.ready/{machine.name}"] = partial(check_user_volumes, machine=machine)
    plan_result = CheckResult("spec.plan", "pass", f"{len(plan)} steps in {plan.mode} mode")
    results = _run_check_groups(groups | _SPEC_CHECKS, context, builder)
    # Only unconfigured machines have their disks inspected, and those have no volumes yet.
    inapplicable_checks = {
        f"volume.ready/{result.subject}" for result in results if result.id.startswith("disk.install/")
    }
    return Checklist.from_results(
        [plan_result, *(result for result in results if result.id not in inapplicable_checks)]
    )


def cluster_exists(context: OperationContext) -> bool:
    """Return whether an earlier run has created the cluster."""
    return KUBECONFIG in context.secret_store


def _run_check_groups(
    groups: dict[str, CheckGroup], context: OperationContext, builder: PlanBuilder
) -> list[CheckResult]:
    """Run groups of checks. One that cannot finish ends with an unknown result that has the group's id."""

    def run(group_id: str) -> list[CheckResult]:
        results: list[CheckResult] = []
        try:
            results.extend(groups[group_id](context, builder))
        except MeshlabError as error:
            results.append(CheckResult(group_id, "unknown", str(error), "resolve this error and check again"))
        return results

    with ThreadPoolExecutor(_THREADS, "doctor") as pool:
        try:
            return [result for results in pool.map(run, groups) for result in results]
        except KeyboardInterrupt:
            context.stop.set()
            raise


def _check_instance_reachability(
    context: OperationContext, builder: PlanBuilder, plan: Plan
) -> Iterator[CheckResult]:
    try:
        # The check runs only if the VPC is to be created, so assume that for a plan without actions.
        require_reachable_machines(
            builder, plan if plan.actions else replace(plan, actions={"aws/vpc": Action.CREATE})
        )
    except CannotPlan as error:
        yield CheckResult("aws.reachable", "fail", str(error), "correct `reach` or the firewall")
    else:
        fix = "make sure that the target's `reach` leads to TCP 50000 and 6443 in the VPC"
        yield CheckResult(
            "aws.reachable", "unknown", "the path to an instance cannot be tested before launch", fix
        )


def _check_spec(context: OperationContext, builder: PlanBuilder) -> Iterator[CheckResult]:
    topology = builder.topology
    yield check_version("talos", topology.versions.talos, topology)
    yield check_version("kubernetes", topology.versions.kubernetes, topology)
    if (vault := builder.find_vault()) and vault.image:
        name, version = parse_image(vault.image)
        yield check_version(
            name if name in ("vault", "openbao") else topology.versions.vault, format_version(version)
        )
    yield check_facts(topology)
    if context.target.real:
        yield from check_chain_clients(topology)
        if builder.mode == "omni":
            yield from check_omni_tunnel(topology)
        yield from check_pod_network(topology)
    yield from filter(None, (check_volume_sizes(builder, machine) for machine in topology.machines))
    for size_result in check_assumed_sizes(topology):
        creates_volumes = context.target.real and not cluster_exists(context)
        yield size_result if creates_volumes else replace(size_result, status="unknown")
    if notice := describe_unencrypted_volumes(topology):
        yield CheckResult("volume.encryption", "unknown", notice, "use disks that are encrypted below Talos")


_SPEC_CHECKS: dict[str, CheckGroup] = {
    "spec.unchecked": _check_spec,
    "vault.seal": run_seal_checks,
    "image.unchecked": check_images,
}
"""The checks that need no plan."""
