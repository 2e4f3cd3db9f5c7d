"""Read-only checks of the Omni account and its machines, for ``meshlab doctor`` and the first step of a run."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from meshlab.live.checks import CheckResult, check_version
from meshlab.live.omni import resources as types
from meshlab.live.omni.client import OmniClient
from meshlab.live.omni.roles import check_role, read_omni_version
from meshlab.model import Topology
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.machine_settings import DiskSettings
from meshlab.provision.plan.outcome import Found, Probe, StepFailed
from meshlab.provision.plan.settings import setting
from meshlab.provision.plan.traits import Trait
from meshlab.provision.state.connections import JOIN_TOKEN
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import WaitOperation
from meshlab.provision.systems.omni.backups import describe_store_problem
from meshlab.provision.systems.omni.calls import connect_to_omni, find_machine, list_eligible_machines
from meshlab.provision.systems.omni.extensions import list_all_extensions
from meshlab.provision.systems.omni.inspection import (
    BOOT_MEDIA_HINT,
    check_boot_version,
    check_identity,
    check_image,
    read_machine_disks,
)
from meshlab.provision.systems.omni.joining import JoinToken, find_stored_token
from meshlab.provision.systems.talos.disks import build_disk_settings, check_disks
from meshlab.review.tested_versions import find_untested

_ACCESS_HINT = (
    "check `omni_endpoint` in the target file, and that OMNI_SERVICE_ACCOUNT_KEY is set and not expired"
)


def check_omni(context: OperationContext, builder: PlanBuilder) -> Iterator[CheckResult]:
    """Check the account and the on-premises machines of a bring-up. Yields nothing in direct mode."""
    if builder.mode != "omni":
        return
    try:
        with connect_to_omni(context, "connecting") as omni:
            version = read_omni_version(omni)
    except StepFailed as error:
        # `unresponsive` means that Omni did not respond at all, which counts as a failure.
        transient = error.reaction == "retry" and not error.unresponsive
        yield CheckResult("omni.access", "unknown" if transient else "fail", str(error), _ACCESS_HINT)
        return
    yield CheckResult("omni.access", "pass", "Omni accepts the service account key")
    topology = builder.topology
    yield check_version("omni", version, topology)
    versions = builder.topology.versions
    with connect_to_omni(context, "checking the Omni account") as omni:
        tokens = JoinToken.find_in(builder.steps)
        yield check_role(omni, creates_token=any(token.would_create(context, omni) for token in tokens))
        yield _check_releases(omni, context.cluster, versions.talos, versions.kubernetes)
        if extensions := list_all_extensions(topology):
            yield _check_extensions(omni, versions.talos, extensions)
        if topology.orchestrator and topology.orchestrator.backup_every:
            yield check_backups(omni)
        for machine in topology.machines:
            if machine not in builder.cloud_machines:
                yield from _check_machine(
                    context, omni, machine.address, build_disk_settings(builder, machine), versions.talos
                )


def _check_machine(
    context: OperationContext, omni: OmniClient, address: str, disk_settings: DiskSettings, talos: str
) -> Iterator[CheckResult]:
    name = disk_settings.hostname
    check_id = f"talos.reachable/{name}"
    try:
        machine = find_machine(list_eligible_machines(context, omni), address)
    except StepFailed as error:
        yield CheckResult(check_id, "fail", str(error), f"leave one machine at {address}")
        return
    if machine is None:
        yield CheckResult(check_id, "unknown", f"no machine at {address} has joined Omni", BOOT_MEDIA_HINT)
        return
    if not machine.spec.connected:
        yield CheckResult(
            check_id, "unknown", f"{name} is disconnected from Omni", "check its power and network"
        )
        return
    yield CheckResult(check_id, "pass", f"{name} is connected to Omni as {machine.id}")
    # The remaining checks apply only before the machine is added to a cluster.
    if machine.spec.cluster:
        return
    if identity := check_identity(context, name, machine):
        yield identity
    yield check_boot_version(omni, name, machine, talos)
    yield check_image(omni, name, machine, find_stored_token(context, omni))
    try:
        yield from check_disks(disk_settings, read_machine_disks(context, omni, machine.id))
    except StepFailed as error:
        fix = "check that it is in maintenance mode and that the account is at least an Operator"
        yield CheckResult(f"disk.install/{name}", "unknown", str(error), fix)


def refuse_unavailable_releases(context: OperationContext, topology: Topology) -> None:
    """Raise `CannotPlan` unless Omni offers the spec's versions and extensions."""
    versions = topology.versions
    with connect_to_omni(context, "reading the versions that Omni offers") as omni:
        results = [_check_releases(omni, context.cluster, versions.talos, versions.kubernetes)]
        if extensions := list_all_extensions(topology):
            results.append(_check_extensions(omni, versions.talos, extensions))
        if failed := [str(result) for result in results if result.status == "fail"]:
            raise CannotPlan(f"Omni {read_omni_version(omni)}: {'; '.join(failed)}")


def _check_releases(omni: OmniClient, cluster: str, talos: str, kubernetes: str) -> CheckResult:
    release = omni.find(types.TALOS_VERSION, talos.removeprefix("v"))
    if release is None:
        problem = f"Talos {talos} is not available"
    elif (release.spec.deprecated or release.spec.unsupported) and not omni.find(types.CLUSTER, cluster):
        problem = f"this Omni does not support Talos {talos} for new clusters"
    elif kubernetes.removeprefix("v") not in release.spec.compatible_kubernetes_versions:
        problem = f"Kubernetes {kubernetes} is not available with Talos {talos}"
    else:
        return CheckResult("omni.releases", "pass", f"Omni offers Talos {talos} with Kubernetes {kubernetes}")
    return CheckResult("omni.releases", "fail", problem, "choose `versions` from `omnictl get talosversions`")


def _check_extensions(omni: OmniClient, talos: str, names: Sequence[str]) -> CheckResult:
    check_id = "omni.extensions"
    number = talos.removeprefix("v")
    catalog = omni.find(types.TALOS_EXTENSIONS, number)
    fix = f"choose `extensions` from `omnictl get talosextensions {number} -o yaml`"
    if catalog is None:
        return CheckResult(check_id, "unknown", f"Omni has no extension catalog for Talos {talos}", fix)
    available_names = {item.name for item in catalog.spec.items}
    if missing := [name for name in names if not available_names & {name, f"siderolabs/{name}"}]:
        return CheckResult(check_id, "fail", f"not available for Talos {talos}: {', '.join(missing)}", fix)
    return CheckResult(check_id, "pass", f"Omni offers {', '.join(names)}")


def check_backups(omni: OmniClient) -> CheckResult:
    """Check for a backup store. Without one, Omni accepts an interval and takes no backups (``etcdbackup/store``)."""
    reason = describe_store_problem(omni)
    if not reason:
        return CheckResult("omni.backups", "pass", "Omni has a store for etcd backups")
    return CheckResult(
        "omni.backups",
        "fail",
        f"Omni cannot store etcd backups ({reason})",
        "configure a bucket in Omni (Settings > Backups); Omni restores etcd only from there. To do without, set"
        " `orchestrator.backup-every: 0s`",
    )


@dataclass(kw_only=True)
class CheckOmniAccount(WaitOperation):
    """Check that Omni accepts the key, that its role suffices, and that the spec's versions are offered."""

    name = "omni.account"
    traits = Trait.CHECKS_ACCOUNT | Trait.PREPARES_MACHINES
    systems = ("omni",)

    talos: str
    kubernetes: str
    needs_join_token: bool = setting(key="joins", default=False)
    extensions: list[str] | None = None
    needs_backup_store: bool | None = setting(key="backups", default=None)

    def check(self, context: OperationContext) -> Probe:
        creates_token = self.needs_join_token and JOIN_TOKEN not in context.secret_store
        with connect_to_omni(context, self.step.title) as omni:
            version = read_omni_version(omni)
            results = [
                check_role(omni, creates_token=creates_token),
                _check_releases(omni, context.cluster, self.talos, self.kubernetes),
            ]
            if self.extensions:
                results.append(_check_extensions(omni, self.talos, self.extensions))
            if self.needs_backup_store:
                backups = check_backups(omni)
                # A running cluster only gets a warning, because the same plan repairs it.
                is_running = omni.find(types.CLUSTER, context.cluster) is not None
                is_warning = is_running and backups.status == "fail"
                results.append(replace(backups, status="unknown") if is_warning else backups)
        if failed := [str(result) for result in results if result.status == "fail"]:
            raise StepFailed(f"Omni {version}: {'; '.join(failed)}")
        # Sidero Labs upgrades a hosted Omni at any time, so its version must not stop a run.
        if untested := find_untested("omni", version):
            context.report_progress(f"warning: {untested.message}")
        for result in results:
            if result.status == "unknown":
                context.report_progress(f"warning: {result}")
        return Found.with_details(version=version)
