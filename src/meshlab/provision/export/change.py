"""Ask the planner about the change from an earlier export, as `check` does.

Nothing here compares two specs or two exports. It only names the operations of a plan that files cannot perform.
"""

from collections.abc import Collection, Iterator, Sequence

from meshlab.base.messages.sanitize import join_names
from meshlab.model import Topology
from meshlab.provision.export.earlier import EarlierExport
from meshlab.provision.modelled.change import MIGRATE_SEAL, RESYNC, RunningState, predict_change
from meshlab.provision.modelled.predicted_change import PredictedChange
from meshlab.provision.plan.builder import CannotPlan, Mode
from meshlab.provision.plan.data_loss import format_consent, list_last_copies
from meshlab.provision.state.approval import NotApproved
from meshlab.provision.systems.aws.instances import InstanceType
from meshlab.provision.systems.chains.rollout import applies_replica
from meshlab.provision.systems.kubernetes.objects import list_manifests

_OTHER_BASE_HINT = (
    "Nothing was written. If the cluster does not run the earlier export, pass the spec that it runs to --against."
    " For a new cluster, export to an empty folder."
)
_RESYNC_HINT = (
    "Do not run `meshlab apply` beside a GitOps controller. Instead of a resync, add a workload or a replica on other"
    " machines, and remove the old one once the new one has synced."
)


class RefusedChange(CannotPlan):
    """The running cluster cannot follow an export. `refusals` are the reasons."""

    def __init__(self, refusals: Sequence[str], advice: str = "") -> None:
        super().__init__("\n".join(filter(None, [*refusals, advice, _OTHER_BASE_HINT])))
        self.refusals = tuple(refusals)


def predict_exported_change(earlier: EarlierExport, topology: Topology, mode: Mode | None) -> PredictedChange:
    """Return what exporting `topology` does to the cluster that runs the earlier export.

    Raises
    ------
    RefusedChange
        `check` refuses the change, or it needs an operation that only `meshlab apply` has.
    """
    if mode not in (None, earlier.mode):
        raise RefusedChange(
            [f"a running cluster cannot change from {earlier.mode} to {mode} mode: omit --mode"]
        )
    record = earlier.content.record
    running = RunningState(
        mode=earlier.mode,
        layout_version=record.layout_version,
        objects=earlier.content.objects if earlier.runs_objects else (),
    )
    change = predict_change(record.name_replicas(earlier.base), record.name_replicas(topology), running)
    if change.problems:
        # The planner's advice is for a cluster that `apply` runs.
        advises_resync = any(RESYNC in problem for problem in change.problems)
        raise RefusedChange(change.problems, _RESYNC_HINT if advises_resync else "")
    if change.base_refusal and not earlier.is_stated:
        # A redacted value in a patch can be the reason. Only the workloads would be compared.
        raise RefusedChange(
            [f"the planner refuses the spec that the folder has stored: {change.base_refusal}"]
        )
    if refusals := list(_explain_unexported_operations(change, earlier.mode)):
        raise RefusedChange(refusals)
    return change


def _explain_unexported_operations(change: PredictedChange, mode: Mode) -> Iterator[str]:
    if MIGRATE_SEAL in change.operations:
        yield (
            "an export cannot migrate Vault's `seal`, so each restarted pod would stay sealed: restore it. To migrate,"
            f" stop the controller, adopt the cluster and run `meshlab apply {MIGRATE_SEAL}`"
        )
    upgraded = {step.declaration.disruption.upgrades for plan in change.plans for step in plan.changes}
    if mode == "omni" and {"talos", "kubernetes"} <= upgraded:
        yield "Omni refuses new versions of Talos and Kubernetes in one sync: export and sync one, and then the other"


def require_consent(change: PredictedChange, wipes: Collection[str]) -> None:
    """Raise `NotApproved` unless `wipes` names all the data that the change erases.

    That is the data for which `meshlab apply` needs consent, and that of each machine that leaves.
    """
    names = list_last_copies(loss for plan in change.plans for loss in plan.losses)
    names += tuple(item["name"] for item in change.erased if item["name"] not in names)
    if set(names) <= set(wipes):
        return
    lines = ["the cluster loses this data when it runs this export:"]
    lines += [f"  {loss.label}" for loss in change.losses]
    lines += [f"  all data on {machine}, which leaves the cluster" for machine in change.retired]
    lines += [f"  the last copy of the data of {name}" for name in change.last_copies]
    lines += [f"{note}." for note in change.data_notes]
    lines += [f"To give up that data, add: --approve '{format_consent(names)}'", _OTHER_BASE_HINT]
    raise NotApproved("\n".join(lines))


def describe_manual_steps(change: PredictedChange) -> Iterator[str]:
    """Yield what the operator must do or know, beyond the README's routine."""
    steps = [step for plan in change.plans for step in plan.changes]
    for item in list_manifests(step for step in steps if step.intent == "remove"):
        name = item["metadata"]["name"]
        if item["kind"] == "StatefulSet":
            yield (
                f"{name} is no longer exported, and keeps running. Before you reconfigure its machine, run"
                f" `sh operate.sh retire {name}`. If its successor needs the same server, add --allow-outage, because"
                " the command would wait for it"
            )
        elif item["kind"] == "Service":
            yield f"Service {name} is no longer exported, so a controller deletes it. Move its clients first"
    # A new release of meshlab can restart pods although the spec is unchanged.
    yield from dict.fromkeys(step.caution for step in steps if applies_replica(step) and step.caution)
    if swapped := [
        option.removeprefix(RESYNC).strip() for option in change.operations if option.startswith(RESYNC)
    ]:
        yield (
            f"no file replaces the disks of {join_names(swapped)}. For one replica at a time, shut its machine down,"
            " swap the disk, and wait until the replica has synced"
        )
    if resized := [
        step.declaration.machine for step in steps if isinstance(step.read_operation(), InstanceType)
    ]:
        yield (
            f"`tofu apply` ignores the new instance type of {join_names(resized)}. For one instance at a time, run"
            " `talosctl shutdown`, change its type in EC2, start it, and wait until etcd is healthy and Vault is"
            " unsealed"
        )
