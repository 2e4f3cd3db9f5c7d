"""Create or update a cluster in Omni, and wait until it is ready.

The cluster template describes Omni's resources, and a sync writes those that differ. Omni acts on each write at once:
it installs Talos on a machine that enters a machine set, and wipes one that leaves it. So most of this module refuses
unsafe syncs. A ``MachineSetNode`` (here, a node) records that a machine is in a set. Both have the machine's UUID as
their id. A config change "needs turns" if it must prove harmless on one machine before it reaches the next.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from meshlab.live.omni import clusters
from meshlab.live.omni import resources as types
from meshlab.live.omni.authors import Author, read_authors
from meshlab.live.omni.client import OmniClient
from meshlab.live.omni.clusters import TemplateChange
from meshlab.live.omni.template import read
from meshlab.live.talos.resources import Resource
from meshlab.live.talos.setting_effects import SettingEffect
from meshlab.model import Topology
from meshlab.provision.plan.declaration import ConfigChange, Declaration
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.plan.settings import setting
from meshlab.provision.plan.step import Step
from meshlab.provision.state.ownership import LiveResource
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.exported import Export
from meshlab.provision.systems.interface import Operation, WaitOperation, require_owned
from meshlab.provision.systems.omni import registries, shared_patches, user_patches
from meshlab.provision.systems.omni.calls import (
    connect_to_omni,
    find_offline_machines,
    get_machine_uuid,
    has_address,
    read_layout_version,
)
from meshlab.provision.systems.omni.cluster_removal import (
    CLUSTER_RESOURCE,
    DeleteOmniCluster,
    make_teardown_waiter,
)
from meshlab.provision.systems.omni.differences import diff_resource
from meshlab.provision.systems.omni.exporting import add_template, preview_template
from meshlab.provision.systems.omni.extensions import build_machine_resources, diff_extensions
from meshlab.provision.systems.omni.inspection import guard_installation
from meshlab.provision.systems.omni.interruptions import (
    affects,
    diff_by_machine,
    is_only_for,
    list_running_nodes,
    needs_turn,
    without_turns,
)
from meshlab.provision.systems.omni.locks import read_locks
from meshlab.provision.systems.omni.ownership import (
    OWNED_TYPES,
    add_owner_annotation,
    classify,
    find_template_resources,
    preserve_unmanaged,
)
from meshlab.provision.systems.omni.rendering import (
    ClusterTemplate,
    build_extra_resources,
    get_machine_set_name,
    render_template,
)
from meshlab.provision.systems.omni.volume_encryption import check_volume_changes, with_volume_encryption
from meshlab.provision.systems.talos.config_drift import applies_in_place
from meshlab.provision.systems.talos.patches.references import hide_patch_secrets, hide_secrets_in_failures
from meshlab.provision.systems.talos.versions import explain_unsupported_path
from meshlab.provision.systems.talos.volume_changes import list_impossible

_EXTENSIONS_DIFFER_MESSAGE = (
    "system extensions differ between the spec and Omni; applying them here would reinstall nodes unattended and leave"
    " Vault sealed. Run `meshlab apply --upgrade talos` first, or make the spec match Omni"
)
_CLASS_CHANGED_MESSAGE = (
    "the spec moves {} into or out of a machine class, which makes Omni wipe it. Drain and remove it with `--retire`"
    " first, or keep its previous group"
)
_UNMANAGED_SETS_MESSAGE = (
    "the machines in {} would have to move to meshlab's machine sets, which makes Omni wipe them. Keep applying"
    " this cluster's template with omnictl; for reboots and upgrades, bind its talosconfig and kubeconfig"
)
_MACHINE_DROPPED_MESSAGE = (
    "Omni would wipe {}, which the spec no longer has at its address. Run `meshlab apply --retire` first, with --lost"
    " if it is permanently down. A control-plane node must be in the spec for that"
)


@dataclass(kw_only=True)
class SyncOmniCluster(Operation):
    """Sync the cluster template to Omni, which then configures the machines and bootstraps etcd.

    Attributes
    ----------
    joined_by
        Each machine's join step, by name.
    unchecked
        Whether the differences were unknown when planning. Those that need a rollout are then left for the next plan.
    held
        The machines whose patches are left for their own, later steps.
    """

    name = "omni.cluster"
    bootstraps_engine = "etcd"
    repeatable = True
    marks_resources = True
    """New resources are annotated with meshlab's owner id, which later proves who created them."""
    systems = ("omni",)
    destroys = Destroys.INSTALL_DISK

    joined_by: dict[str, str]
    template: ClusterTemplate = setting(inline=True)
    cloud_addresses: list[str] = setting(key="cloud")
    unchecked: bool = False
    held: list[str] | None = None

    @classmethod
    def from_step(cls, step: Step) -> Any:
        """Plans store a cluster's deletion under this name too."""
        return DeleteOmniCluster.from_step(step) if step.intent == "remove" else super().from_step(step)

    def list_machines(self) -> tuple[str, ...]:
        return tuple(self.template.nodes)

    def name_resource(self) -> str:
        return CLUSTER_RESOURCE

    def declare(self) -> Declaration:
        nodes = tuple(self.template.nodes.values())
        install_disks = {node.hostname: node.install_disk or "the install disk" for node in nodes}
        erases = tuple(f"{disk} on {machine}" for machine, disk in install_disks.items())
        return replace(
            super().declare(),
            erases=erases,
            config=ConfigChange(nodes=nodes, install_disks=install_disks, is_unchecked=self.unchecked),
        )

    def render(self, topology: Topology) -> str:
        return preview_template(self.template, topology.versions.omni)

    def export(self, export: Export) -> None:
        add_template(export, self.template)

    def find_resources(self, context: OperationContext) -> list[LiveResource]:
        with connect_to_omni(context, self.step.title) as omni:
            return find_template_resources(context, omni, self.template)

    def affected_machines(self, context: OperationContext, machines: Mapping[str, Sequence[str]]) -> set[str]:
        with connect_to_omni(context, self.step.title) as omni:
            changes = self._compute_changes(context, omni)
            nodes = [omni.get(types.MACHINE_SET_NODE, uuid) for uuid in machines]
        return {node.id for node in nodes if any(affects(change, node) for change in changes)}

    def _get_uuids(self, context: OperationContext) -> dict[str, str]:
        return {name: get_machine_uuid(context, step) for name, step in self.joined_by.items()}

    def _compute_changes(self, context: OperationContext, omni: OmniClient) -> list[TemplateChange]:
        """Return the differences from the template that this step writes. It leaves some for later."""
        changes = self.diff_template(context, omni)
        if self.held:
            nodes = list_running_nodes(omni, context.cluster, self._get_uuids(context))
            changes = [change for change in changes if not is_only_for(self.held, change, nodes)]
        if not self.unchecked:
            return changes
        allowed = without_turns(changes, list_running_nodes(omni, context.cluster, self._get_uuids(context)))
        if len(allowed) < len(changes):
            context.report_progress(
                "config changes of running machines are left out: apply again after this run"
            )
        return allowed

    def diff_template(self, context: OperationContext, omni: OmniClient) -> list[TemplateChange]:
        """Return the differences from the template, as they will be once the shared patches are split."""
        machines = self._get_uuids(context)
        # The patches must have the layout of the configs that Omni generates, which an upgrade does not change.
        layout_version = read_layout_version(omni, context.cluster)
        cluster = replace(self.template.cluster, initial_talos_version=layout_version)
        template = with_volume_encryption(context, omni, replace(self.template, cluster=cluster), machines)
        split = shared_patches.read_split(context, omni)
        resources = [
            *shared_patches.without_shared_patches(
                read(render_template(template, machines)), machines.values()
            ),
            *build_extra_resources(template, machines),
            *build_machine_resources(context.cluster, template.extensions, machines),
            *user_patches.build_patches(context, template, machines, split.patches),
            *registries.build_patches(context, cluster.registry_logins, machines.values()),
        ]
        changes = clusters.diff_resources(omni, resources, split.patches)
        # A copy that does not exist yet has no proof of its ownership, so `preserve_unmanaged` would keep it.
        removals = [
            item for item in changes if item.desired is None and item.existing in split.missing_copies
        ]
        others = preserve_unmanaged(context, (item for item in changes if item not in removals))
        return user_patches.order_patch_writes([*others, *removals])

    def probe(self, context: OperationContext) -> Probe:
        context.require_present(*self.joined_by.values())
        with connect_to_omni(context, self.step.title) as omni:
            changes = self._compute_changes(context, omni)
            if any(change.kind.plural == "Clusters" and change.verb == "create" for change in changes):
                return Absent()
            split = shared_patches.read_split(context, omni)
            split_edits = list(split.describe()) if split.is_due(changes) else []
            if not changes:
                return Found(Result(details={"cluster": context.cluster}), tuple(split_edits))
            authors_by_resource = context.get_cached("Omni authors", lambda: read_authors(omni))
            nodes = list_running_nodes(omni, context.cluster, self._get_uuids(context))
            impossible = list(check_volume_changes(context, omni, split.patches, changes, nodes))
            impossible += [
                FieldDiff("cluster", description=problem, effect=SettingEffect.IMPOSSIBLE)
                for problem in self._list_unsafe_edits(context, omni)
            ]
        return Found(
            Result(details={"cluster": context.cluster}),
            (*_describe_changes(changes, authors_by_resource, nodes), *split_edits, *impossible),
        )

    def pending_edits(self, context: OperationContext) -> tuple[FieldDiff, ...]:
        probe = self.probe(context)
        return probe.differs if isinstance(probe, Found) else ()

    def perform(self, context: OperationContext) -> Result:
        with hide_secrets_in_failures(context.secret_store):
            return self._sync(context)

    def _sync(self, context: OperationContext) -> Result:
        context.require_present(*self.joined_by.values())
        with connect_to_omni(context, self.step.title, mutating=True) as omni:
            uuids = self._get_uuids(context)
            self._unlink_replaced_instances(context, omni, set(uuids.values()))
            changes = self._compute_changes(context, omni)
            nodes = list_running_nodes(omni, context.cluster, uuids)
            split = shared_patches.read_split(context, omni)
            edits = list(check_volume_changes(context, omni, split.patches, changes, nodes))
            if problems := list_impossible([*edits, *(split.describe() if split.is_due(changes) else ())]):
                raise StepFailed(f"{self.step.title} cannot start: {'; '.join(problems)}")
            guard_installation(context, omni, self.template, uuids, changes)
            wait_for_teardown = make_teardown_waiter(context, omni, self.step)
            if split.is_due(changes):
                shared_patches.split_patches(context, omni, split, wait_for_teardown)
                changes = self._compute_changes(context, omni)
            ownership = context.ownership
            existing = [
                change.existing for change in changes if change.existing and change.kind.name in OWNED_TYPES
            ]
            require_owned(classify(ownership, item) for item in existing)
            owner = ownership.owner_id()
            clusters.sync(
                omni, [add_owner_annotation(change, owner) for change in changes], wait_for_teardown
            )
            # `omnictl cluster template sync` drops annotations, so the ids are recorded too.
            ownership.record(
                resource.uid
                for resource in find_template_resources(context, omni, self.template)
                if resource.owned
            )
        return Result(details={"cluster": context.cluster})

    def _unlink_replaced_instances(
        self, context: OperationContext, omni: OmniClient, current_uuids: set[str]
    ) -> None:
        """Remove replaced instances from Omni, which would otherwise wait indefinitely to reset them.

        An address belongs to one instance at a time. If a current machine has it, this cluster's other instance
        with that address no longer exists. Other clusters of the account may use the same addresses.
        """
        machines = omni.machines()
        for address in self.cloud_addresses:
            at_address = [machine for machine in machines if has_address(machine, address)]
            if any(machine.id in current_uuids for machine in at_address):
                replaced_machines = (
                    machine
                    for machine in at_address
                    if machine.spec.cluster == context.cluster and machine.id not in current_uuids
                )
                for machine in find_offline_machines(context, replaced_machines):
                    omni.remove(types.LINK, machine.id)

    def find_unmet_preconditions(self, context: OperationContext) -> tuple[str, ...]:
        """Reject unsafe syncs. Planning has refused the same, but Omni may have changed since."""
        with connect_to_omni(context, self.step.title) as omni:
            nodes = omni.resources(types.MACHINE_SET_NODE, {types.LABEL_CLUSTER: context.cluster})
            machines = omni.machines() if nodes else []
            unsafe_edits = self._list_unsafe_edits(context, omni)
        if unsafe_edits:
            return unsafe_edits
        if dropped_machines := self._find_dropped_machines(context, nodes, machines):
            return (_MACHINE_DROPPED_MESSAGE.format(", ".join(dropped_machines)),)
        return ()

    def _list_unsafe_edits(self, context: OperationContext, omni: OmniClient) -> tuple[str, ...]:
        """Explain each edit for which Omni would wipe, reinstall or upgrade running machines unattended."""
        live_cluster = omni.find(types.CLUSTER, context.cluster)
        if live_cluster is None:
            return ()
        nodes = omni.resources(types.MACHINE_SET_NODE, {types.LABEL_CLUSTER: context.cluster})
        machines = omni.machines() if nodes else []
        if moved_machines := self._find_class_changes(context.cluster, nodes, machines):
            return (_CLASS_CHANGED_MESSAGE.format(", ".join(moved_machines)),)
        if unmanaged_sets := self._find_unmanaged_sets(context.cluster, nodes):
            return (_UNMANAGED_SETS_MESSAGE.format(", ".join(unmanaged_sets)),)
        hostnames = {machine.id: machine.spec.network.hostname for machine in machines}
        members = {hostnames.get(node.id) or node.id: node.id for node in nodes}
        if members and diff_extensions(omni, context.cluster, self.template.extensions, members):
            return (_EXTENSIONS_DIFFER_MESSAGE,)
        planned = self.template.cluster
        problems = []
        for name, version, desired in (
            ("Talos", live_cluster.spec.talos_version, planned.talos_version),
            ("Kubernetes", live_cluster.spec.kubernetes_version, planned.kubernetes_version),
        ):
            running = f"v{version}"
            if version and running != desired:
                advice = explain_unsupported_path(running, desired) or (
                    f"an unattended Omni upgrade could leave Vault sealed. Run `meshlab apply --upgrade {name.lower()}`"
                    f" first, or set {running} in the spec"
                )
                problems.append(f"the cluster runs {name} {running}, but the spec has {desired}; {advice}")
        return tuple(problems)

    def _find_dropped_machines(
        self, context: OperationContext, nodes: list[Resource], machines: list[Resource]
    ) -> list[str]:
        """Return the members that a sync would wipe without a drain or a quorum check, except replaced instances."""
        join_steps = self.joined_by.values()
        if not all(step in context.results for step in join_steps):
            # Nothing can be synced until every machine has joined.
            return []
        surplus = {node.id for node in nodes} - {get_machine_uuid(context, step) for step in join_steps}
        dropped_machines = [machine for machine in machines if machine.id in surplus]
        instances = [
            machine
            for machine in dropped_machines
            if any(has_address(machine, address) for address in self.cloud_addresses)
        ]
        replaced = {machine.id for machine in find_offline_machines(context, instances)}
        return [
            machine.spec.network.hostname or machine.id
            for machine in dropped_machines
            if machine.id not in replaced
        ]

    @staticmethod
    def _find_unmanaged_sets(cluster: str, nodes: list[Resource]) -> list[str]:
        """Return the machine sets that have machines and that no meshlab template defines."""
        machine_sets = {node.labels[types.LABEL_MACHINE_SET] for node in nodes}
        machine_sets -= {f"{cluster}-control-planes", f"{cluster}-workers"}
        class_set_prefix = f"{cluster}-{get_machine_set_name('')}"
        return sorted(name for name in machine_sets if not name.startswith(class_set_prefix))

    def _find_class_changes(self, cluster: str, nodes: list[Resource], machines: list[Resource]) -> list[str]:
        """Return the machines whose machine class differs between the spec and Omni."""
        names = {machine.id: machine.spec.network.hostname for machine in machines}
        classes = self.template.classes
        desired_sets = {name: f"{cluster}-{get_machine_set_name(group)}" for name, group in classes.items()}
        current_sets = {}
        for node in nodes:
            is_in_class = types.LABEL_BY_CLASS in node.labels
            current_sets[names.get(node.id)] = node.labels[types.LABEL_MACHINE_SET] if is_in_class else None
        return [
            name
            for name in self.template.nodes
            if name in current_sets and current_sets[name] != desired_sets.get(name)
        ]


def _describe_changes(
    changes: list[TemplateChange], authors: Mapping[tuple[str, str], Author], nodes: Mapping[str, Resource]
) -> Iterator[FieldDiff]:
    """Yield the differences from the template, with their author if Omni records one."""
    for change in changes:
        diffs = diff_by_machine(change, nodes)
        machines = tuple(name for name, diff in diffs.items() if diff)
        # A rollout compares machines by the paths of their settings, to test each setting with one reboot.
        if len(machines) == 1 and needs_turn(diffs[machines[0]]):
            (machine,) = machines
            edits = [replace(edit, description=f"{machine}: {edit}") for edit in diffs[machine]]
        else:
            edits = diff_resource(change)
        if author := authors.get((change.kind.name, change.id)):
            edits[-1] = replace(edits[-1], description=f"{edits[-1]} ({author})")
        interrupts = tuple(name for name, diff in diffs.items() if diff and not applies_in_place(diff))
        yield from (replace(edit, interrupts=interrupts, machines=machines) for edit in edits)


@dataclass(kw_only=True)
class OmniClusterReady(WaitOperation):
    """Wait until Omni reports that every machine is configured and that etcd and the Kubernetes API are healthy."""

    name = "omni.running"
    timeout_name = "machine_running"
    systems = ("omni",)

    joined_by: dict[str, str]
    """Each machine's join step, by name."""

    def list_machines(self) -> tuple[str, ...]:
        return self.step.affected_components

    def check(self, context: OperationContext) -> Probe:
        context.require_present("omni/cluster")
        names = {}
        for name, join_step in self.joined_by.items():
            # A machine that has not joined has no UUID. Its step's id stands in, and is never ready.
            uuid = get_machine_uuid(context, join_step) if join_step in context.results else join_step
            names[uuid] = name
        with connect_to_omni(context, self.step.title) as omni:
            status = omni.find(types.CLUSTER_STATUS, context.cluster)
            machines = omni.resources(types.CLUSTER_MACHINE_STATUS, {types.LABEL_CLUSTER: context.cluster})
        # The workers of an unfinished upgrade are outdated on purpose, and this run may repair what stopped it.
        locks = read_locks(context)
        current = {
            machine.id for machine in machines if machine.spec.config_up_to_date
        } | locks.awaiting_upgrade
        ready = {machine.id for machine in machines if machine.spec.ready} & current
        # Omni also reports a cluster as ready briefly before it has counted the machines.
        if status is not None and status.spec.ready and ready >= names.keys():
            notice = "; ".join(locks.machines[uuid] for uuid in sorted(locks.awaiting_upgrade))
            return Found.with_details(notice, machines=status.spec.machines.total)
        config_errors = [
            f"{names.get(machine.id, machine.id)}: "
            f"{hide_patch_secrets(machine.spec.last_config_error, context.secret_store)}"
            for machine in machines
            if machine.spec.last_config_error
        ]
        if config_errors:
            raise StepFailed(
                f"{self.step.title}: machine config rejected: {'; '.join(config_errors)}", "retry"
            )
        stages = [
            f"{names.get(machine.id, machine.id)} {_describe_stage(machine.spec)}"
            for machine in machines
            if not machine.spec.ready
        ]
        return Absent(f"not ready: {', '.join(stages)}" if stages else "the cluster is not ready in Omni yet")


def _describe_stage(spec: Any) -> str:
    if not spec.config_up_to_date:
        return "has not applied its machine config yet"
    stage_name = spec.DESCRIPTOR.fields_by_name["stage"].enum_type.values_by_number[spec.stage].name
    return str(stage_name).lower().replace("_", " ")
