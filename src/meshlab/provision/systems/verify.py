"""The final step of a plan: run every system's verification checks against the live cluster.

A system is a part of the cluster with its own steps and checks, such as Talos, Kubernetes or Vault. Its expectations
are the values from the spec that its checks compare with. A claim is the sentence that a check tests, and a result is
blocking if it fails the verification. Probe pods are temporary pods that test the pod network from within.
"""

import re
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from typing import Any

from meshlab.model import LiveError, Machine, Topology
from meshlab.provision.manifests import probe
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.durations import StepDuration
from meshlab.provision.plan.outcome import Absent, Probe, Result, StepFailed
from meshlab.provision.plan.settings import setting
from meshlab.provision.plan.step import Step
from meshlab.provision.plan.unchecked import Unchecked
from meshlab.provision.systems.chains.addresses import read_addresses
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import (
    Operation,
    System,
    VerificationCheck,
    VerificationResult,
    VerificationSubject,
)
from meshlab.provision.systems.kubernetes import probe_pods
from meshlab.provision.systems.kubernetes.calls import translate_kubernetes_errors
from meshlab.provision.systems.kubernetes.pod_network import ExpectedPodNetwork
from meshlab.provision.systems.kubernetes.verification import (
    check_api_servers,
    check_flannel_policies,
    check_system_pods,
)
from meshlab.provision.systems.permissions import Permission
from meshlab.provision.systems.prometheus.verification import check_prometheus
from meshlab.provision.systems.results import VerificationReport
from meshlab.provision.systems.table import SYSTEMS
from meshlab.provision.systems.talos.verification import check_etcd_quorum, check_mesh

VERIFY_STEP_ID = "verify/claims"
PASSED_PREFIX = "passed"
"""The prefix of the progress message for a check that passed."""
VERIFY_DURATION = StepDuration(10.0, 0.3, 3.0)
_CLAIM_ABOUT_ALL_MACHINES = re.compile(r"every (machine|node)|Talos API")
_NEED_ALL_MACHINES = (check_mesh, check_system_pods, check_flannel_policies, check_prometheus)
_NEED_CONTROL_PLANE = (check_etcd_quorum, check_api_servers)


@dataclass(kw_only=True)
class VerifyCluster(Operation):
    """Run the read-only checks, then the probe pods. The result is a `VerificationReport`.

    Attributes
    ----------
    machines, expectations
        The name, role, address and place of each machine, and the expectations of each system by its name.
    probe_placement
        The nodes on which each probe pod may run. Only plans for real targets have probe pods.
    unavailable
        The kind (``machine``, ``omni`` or ``vault``) of each thing that the plan leaves out, by name.
    """

    name = "verify.claims"
    changed_systems = ("kubernetes",)
    repeatable = True
    destroys = Destroys.NOTHING

    machines: list[dict[str, str]]
    expectations: dict[str, Any] = setting(key="parts", default_factory=dict, always=True)
    pod_network: ExpectedPodNetwork = setting(default_factory=ExpectedPodNetwork, always=True)
    probe_placement: dict[str, list[str]] = setting(key="probe", default_factory=dict)
    probe_image: str = setting(default=probe.IMAGE)
    unavailable: dict[str, str] = setting(default_factory=dict)

    def to_settings(self) -> dict[str, Any]:
        """Plans store every field of `pod_network`, also those that have their default."""
        return super().to_settings() | {"pod_network": asdict(self.pod_network)}

    def list_machines(self) -> tuple[str, ...]:
        return tuple(machine["name"] for machine in self.machines)

    @property
    def _systems(self) -> list[System]:
        return [system for system in SYSTEMS if system.name in self.expectations]

    def permissions(self) -> set[Permission]:
        permissions: set[Permission] = set()
        for system in self._systems:
            permissions |= system.check_permissions(self.expectations[system.name])
        if self.probe_placement:
            permissions |= probe_pods.get_permissions(self.probe_placement, self.pod_network)
        return permissions

    def probe(self, context: OperationContext) -> Probe:
        return Absent("verification checks run every time")

    def perform(self, context: OperationContext) -> Result:
        skip_reason = self._get_probe_skip_reason(context)
        if not skip_reason:
            probe_pods.remove_probes(context, self.probe_placement)
        outcomes = self._verify_available(context)
        if not skip_reason and any(outcome.is_blocking for outcome in outcomes):
            skip_reason = "other checks must pass first"
        network = self.pod_network
        if skip_reason:
            outcomes += probe_pods.skip_checks(skip_reason, network)
        else:
            outcomes += probe_pods.run_probes(context, self.probe_placement, self.probe_image, network)
        for outcome in outcomes:
            label = outcome.status.upper() if outcome.is_blocking else outcome.status
            context.report_progress(f"{label}: {outcome.claim} ({outcome.measured})")
        holds = not any(outcome.is_blocking for outcome in outcomes)
        required = tuple(outcome.to_dict() for outcome in outcomes if outcome.required)
        optional = tuple(outcome.to_dict() for outcome in outcomes if not outcome.required)
        report = VerificationReport(passed=holds, required=required, optional=optional)
        checks_chains = any(system.name == "chains" for system in self._systems)
        if holds and checks_chains and self.expectations["chains"]:
            # The addresses are only printed, so a role that cannot list them does not fail the run.
            with suppress(StepFailed), translate_kubernetes_errors("reading the chains' addresses"):
                report = replace(report, chain_addresses=read_addresses(context.connections.kubernetes))
        return replace(report, message=summarize_checks(report))

    @property
    def _down_machines(self) -> list[dict[str, str]]:
        return [machine for machine in self.machines if self.unavailable.get(machine["name"]) == "machine"]

    def _verify_available(self, context: OperationContext) -> list[VerificationResult]:
        """Run the checks on what is available, and report the rest as not run."""
        down = [machine["name"] for machine in self._down_machines]
        expectations = dict(self.expectations)
        if down and "chains" in expectations:
            expectations["chains"] = [item for item in expectations["chains"] if item["machine"] not in down]
        subject = VerificationSubject(
            [machine for machine in self.machines if machine["name"] not in down], expectations
        )
        systems, skipped = self._split_checks()
        outcomes = []
        for outcome in verify(context, subject, systems):
            if down and _CLAIM_ABOUT_ALL_MACHINES.search(outcome.claim):
                outcome = replace(outcome, claim=f"{outcome.claim}, except {', '.join(down)}")
            outcomes.append(outcome)
        skipped += [
            VerificationResult.skipped(f"{name} and its pods are healthy", "no response") for name in down
        ]
        claim = "Vault's configuration matches the spec"
        skipped += [VerificationResult.skipped(claim, line) for line in list_skipped_steps(context.results)]
        return [*outcomes, *skipped]

    def _split_checks(self) -> tuple[list[System], list[VerificationResult]]:
        """Return the systems with only the checks that can run, and a "not run" result for each other check."""
        systems = []
        skipped = []
        for system in self._systems:
            runnable = []
            for check in system.checks:
                if blocker := self._find_blocker(system, check):
                    skipped.append(VerificationResult.skipped(_describe_check(check), blocker))
                else:
                    runnable.append(check)
            systems.append(replace(system, checks=tuple(runnable)))
        return systems, skipped

    def _find_blocker(self, system: System, check: VerificationCheck) -> str:
        """Return what keeps a check from running, among the things that the plan leaves out."""
        kinds = self.unavailable.values()
        if system.name == "talos" and "omni" in kinds:
            return "Omni does not respond"
        if system.name == "vault" and "vault" in kinds:
            return "Vault is unavailable, or rejects the token"
        for machine in self._down_machines:
            is_control_plane = machine["role"] == "control-plane"
            vault_nodes = self.expectations.get("vault_nodes")
            runs_vault = is_control_plane if vault_nodes is None else machine["name"] in vault_nodes
            needed_for_control_plane = check in _NEED_CONTROL_PLANE and is_control_plane
            needed_for_vault = system.name == "vault" and self.expectations["vault"] and runs_vault
            if check in _NEED_ALL_MACHINES or needed_for_control_plane or needed_for_vault:
                return f"{machine['name']} does not respond"
        return ""

    def _get_probe_skip_reason(self, context: OperationContext) -> str:
        """Return why this run must not create probe pods; empty if it may."""
        if down := self._down_machines:
            return f"{down[0]['name']} does not respond"
        if not self.probe_placement:
            return "the plan has no probe pods" if context.target.real else "needs a real cluster"
        journal = context.journal
        if journal:
            records = journal.read_step_records(self.step.id)
            if records and journal.is_approved(records[-1].run):
                return ""
        return "probe pods need approval, also in a plan without changes; `meshlab plan` shows the phrase"


def list_checks(result: Result) -> list[dict[str, Any]]:
    """Return every check of a verification result, including skipped ones, each with its ``status``."""
    report = result.read_as(VerificationReport)
    rows = (*report.required, *report.optional)
    return [{"status": "passed" if row["holds"] else "failed", **row} for row in rows]


def get_report(results: Mapping[str, Result]) -> VerificationReport:
    """Return the verification among a run's results; an empty one if the run has none."""
    return results.get(VERIFY_STEP_ID, Result()).read_as(VerificationReport)


def summarize_checks(result: Result) -> str:
    """Count the checks of a verification result, and name those that failed or did not run."""
    rows = list_checks(result)
    executed_checks = [row for row in rows if row["status"] != "not run"]
    text = f"{sum(row['holds'] for row in executed_checks)} of {len(executed_checks)} checks passed"
    for status in ("failed", "not run"):
        if names := [row["claim"] for row in rows if row["status"] == status]:
            text += f"; {len(names)} {status}: {'; '.join(names)}"
    return text


def format_verdict(results: Mapping[str, Result]) -> str:
    """Return ``verified``, with the number of exceptions, from a run's results; empty if it is not verified."""
    result = get_report(results)
    if not result.passed:
        return ""
    statuses = [row["status"] for row in list_checks(result)]
    exceptions = []
    for status, label in (("failed", "that failed"), ("not run", "not run")):
        if count := statuses.count(status):
            noun = "check" if count == 1 else "checks"
            exceptions.append(f"{count} {noun} {label}")
    return f"verified except for {' and '.join(exceptions)}" if exceptions else "verified"


def list_skipped_steps(results: Mapping[str, Result]) -> list[str]:
    """Return a line for each reason why a run has left steps unchecked, which its plan could not foresee."""
    reasons = {result.unchecked_reason for result in results.values() if result.unchecked_reason}
    return [f"not checked: {reason}" for reason in sorted(reasons)]


def get_chain_addresses(results: Mapping[str, Result]) -> list[dict[str, Any]]:
    """Return the addresses of the chains from a run's results; none unless it has verified them."""
    return get_report(results).chain_addresses or []


def verify(
    context: OperationContext, subject: VerificationSubject, systems: Sequence[System] = ()
) -> list[VerificationResult]:
    """Run the checks of some systems, by default all, and return their results.

    A failure may be transient, so failing checks are repeated until the retry timeout expires.
    """
    results_by_check = {
        check: _run_check(context, subject, check) for system in systems or SYSTEMS for check in system.checks
    }
    # A slow first pass must not use up the time for retries.
    deadline = time.monotonic() + context.target.timeouts.retries
    while time.monotonic() < deadline:
        failing_checks = [
            check
            for check, results in results_by_check.items()
            if any(result.is_blocking for result in results)
        ]
        if not failing_checks or context.stop.wait(context.target.timeouts.poll):
            break
        results_by_check |= {check: _run_check(context, subject, check) for check in failing_checks}
    return [result for results in results_by_check.values() for result in results]


def _run_check(
    context: OperationContext, subject: VerificationSubject, check: VerificationCheck
) -> list[VerificationResult]:
    try:
        return list(check(context, subject))
    except (StepFailed, LiveError) as error:
        return [
            VerificationResult(_describe_check(check), f"could not be checked: {error}", False, ran=False)
        ]


def _describe_check(check: VerificationCheck) -> str:
    return (check.__doc__ or check.__name__).strip().rstrip(".")


def exclude_from_verification(step: Step, unchecked: Sequence[Unchecked]) -> Step:
    """Return the verification step for a plan that leaves these machines and systems out."""
    unavailable: dict[str, str] = {item.name: item.kind for item in unchecked}
    caution = "" if "machine" in unavailable.values() else step.caution  # No probe pods are created then.
    operation = replace(VerifyCluster.from_step(step), unavailable=unavailable)
    return replace(step.with_operation(operation), caution=caution)


def add_verification_step(builder: PlanBuilder) -> None:
    """Add the verification of the whole cluster after all other steps."""
    expectations = {system.name: system.build_expectations(builder) for system in SYSTEMS}
    add_partial_verification(builder, "the cluster", expectations, builder.topology.machines)


def add_partial_verification(
    builder: PlanBuilder, subject: str, expectations: Mapping[str, Any], machines: Sequence[Machine]
) -> None:
    """Add the verification of the systems in `expectations`, with probe pods on some of `machines`.

    A system whose expectations are None is left out.
    """
    hosts = Topology(builder.topology.name, tuple(machines))
    pods = probe_pods.plan_placement(hosts) if builder.target.real else {}
    image = probe.get_image(builder.topology.versions)
    network = ExpectedPodNetwork.from_spec(builder)
    policy = f" and NetworkPolicy {probe.POLICY}" if network.enforces_policies else ""
    caution = (
        f"verification creates the pods {', '.join(pods)} ({image}){policy} in namespace {probe.NAMESPACE} and deletes"
        " them again, if the plan is approved"
    )
    expected_machines = [
        {"name": machine.name, "role": machine.role, "address": machine.address, "place": machine.place}
        for machine in machines
    ]
    operation = VerifyCluster(
        machines=expected_machines,
        expectations={name: part for name, part in expectations.items() if part is not None},
        pod_network=network,
        probe_placement=pods,
        probe_image=image if pods else probe.IMAGE,
    )
    builder.add(
        VERIFY_STEP_ID,
        operation,
        title=f"Verify {subject} against the spec",
        why="Runs every verification check on the live cluster.",
        duration=VERIFY_DURATION,
        needs=builder.leaf_steps,
        intent="check",
        caution=caution if pods else "",
    )


SYSTEM = System("verify", operations=(VerifyCluster,), bring_up=add_verification_step)
