"""Work out what a plan's steps restart, reboot and erase in the running cluster.

A step's `declaration` lists everything that it may do. Its action and its edits (the field differences from the live
resource) show which of that will happen this time. A pending step is one that has work to do.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Literal

from meshlab.live.talos.setting_effects import SettingEffect
from meshlab.provision.plan.data_loss import LAST_COPY, DataLoss
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.plan import BOOTSTRAP_STEPS, Action, Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.plan.traits import Trait

ChangeAction = Literal[
    "add", "edit", "remove", "restart", "stop", "reboot", "reconfigure", "erase", "create", "update", "delete"
]
"""The first three are edits of the spec, and the last three are done to live resources."""

_BOOKKEEPING_PATTERN = re.compile(
    r"label|annotation|hostname|\btags?\b|\b(?:apiVersion|kind|name)$", re.IGNORECASE
)
_FIELD_PATTERNS = (
    re.compile(r"image|version|instance.type|\brole\b|chain-network", re.IGNORECASE),
    re.compile(r"args\b|command|\benv\b|initial-data|initContainers", re.IGNORECASE),
    re.compile(r"disk|volume|storage|address|\bmachines\b", re.IGNORECASE),
)
_OTHER_FIELD_RANK = len(_FIELD_PATTERNS)
LABEL_RANK = _OTHER_FIELD_RANK + 1
LAST_COPY_PREFIX = "the last copy of the data of "
AFTER_SUCCESSOR = "only once another replica has synced and serves"
RESTARTING_EFFECTS = (SettingEffect.RESTARTS, SettingEffect.RESTARTS_KUBELET, SettingEffect.UNKNOWN)


@dataclass(frozen=True)
class Change:
    """One row of a plan's summary. Values are masked text; an empty one is unset."""

    component: str
    action: ChangeAction
    field: str = ""
    before: str = ""
    after: str = ""


def rank_field(path: str) -> int:
    """Return a sort key: images and versions, options, disks, other fields, and finally labels."""
    if _BOOKKEEPING_PATTERN.search(path):
        return LABEL_RANK
    ranks = (rank for rank, pattern in enumerate(_FIELD_PATTERNS) if pattern.search(path))
    return next(ranks, _OTHER_FIELD_RANK)


def sort_edits(plan: Plan, step: Step) -> list[FieldDiff]:
    """Return a step's differences, the most important first."""
    return sorted(plan.edits.get(step.id, ()), key=lambda edit: rank_field(edit.path))


def updates_cluster(plan: Plan) -> bool:
    """Return whether a bring-up finds a cluster that has been bootstrapped, or changes something that exists."""
    if plan.title != plan.name:  # Only the update of a bootstrapped cluster has a title of its own.
        return True
    can_bootstrap = any(step.id in BOOTSTRAP_STEPS for step in plan)
    return bool(plan.edits) and not can_bootstrap


def is_unchecked(plan: Plan, step: Step) -> bool:
    """Return whether it is unknown if a pending step has anything to do."""
    return step.id in plan.unlooked or plan.actions.get(step.id) is Action.UNREACHABLE


def iter_interruptions(plan: Plan, step: Step) -> Iterator[Change]:
    """Yield the machines that a pending step reboots or reconfigures, and the pods that it restarts or stops."""
    declared = step.declaration
    edits = plan.edits.get(step.id, ())
    # A replica can have the name of its machine.
    if declared.restarts and declared.restarts == declared.machines and not declared.replica.name:
        yield from (Change(name, "reboot") for name in declared.restarts)
    elif declared.disruption.upgrades == "kubernetes":
        yield Change("the control-plane components and kubelets", "restart")
    elif declared.disruption.node_action == "drain" and step.intent != "remove":
        yield Change(declared.machine, "stop", "pods")
    elif Trait.SCALES_REPLICA in declared.traits and _runs_afterwards(plan, declared.replica.name):
        yield Change(declared.replica.name, "restart")
    elif Trait.SCALES_REPLICA in declared.traits:
        guard = declared.replica.guard
        is_relieved = 0 < guard.needed <= len(guard.spares)
        yield Change(declared.replica.name, "stop", after=AFTER_SUCCESSOR if is_relieved else "")
    elif declared.replica.name and any(edit.path.startswith("spec.template") for edit in edits):
        yield Change(declared.replica.name, "restart")  # Only a replica that serves is declared.
    else:
        yield from (Change(name, "restart") for name in declared.restarts)
        yield from (change for edit in edits for change in _iter_config_interruptions(step, edit))


def _runs_afterwards(plan: Plan, replica: str) -> bool:
    """Return whether another step starts a replica after the one that stops it."""
    steps = (step for step in plan if step.intent == "ensure" and step.declaration.replica.name == replica)
    sets_replicas = Trait.SCALES_REPLICA | Trait.APPLIES_REPLICA
    return sum(bool(step.declaration.traits & sets_replicas) for step in steps) > 1


def _iter_config_interruptions(step: Step, edit: FieldDiff) -> Iterator[Change]:
    machines = step.declaration.machines if edit.interrupts is None else edit.interrupts
    for name in machines:
        # Omni reboots a machine whenever its config needs it.
        if edit.reboots and step.id in BOOTSTRAP_STEPS:
            yield Change(name, "reboot")
        elif edit.effect == SettingEffect.RESTARTS_KUBELET:
            yield Change(name, "restart", "kubelet")
        elif edit.effect in RESTARTING_EFFECTS:
            yield Change(name, "reconfigure")


def _list_erased(plan: Plan, step: Step) -> list[str]:
    """Return the disks, data and keys that a pending step discards, without the copies in `Plan.losses`."""
    declared = step.declaration
    if declared.config.install_disks:
        return [f"{declared.config.install_disks[name]} on {name}" for name in _list_installed(plan, step)]
    if step.id in plan.done_once:
        return []
    listed = {loss.name for loss in plan.losses}
    return [name for name in declared.erases if name not in listed]


def list_lost(plan: Plan, step: Step) -> list[str]:
    """Return everything that a pending step erases."""
    losses = (loss for loss in plan.losses if loss.step == step.id)
    return [*_list_erased(plan, step), *map(_name_loss, losses)]


def _name_loss(loss: DataLoss) -> str:
    workload, _, suffix = loss.name.rpartition(":")
    return LAST_COPY_PREFIX + workload if suffix == LAST_COPY else loss.label


def _list_installed(plan: Plan, step: Step) -> list[str]:
    """Return the machines on whose disk a step installs Talos. Instances boot an image that is already installed."""
    instances = {
        other.declaration.machine for other in plan if Trait.LAUNCHES_MACHINE in other.declaration.traits
    }
    machines = [name for name in step.declaration.config.install_disks if name not in instances]
    if not plan.actions:
        return machines
    is_first_config = plan.purpose != "bring-up" or (step.id in BOOTSTRAP_STEPS and not updates_cluster(plan))
    return machines if is_first_config else [name for name in machines if is_joining(plan, name)]


def is_joining(plan: Plan, machine: str) -> bool:
    """Return whether a compared plan adds a machine to the cluster, even one that has not booted yet."""
    if any(recipient.machine == machine for recipient in plan.key_recipients or ()):
        return True
    # With Omni, a machine's inspection is pending until it is a member.
    pending = {f"talos/{machine}-config": Action.CREATE, f"omni/{machine}-inspected": Action.WAIT}
    return any(plan.actions.get(step) is action for step, action in pending.items())
