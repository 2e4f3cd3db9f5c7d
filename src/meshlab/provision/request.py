"""Select the kind of plan from the options given on the command line or in Python."""

from __future__ import annotations

import shlex
from contextlib import nullcontext
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Literal, get_args

from meshlab.base.errors import InputError
from meshlab.live.circuit_breaker import share_breaker
from meshlab.live.clients import Clients
from meshlab.live.target import Target
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.secret_store.operations import AdoptResources

if TYPE_CHECKING:
    from meshlab.live.target import Target
    from meshlab.model import Topology
    from meshlab.provision.maintenance.rotation.ca import CaComponent
    from meshlab.provision.maintenance.snapshots import SnapshotSubject
    from meshlab.provision.maintenance.upgrade import Software
    from meshlab.provision.plan.builder import Mode
    from meshlab.provision.plan.plan import Plan

RecoverySystem = Literal["etcd", "vault"]
OPTION_NAMES = {"save": "snapshot"}
"""The option name of each `PlanRequest` field that is named differently."""
_MODIFIER_FIELDS = ("lost", "snapshot", "leave_out", "aws_only", "installer_image", "drain", "only")
"""Fields that modify an operation. Every other field selects one."""
_WORKLOAD_FIELDS = ("only", "adopt", "destroy", "resync")


def _format_flag(field: str) -> str:
    return "--" + OPTION_NAMES.get(field, field).replace("_", "-")


@dataclass(frozen=True)
class PlanRequest:
    """The operation to plan. The default is a bring-up.

    Parameters
    ----------
    reboot
        The machines to reboot, in order.
    upgrade
        The software to upgrade on all machines.
    retire
        The machines to remove from the cluster.
    recover, snapshot
        The system to recover after permanent quorum loss, and the snapshot to restore.
    lost
        The permanently lost machines among those to retire, or among the control-plane nodes in an etcd recovery.
    rekey
        The threshold and number of Vault's new unseal shares, such as ``3/5``.
    migrate_seal
        Whether to migrate Vault to the seal in the spec.
    rotate_ca
        The system whose CA to rotate.
    rotate_jwt
        Whether to rotate the JWT secret of the Ethereum clients.
    save
        The system to take a snapshot of.
    defragment
        Whether to defragment etcd.
    repair_members
        Whether to reconcile etcd's members with the spec's control-plane nodes.
    sync_clocks
        Whether to synchronize skewed clocks.
    wipe_ephemeral
        The machine whose full EPHEMERAL volume to wipe.
    destroy, leave_out
        Whether to destroy the cluster, and the unreachable machines to skip.
    aws_only
        Whether a destroy removes only the AWS resources, without contacting Omni or any machine.
    installer_image
        Installer images for a Talos upgrade, each as ``[MACHINE=]IMAGE``.
    adopt
        Whether to take ownership of existing resources that this state did not create.
    drain
        Whether to drain each node before its reboot. By default, if Kubernetes is bound.
    only
        Limits a bring-up, adoption or destroy to the workloads of a running cluster.
    resync
        The chain replica whose data to erase, as ``WORKLOAD@MACHINE``.
    """

    reboot: tuple[str, ...] = ()
    upgrade: Software | None = None
    retire: tuple[str, ...] = ()
    recover: RecoverySystem | None = None
    lost: tuple[str, ...] = ()
    snapshot: Path | None = None
    rekey: str = ""
    migrate_seal: bool = False
    rotate_ca: CaComponent | None = None
    rotate_jwt: bool = False
    save: SnapshotSubject | None = None
    defragment: bool = False
    repair_members: bool = False
    sync_clocks: bool = False
    wipe_ephemeral: str = ""
    destroy: bool = False
    leave_out: tuple[str, ...] = ()
    aws_only: bool = False
    installer_image: tuple[str, ...] = ()
    adopt: bool = False
    drain: bool | None = None
    only: Literal["workloads"] | None = None
    resync: str = ""

    def __post_init__(self) -> None:
        if not (self.recover or self.save) and str(self.snapshot) in get_args(RecoverySystem):
            # Outside a recovery, the option names what to take a snapshot of.
            object.__setattr__(self, "save", str(self.snapshot))
            object.__setattr__(self, "snapshot", None)
        self._check_combination()

    def _check_combination(self) -> None:
        """Refuse several operations at once, and a modifier that does not apply to the operation."""
        flags = [
            _format_flag(name)
            for name, value in asdict(self).items()
            if value and name not in _MODIFIER_FIELDS
        ]
        if len(flags) > 1:
            raise InputError.single(
                flags[0], f"cannot be combined with {flags[1]}", "run one operation at a time"
            )
        others = [name for name, value in asdict(self).items() if value and name not in _WORKLOAD_FIELDS]
        if self.only and others:
            raise InputError.single("--only", f"cannot be combined with {_format_flag(others[0])}")
        if (self.leave_out or self.aws_only) and not self.destroy:
            flag = "--aws-only" if self.aws_only else "--leave-out"
            raise InputError.single(flag, "applies only when destroying the cluster", "add --destroy")
        if self.leave_out and self.aws_only:
            raise InputError.single(
                "--aws-only", "already skips every machine outside AWS", "remove --leave-out"
            )
        if self.lost and not (self.recover == "etcd" or self.retire):
            raise InputError.single(
                "--lost",
                "applies only when retiring a machine or recovering etcd",
                "add --retire MACHINE or --recover etcd",
            )
        if self.installer_image and self.upgrade != "talos":
            raise InputError.single(
                "--installer-image", "applies only to a Talos upgrade", "add --upgrade talos"
            )
        reboots = self.reboot or self.wipe_ephemeral or self.sync_clocks or self.repair_members
        drains_other_operation = self.drain and flags
        # Earlier releases accepted drain=False with any operation, so it is refused only where it would mislead.
        skips_required_drain = self.drain is False and (self.upgrade or self.retire)
        if not reboots and (drains_other_operation or skips_required_drain):
            raise InputError.single(
                "--drain",
                "applies only to reboots; upgrades and removals always drain",
                "remove this option",
            )
        if self.snapshot and not self.recover:
            raise InputError.single(
                "--snapshot", "expected etcd or vault", "to restore from a file, add --recover etcd or vault"
            )

    @classmethod
    def from_plan(cls, plan: Plan, topology: Topology) -> PlanRequest:
        """Reconstruct the request from a plan's steps."""
        from meshlab.provision.bringup import list_skipped_machines
        from meshlab.provision.maintenance import (
            clocks,
            defragment,
            disk_space,
            etcd_members,
            reboot,
            rejoin_waits,
            resync,
            retire,
            snapshots,
            upgrade,
        )
        from meshlab.provision.maintenance.recovery import etcd, vault_restore
        from meshlab.provision.maintenance.rotation import ca, jwt, seal, shares
        from meshlab.provision.systems.workloads import is_workloads_plan

        if replica := resync.get_resynced_replica(plan):
            return cls(resync=replica)
        if is_workloads_plan(plan):
            return cls(only="workloads", destroy=plan.purpose == "destroy")
        if any(step.runs(AdoptResources) for step in plan):
            return cls(adopt=True)
        if plan.aws_only:
            return cls(destroy=True, aws_only=True)
        if plan.purpose == "destroy":
            return cls(destroy=True, leave_out=tuple(list_skipped_machines(plan, topology)))
        if plan.purpose == "recovery":
            if recovery := etcd.get_recovery_arguments(plan, topology):
                lost, snapshot = recovery
                return cls(recover="etcd", lost=lost, snapshot=snapshot)
            return cls(recover="vault", snapshot=vault_restore.get_restored_snapshot(plan))
        drain = rejoin_waits.get_drain_option(plan)
        if seal.get_target_seal(plan):
            return cls(migrate_seal=True)
        if defragment.is_defragmentation_plan(plan):
            return cls(defragment=True)
        if etcd_members.is_member_repair_plan(plan):
            return cls(repair_members=True, drain=drain)
        if clocks.is_clock_sync_plan(plan):
            return cls(sync_clocks=True, drain=drain)
        if machine := disk_space.get_wiped_machine(plan):
            return cls(wipe_ephemeral=machine, drain=drain)
        if jwt.is_jwt_rotation_plan(plan):
            return cls(rotate_jwt=True)
        if ca_system := ca.get_rotated_component(plan):
            return cls(rotate_ca=ca_system)
        if snapshot_system := snapshots.get_snapshot_subject(plan):
            return cls(save=snapshot_system)
        if share_scheme := shares.get_rekey_shares(plan):
            return cls(rekey=share_scheme)
        if retired_machines := retire.get_retired_machines(plan):
            return cls(retire=retired_machines, lost=retire.get_lost_machines(plan))
        if upgrade_target := upgrade.get_upgrade_target(plan):
            software, _ = upgrade_target
            return cls(upgrade=software)
        return cls(reboot=tuple(reboot.get_rebooted_machines(plan)), drain=drain)

    def plan(
        self, topology: Topology, target: Target, mode: Mode | None = None, *, compare_live: bool = True
    ) -> Plan:
        """Return a new plan, or the plan of a matching unfinished run.

        Parameters
        ----------
        mode
            Who configures the machines. Defaults to the cluster's existing mode, then the target's or the spec's.
        compare_live
            Whether a new plan is compared with the live systems.
        """
        from meshlab.provision.maintenance.snapshots import require_vault_token
        from meshlab.provision.ownership import NotOwned
        from meshlab.provision.partial_update import limit_to_available
        from meshlab.provision.protection.running_pods import with_running_pods
        from meshlab.provision.run.handover import catch_up

        is_revision_unchecked = compare_live and not catch_up(topology, target)
        # The circuit breaker stops calling a host that has not answered. Only a bring-up uses it: maintenance plans
        # decide about quorum from single answers, so they keep retrying each host.
        is_bringup = replace(self, only=None, drain=None) == PlanRequest()
        try:
            with share_breaker() if is_bringup else nullcontext():
                plan = self._build_plan(topology, target, mode, compare_live)
                plan = limit_to_available(plan, topology, target) if compare_live else plan
        except NotOwned as error:
            if target.state is not None and not Workspace.locate(target, topology.name).sync_record.exists():
                error.args = (
                    f"{target.state.url} has no state of {topology.name}. If meshlab manages this cluster, correct"
                    f" that URL, or run `meshlab share` where its state is; do not adopt it.\n{error}",
                )
            raise
        if compare_live:
            require_vault_token(plan, target)
        if is_revision_unchecked:
            plan = replace(plan, is_revision_unchecked=True)
        return with_running_pods(plan, topology, target) if compare_live else plan

    @property
    def has_preview(self) -> bool:
        """Whether the spec alone determines the steps, so that `preview` can list them."""
        is_bringup = self == PlanRequest(only=self.only, drain=self.drain)
        return bool(is_bringup or (self.destroy and not self.only) or self.upgrade or self.reboot)

    def preview(self, topology: Topology, mode: Mode | None = None) -> Plan:
        """Return a plan that is not compared with any live system, and that cannot be applied."""
        with TemporaryDirectory(prefix="meshlab-preview-") as folder:
            # A real target gives real durations; with no clients, nothing can be contacted.
            target = Target("offline", Path(folder), mode=mode or "", clients=Clients())
            return self.plan(topology, target, mode, compare_live=False)

    def _build_plan(self, topology: Topology, target: Target, mode: Mode | None, compare_live: bool) -> Plan:
        from meshlab.provision.bringup import destroy, plan_adoption, plan_bringup
        from meshlab.provision.maintenance import (
            clocks,
            defragment,
            disk_space,
            etcd_members,
            reboot,
            resync,
            retire,
            snapshots,
            upgrade,
        )
        from meshlab.provision.maintenance.recovery import etcd, vault, vault_restore
        from meshlab.provision.maintenance.rotation import ca, jwt, seal, shares
        from meshlab.provision.workloads import plan_workload_removal, plan_workloads

        if self.adopt:
            return plan_adoption(topology, target, mode, only_workloads=bool(self.only))
        if self.resync:
            return resync.plan_resync(topology, target, self.resync)
        if self.only and self.destroy:
            return plan_workload_removal(topology, target, compare_live=compare_live)
        if self.only:
            return plan_workloads(topology, target, compare_live=compare_live)
        if self.destroy:
            return destroy(
                topology,
                target,
                mode,
                leave_out=self.leave_out,
                aws_only=self.aws_only,
                compare_live=compare_live,
            )
        if self.reboot:
            return reboot.plan_reboot(topology, target, self.reboot, drain=self.drain)
        if self.retire:
            return retire.plan_retirement(topology, target, self.retire, self.lost)
        if self.rekey:
            return shares.plan_rekey(topology, target, self.rekey)
        if self.migrate_seal:
            return seal.plan_reseal(topology, target)
        if self.rotate_ca:
            return ca.plan_rotation(topology, target, self.rotate_ca)
        if self.rotate_jwt:
            return jwt.plan_jwt_rotation(topology, target)
        if self.save:
            return snapshots.plan_snapshot(topology, target, self.save)
        if self.defragment:
            return defragment.plan_defragmentation(topology, target)
        if self.repair_members:
            return etcd_members.plan_member_repair(topology, target, drain=self.drain)
        if self.sync_clocks:
            return clocks.plan_clock_sync(topology, target, drain=self.drain)
        if self.wipe_ephemeral:
            return disk_space.plan_ephemeral_wipe(topology, target, self.wipe_ephemeral, drain=self.drain)
        if self.recover == "vault" and self.snapshot:
            return vault_restore.plan_restore(topology, target, self.snapshot)
        if self.recover == "vault":
            return vault.plan_vault_recovery(topology, target)
        if self.recover:
            return etcd.plan_recovery(topology, target, self.lost, self.snapshot)
        if self.upgrade:
            return upgrade.plan_upgrade(
                topology,
                target,
                self.upgrade,
                compare_live=compare_live,
                installer_images=self.installer_image,
            )
        return plan_bringup(
            topology,
            target,
            mode,
            compare_live=compare_live,
            drain=self.drain,
        )

    def format_command(
        self,
        spec: str,
        target: str = "embedded",
        *,
        kubeconfig: Path | None = None,
        context: str | None = None,
    ) -> str:
        """Return the shell command that starts or resumes this operation.

        The default target, ``embedded``, is the built-in emulator and needs no flag.
        """
        argv = ["meshlab", "destroy" if self.destroy else "apply", spec]
        argv += [] if target == "embedded" else ["--target", target]
        argv += ["--kubeconfig", str(kubeconfig)] if kubeconfig else []
        argv += ["--context", context] if context else []
        for name, value in asdict(self).items():
            if not value or name == "destroy":
                continue
            flag = _format_flag(name)
            items = value if isinstance(value, (tuple, list)) else (value,)
            for item in items:
                argv += [flag] if item is True else [flag, str(item)]
        argv += ["--no-drain"] if self.drain is False else []
        return shlex.join(argv)

    def format_call(self) -> str:
        """Return the call of `Cluster.plan` for this operation."""
        options = [
            f"{OPTION_NAMES.get(name, name)}={str(value) if isinstance(value, Path) else value!r}"
            for name, value in asdict(self).items()
            if value or (name, value) == ("drain", False)
        ]
        return f"plan({', '.join(options)}).apply(...)"
