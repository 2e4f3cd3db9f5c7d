"""Run every system's read-only checks in parallel and collect the results."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from meshlab.live.checks import CheckResult, Status, check_version
from meshlab.live.target import Target
from meshlab.model import InputError, MeshlabError, Topology
from meshlab.provision.adopt import adopted
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.doctor.machines import rack_checks, volume_checks
from meshlab.provision.observed_state import situation_of
from meshlab.provision.plan.draft import CannotPlan, Draft, Mode
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.state.connections import KUBECONFIG
from meshlab.provision.systems.aws.preflight import aws_checks
from meshlab.provision.systems.aws.reaching import insist_on_a_way
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.kubernetes.images import image_checks
from meshlab.provision.systems.omni.checks import omni_checks
from meshlab.provision.systems.talos.disks import OccupiedDisk
from meshlab.provision.systems.talos.layout import check_volume_sizes
from meshlab.provision.systems.talos.sizes import assumed_sizes
from meshlab.provision.systems.vault.seal import seal_checks
from meshlab.provision.unapplied import unencrypted_volumes
from meshlab.review.versions.compatibility import image, written

Checks = Callable[[Context, Draft], Iterable[CheckResult]]
_ORDER = ("fail", "unknown", "pass")
_THREADS = 32


@dataclass(frozen=True)
class Checklist:
    """The results of the checks: failures first, then unknowns."""

    results: tuple[CheckResult, ...] = ()

    @classmethod
    def of(cls, results: Iterable[CheckResult]) -> Checklist:
        """Order results by status."""
        return cls(tuple(sorted(results, key=lambda result: _ORDER.index(result.status))))

    def having(self, *statuses: Status) -> list[CheckResult]:
        """Return the results with one of these statuses."""
        return [result for result in self.results if result.status in statuses]

    @property
    def wipes(self) -> tuple[str, ...]:
        """The occupied install disks, as an approval phrase must name them."""
        return tuple(result.disk for result in self.results if isinstance(result, OccupiedDisk))

    @property
    def summary(self) -> str:
        """The verdict in one line."""
        failed = len(self.having("fail"))
        unknown = len(self.having("unknown"))
        total = len(self.results)
        if failed:
            return f"Not ready: {failed} of {total} checks failed" + (
                f", {unknown} unknown" if unknown else ""
            )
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
            "ok": not self.having("fail"),
            "summary": self.summary,
            "checks": rows,
            "wipes": list(self.wipes),
        }


def doctor(topology: Topology, target: Target, mode: Mode | None = None) -> Checklist:
    """Check whether a bring-up can finish on a target. No live system is changed.

    Raises
    ------
    CannotPlan
        The cluster was not created by meshlab, or was created in the other mode.
    """
    if adopted(topology, target):
        raise CannotPlan(
            f"meshlab did not create {topology.name}, so there is no bring-up to check: use status or drift"
        )
    with situation_of(topology, target) as observed:
        draft = Draft(topology, target, mode=observed.mode(mode))
        context = observed.context
        try:
            plan = plan_bringup(topology, target, draft.mode, fresh=True, looked=False)
        except (CannotPlan, InputError) as error:
            skipped = "AWS, Omni and the machines were not checked"
            refused = [
                CheckResult("spec.plan", "fail", str(error), "correct the spec or the target file"),
                CheckResult("live.unchecked", "unknown", skipped, "fix spec.plan first"),
            ]
            return Checklist.of([*refused, *_run(_OF_SPEC, context, draft)])
        return check_plan(plan, topology, context)


def check_plan(plan: Plan, topology: Topology, context: Context) -> Checklist:
    """Run the checks for a bring-up plan."""
    draft = Draft(topology, context.target, list(plan), mode="omni" if plan.mode == "omni" else "direct")
    groups: dict[str, Checks] = {"aws.unchecked": aws_checks, "omni.unchecked": omni_checks}
    exists = cluster_exists(context)
    if draft.mode == "direct" and draft.cloud and context.target.real and not exists:
        groups["aws.reachable"] = partial(_path_to_instances, plan=plan)
    for machine in topology.machines:
        if draft.mode == "direct" and machine not in draft.cloud:
            groups[f"disk.install/{machine.name}"] = partial(rack_checks, machine=machine)
        if exists:
            groups[f"volume.ready/{machine.name}"] = partial(volume_checks, machine=machine)
    planned = CheckResult("spec.plan", "pass", f"{len(plan)} steps in {plan.mode} mode")
    results = _run(groups | _OF_SPEC, context, draft)
    # Only unconfigured machines have their disks inspected, and those have no volumes yet.
    pending = {
        f"volume.ready/{result.subject}" for result in results if result.id.startswith("disk.install/")
    }
    return Checklist.of([planned, *(result for result in results if result.id not in pending)])


def cluster_exists(context: Context) -> bool:
    """Return whether an earlier run has created the cluster."""
    return KUBECONFIG in context.strongbox


def _run(groups: dict[str, Checks], context: Context, draft: Draft) -> list[CheckResult]:
    """Run groups of checks. One that cannot finish ends with an unknown result that has the group's id."""

    def run(check: str) -> list[CheckResult]:
        results: list[CheckResult] = []
        try:
            results.extend(groups[check](context, draft))
        except MeshlabError as error:
            results.append(CheckResult(check, "unknown", str(error), "resolve this error and check again"))
        return results

    with ThreadPoolExecutor(_THREADS, "doctor") as pool:
        try:
            return [result for results in pool.map(run, groups) for result in results]
        except KeyboardInterrupt:
            context.stop.set()
            raise


def _path_to_instances(context: Context, draft: Draft, plan: Plan) -> Iterator[CheckResult]:
    try:
        insist_on_a_way(draft, plan if plan.actions else replace(plan, actions={"aws/vpc": Action.CREATE}))
    except CannotPlan as error:
        yield CheckResult("aws.reachable", "fail", str(error), "correct `reach` or the firewall")
    else:
        fix = "make sure that the target's `reach` leads to TCP 50000 and 6443 in the VPC"
        yield CheckResult(
            "aws.reachable", "unknown", "the path to an instance cannot be tested before launch", fix
        )


def _spec_checks(context: Context, draft: Draft) -> Iterator[CheckResult]:
    topology = draft.topology
    yield check_version("talos", topology.versions.talos)
    yield check_version("kubernetes", topology.versions.kubernetes)
    if (vault := draft.vault()) and vault.image:
        name, version = image(vault.image)
        yield check_version(
            name if name in ("vault", "openbao") else topology.versions.vault, written(version)
        )
    yield from filter(None, (check_volume_sizes(draft, machine) for machine in topology.machines))
    for assumed in assumed_sizes(topology):
        creates_volumes = context.target.real and not cluster_exists(context)
        yield assumed if creates_volumes else replace(assumed, status="unknown")
    if notice := unencrypted_volumes(topology):
        yield CheckResult("volume.encryption", "unknown", notice, "use disks that are encrypted below Talos")


_OF_SPEC: dict[str, Checks] = {
    "spec.unchecked": _spec_checks,
    "vault.seal": seal_checks,
    "image.unchecked": image_checks,
}
"""The checks that need no plan."""
