"""Change the config of one running machine through Omni, as its turn in a rollout.

Omni applies a config in auto mode, without a drain, and moves on once Talos has accepted it. It refuses to lock a
control-plane node (b1ea5df2, ``machineconfig/status.go`` and ``validations/machine_set_node.go``). meshlab therefore
sets the pace by writing the patches of one machine at a time.
"""

from __future__ import annotations

from dataclasses import dataclass, fields, replace

from meshlab.live.omni import resources as types
from meshlab.live.omni.client import OmniClient
from meshlab.live.omni.clusters import TemplateChange
from meshlab.model import Machine, Topology
from meshlab.provision.plan.declaration import ConfigChange, Declaration, Disruption
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import Operation
from meshlab.provision.systems.omni.calls import connect_to_omni
from meshlab.provision.systems.omni.clusters import SyncOmniCluster
from meshlab.provision.systems.omni.interruptions import diff_by_machine, list_running_nodes
from meshlab.provision.systems.retries import tolerate_transient_errors
from meshlab.provision.systems.talos.config_drift import needs_boot_test
from meshlab.provision.systems.talos.patches.references import hide_patch_secrets
from meshlab.provision.systems.talos.rebooting import TrackedReboot

_STABLE_POLLS = 4
"""How long a new status must last, since Omni can still be working through several writes: 20 s on a real target."""
_UNCHANGED_POLLS = 24
"""How long the old status must last to show that the patches do not change the config: 2 minutes."""


@dataclass(kw_only=True)
class ReconfigureMachine(SyncOmniCluster):
    """Write the patches that apply to one machine alone, and wait until it runs them.

    With `may_reboot`, the machine has booted with its new config when the step ends.
    """

    name = "omni.config"
    bootstraps_engine = ""
    destroys = Destroys.POD_SCRATCH

    machine: str
    address: str
    may_reboot: bool

    @classmethod
    def for_machine(cls, sync: SyncOmniCluster, machine: Machine) -> ReconfigureMachine:
        """Return one machine's part of a sync, without a reboot."""
        inherited = {field.name: getattr(sync, field.name) for field in fields(sync)}
        return cls(**inherited, machine=machine.name, address=machine.address, may_reboot=False)

    def list_machines(self) -> tuple[str, ...]:
        return (self.machine,)

    def name_resource(self) -> str:
        return ""

    def declare(self) -> Declaration:
        """Unlike the whole sync, this installs no machine."""
        restarts = (self.machine,) if self.may_reboot else ()
        return replace(
            Operation.declare(self),
            address=self.address,
            restarts=restarts,
            config=ConfigChange(is_unchecked=self.unchecked),
            disruption=Disruption(reboots=self.may_reboot),
        )

    def render(self, topology: Topology) -> str:
        return Operation.render(self, topology)

    def _compute_changes(self, context: OperationContext, omni: OmniClient) -> list[TemplateChange]:
        def group_changes() -> dict[tuple[str, ...], list[TemplateChange]]:
            nodes = list_running_nodes(omni, context.cluster, self._get_uuids(context))
            groups: dict[tuple[str, ...], list[TemplateChange]] = {}
            for change in self.diff_template(context, omni):
                groups.setdefault(tuple(diff_by_machine(change, nodes)), []).append(change)
            return groups

        groups = context.get_cached("Omni changes by machine", group_changes)
        return groups.get((self.machine,), [])

    def probe(self, context: OperationContext) -> Probe:
        """Always report a difference: patches that are already written may have been rejected, or lack their test."""
        probe = super().probe(context)
        edits = probe.differs if isinstance(probe, Found) else ()
        if self.may_reboot:
            test = FieldDiff("boot", description="must boot with the new config", interrupts=(self.machine,))
            return Found(differs=(*edits, test))
        unconfirmed = FieldDiff("config", description="its last change is not confirmed", interrupts=())
        return Found(differs=edits or (unconfirmed,))

    def perform(self, context: OperationContext) -> Result:
        edits = self.pending_edits(context)
        if not self.may_reboot and any(edit.reboots for edit in edits):
            raise StepFailed(f"Omni would now reboot {self.machine} without a drain: plan again", "needs-you")
        before = self._read_status(context)
        reboot = TrackedReboot(self.step, self.address)
        if self.may_reboot and any(edit.effect for edit in edits):
            reboot.record_boot_id(context)
        super().perform(context)
        self._wait_until_applied(context, before)
        # Omni may have rebooted the machine for one patch before it saw the next.
        is_untested = any(needs_boot_test(edit) and not edit.reboots for edit in edits)
        if self.may_reboot and (is_untested or not isinstance(reboot.probe(context), Found)):
            return reboot.perform(context)
        if is_untested:
            return Result(message="some new settings take effect only after `meshlab apply --reboot`")
        return Result()

    def _read_status(self, context: OperationContext) -> Probe:
        """Return the hash of the config that the machine has confirmed, and Omni's last error."""
        uuid = self._get_uuids(context)[self.machine]
        with connect_to_omni(context, self.step.title) as omni:
            if not omni.get(types.MACHINE_STATUS, uuid).spec.connected:
                return Absent(f"{self.machine} is not connected to Omni")
            status = omni.get(types.CLUSTER_MACHINE_STATUS, uuid).spec
            config = omni.find(types.CONFIG_STATUS, uuid)
        if config is None or not (status.config_up_to_date or status.last_config_error):
            return Absent(f"{self.machine} has not confirmed its new config to Omni yet")
        return Found.with_details(
            hash=config.spec.cluster_machine_config_sha256, error=status.last_config_error
        )

    def _wait_until_applied(self, context: OperationContext, before: Probe) -> None:
        """Wait for a stable status. Right after a write, Omni still calls the old config up to date."""
        probes: list[Probe] = []

        def check_stable() -> Probe:
            probe = tolerate_transient_errors(lambda: self._read_status(context))
            count = _UNCHANGED_POLLS if probe == before else _STABLE_POLLS
            is_stable = probes[-count:] == [probe] * count
            probes.append(probe)
            if isinstance(probe, Found) and not is_stable:
                return Absent("waiting for Omni to apply the patches")
            return probe

        status = self.wait_until(context, check_stable, context.target.timeouts.machine_running)
        if error := hide_patch_secrets(status.details["error"], context.secret_store):
            raise StepFailed(
                f"{self.step.title}: machine config rejected: {error}. Correct the patches and plan again"
            )
