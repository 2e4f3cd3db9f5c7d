"""Give each machine its own copy of the config patches that several machines share in Omni.

Omni sends a shared patch's change to all of its machines, without a drain or a wait for their workloads. So meshlab
writes only patches for one machine, and a rollout writes them in turn. A cluster from an export or an earlier release
has shared patches. They are *split* into copies just before the first change to any patch, and until then, plans
compare with the copies that the split will make.

While a patch exists in both forms, its lists are appended twice. The split therefore locks the cluster: Omni then
accepts patches, but configures no machine (v1.15.2, ``machineconfig/reconciliation_context.go``). An interrupted split
leaves the lock, and the next one finishes the work.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, replace

from meshlab.live.omni import clusters, install_disks, machine_labels
from meshlab.live.omni import resources as types
from meshlab.live.omni.client import OmniClient
from meshlab.live.omni.template import DesiredResource
from meshlab.live.talos.patch import PatchError, apply_patch_document, parse_documents
from meshlab.live.talos.resources import Resource
from meshlab.live.talos.setting_effects import SettingEffect
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.outcome import Absent, Found, Probe
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.omni import locks
from meshlab.provision.systems.omni.interruptions import applies_to
from meshlab.provision.systems.omni.ownership import add_owner_annotation
from meshlab.provision.systems.omni.rendering import USER_PATCH_NAME
from meshlab.provision.systems.omni.user_patches import list_settings

_SETTLE_POLLS = 4
"""How long Omni gets to generate the machine configs again before the lock is lifted: 20 s on a real target."""


def is_shared(patch: DesiredResource | Resource) -> bool:
    """Return whether a resource is a config patch for the whole cluster or for a machine set."""
    return isinstance(patch.spec, types.CONFIG_PATCH.spec_class) and not install_disks.get_patch_machine(
        patch
    )


def copy_patch[Patch: (DesiredResource, Resource)](patch: Patch, uuid: str) -> Patch:
    """Return one machine's copy of a shared patch. The ids keep the order in which the patches apply."""
    weight = patch.id.partition("-")[0]
    if patch.id.endswith(
        USER_PATCH_NAME
    ):  # It precedes the user's patches for the machine, which start at 500.
        copy_id = f"499.0{weight.replace('.', '')}-cm-{uuid}-{USER_PATCH_NAME}"
    else:
        scope = "control-plane" if types.LABEL_MACHINE_SET in patch.labels else "cluster"
        copy_id = f"{weight}-cm-{uuid}-{scope}-meshlab"
    labels = {key: value for key, value in patch.labels.items() if key != types.LABEL_MACHINE_SET}
    return replace(patch, id=copy_id, labels=labels | {types.LABEL_MACHINE: uuid})


def without_shared_patches(
    resources: Sequence[DesiredResource], uuids: Collection[str]
) -> Iterator[DesiredResource]:
    """Yield a template's resources, with a copy for each of these machines in place of a shared patch."""
    # The members of a machine class have no node in the template, and their sets have no patch.
    machine_sets = {
        item.id: item.labels[types.LABEL_MACHINE_SET]
        for item in resources
        if item.kind is types.MACHINE_SET_NODE
    }
    for item in resources:
        if not is_shared(item):
            yield item
            continue
        machine_set = item.labels.get(types.LABEL_MACHINE_SET)
        yield from (copy_patch(item, uuid) for uuid in uuids if machine_set in (None, machine_sets.get(uuid)))


@dataclass(frozen=True)
class PatchSplit:
    """The split that a cluster needs.

    Attributes
    ----------
    shared
        meshlab's shared patches.
    missing_copies
        Their copies that Omni does not have yet.
    others
        The cluster's other patches.
    is_interrupted
        Whether an earlier split has left the cluster locked.
    """

    shared: Sequence[Resource]
    missing_copies: Sequence[Resource]
    others: Sequence[Resource]
    is_interrupted: bool

    @property
    def patches(self) -> list[Resource]:
        """The cluster's patches after the split."""
        return [*self.others, *self.missing_copies]

    def is_due(self, changes: Sequence[clusters.TemplateChange]) -> bool:
        """Return whether the split must run before these changes are written."""
        changes_patches = any(change.kind is types.CONFIG_PATCH for change in changes)
        return self.is_interrupted or (changes_patches and bool(self.shared))

    def describe(self) -> Iterator[FieldDiff]:
        """Yield what the split does, and the reasons why it would change the machines' configs."""
        description = (
            "Omni's cluster is locked for a moment, while each machine gets a copy of the shared patches"
        )
        if self.is_interrupted:
            description = "an interrupted run has left the cluster locked in Omni, and `apply` unlocks it"
        yield FieldDiff("shared patches", description=description, interrupts=())
        for other in filter(is_shared, self.others):
            if overridden := [patch.id for patch in self.shared if _overrides(other, patch)]:
                problem = (
                    f"Omni's patch {other.id} overrides a setting of {overridden[0]}, but could not override each"
                    " machine's copy of that. In Omni, give each machine its own copy of your patch, and then delete"
                    " the shared one"
                )
                yield FieldDiff("shared patches", description=problem, effect=SettingEffect.IMPOSSIBLE)


def read_split(context: OperationContext, omni: OmniClient) -> PatchSplit:
    """Read a cluster's patches, and work out their split."""
    patches = {
        patch.id: patch
        for label in (types.LABEL_CLUSTER, machine_labels.CLUSTER_LABEL)
        for patch in omni.resources(types.CONFIG_PATCH, {label: context.cluster})
    }
    shared = [
        patch for patch in patches.values() if is_shared(patch) and machine_labels.is_generated_patch(patch)
    ]
    nodes = omni.resources(types.MACHINE_SET_NODE, {types.LABEL_CLUSTER: context.cluster}) if shared else []
    copies = (copy_patch(patch, node.id) for patch in shared for node in nodes if applies_to(patch, node))
    cluster = omni.find(types.CLUSTER, context.cluster)
    return PatchSplit(
        shared=shared,
        missing_copies=[copy for copy in copies if copy.id not in patches],
        others=[patch for patch in patches.values() if patch not in shared],
        is_interrupted=cluster is not None and locks.has_own_lock(cluster),
    )


def split_patches(
    context: OperationContext, omni: OmniClient, split: PatchSplit, wait_for_teardown: clusters.Wait
) -> None:
    """Replace the shared patches with their copies, which changes no machine's config."""
    owner = context.ownership.owner_id()
    changes = [add_owner_annotation(_plan_creation(copy), owner) for copy in split.missing_copies]
    changes += [clusters.TemplateChange(types.CONFIG_PATCH, patch.id, None, patch) for patch in split.shared]
    context.report_progress("the cluster is locked in Omni until this step ends. If it stops, apply again")
    locks.lock(omni, omni.get(types.CLUSTER, context.cluster))
    clusters.sync(omni, changes, wait_for_teardown)
    context.wait_until(_count_polls(_SETTLE_POLLS), context.target.timeouts.machine_running, "splitting")
    locks.unlock(omni, omni.get(types.CLUSTER, context.cluster))


def _plan_creation(copy: Resource) -> clusters.TemplateChange:
    desired = DesiredResource(types.CONFIG_PATCH, copy.id, copy.spec, copy.labels, copy.annotations)
    return clusters.TemplateChange(types.CONFIG_PATCH, copy.id, desired, None)


def _count_polls(count: int) -> Callable[[], Probe]:
    remaining = [Absent("waiting for Omni to generate the machine configs")] * count
    return lambda: remaining.pop() if remaining else Found()


def _overrides(other: Resource, patch: Resource) -> bool:
    """Return whether someone else's shared patch applies after one of meshlab's, and undoes a setting of it."""

    def get_position(item: Resource) -> tuple[bool, str]:
        return types.LABEL_MACHINE_SET in item.labels, item.id

    machine_sets = {item.labels.get(types.LABEL_MACHINE_SET) for item in (other, patch)} - {None}
    if len(machine_sets) > 1 or get_position(other) < get_position(patch):
        return False
    documents = merged = parse_documents(patch.spec.data)
    for document in parse_documents(other.spec.data):
        try:
            merged = apply_patch_document(merged, document)
        except (
            PatchError
        ):  # It deletes a setting of the generated config, so only its other settings can collide.
            paths = {path for path, _ in list_settings([document])}
            if any(path in paths for path, _ in list_settings(documents) - list_settings([document])):
                return True
    return not list_settings(documents) <= list_settings(merged)
