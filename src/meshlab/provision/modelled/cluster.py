"""The state of a modelled cluster: what a spec's plan has created, and what later plans have changed."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Any, NamedTuple

from meshlab.model import Machine, Topology
from meshlab.model.spec.talos_options import TalosOptions, resolve_talos_options
from meshlab.provision.plan.builder import Mode
from meshlab.provision.plan.machine_settings import PlannedNode
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.chains.running import parse_chains
from meshlab.provision.systems.kubernetes.objects import find_manifest

Object = dict[str, Any]


class ObjectKey(NamedTuple):
    """What identifies a Kubernetes object. The namespace of a cluster-wide one is empty."""

    kind: str
    namespace: str
    name: str

    @classmethod
    def of(cls, item: Mapping[str, Any]) -> ObjectKey:
        return cls(item["kind"], item["metadata"].get("namespace", ""), item["metadata"]["name"])


@dataclass(frozen=True)
class RunningMachine:
    """A member of the cluster. Only an upgrade changes its versions and its image.

    Attributes
    ----------
    image
        The installer and the system extensions that it was installed with.
    node
        The settings from which its volumes were created; None if it has no volume of meshlab's.
    """

    machine: Machine
    talos_version: str
    kubernetes_version: str
    image: TalosOptions
    node: PlannedNode | None


def select_image_options(topology: Topology, machine: Machine) -> TalosOptions:
    """Return the options of a machine that only an upgrade applies."""
    return replace(resolve_talos_options(topology, machine), patches=())


@dataclass(frozen=True)
class ModelledCluster:
    """A healthy cluster: every machine is up, every pod is Ready, and every volume has its data.

    Attributes
    ----------
    topology, steps
        The spec that was applied last, and the steps of its first bring-up by id.
    has_only_workloads
        Whether another tool built the cluster, and meshlab deployed only its workloads.
    initial_talos_version
        The version that the cluster was created with. Omni keeps the config layout of that version.
    """

    topology: Topology
    mode: Mode
    has_only_workloads: bool
    initial_talos_version: str
    steps: Mapping[str, Step]
    machines: Mapping[str, RunningMachine]
    objects: Mapping[ObjectKey, Object]

    @classmethod
    def create_empty(cls, topology: Topology, mode: Mode, *, has_only_workloads: bool) -> ModelledCluster:
        """Return a cluster before its first plan."""
        version = topology.versions.talos
        return cls(topology, mode, has_only_workloads, version, steps={}, machines={}, objects={})

    def with_spec(self, topology: Topology, steps: Iterable[Step]) -> ModelledCluster:
        """Return the cluster with the machines and resources of a spec's bring-up. Other machines stay members."""
        steps_by_id = {step.id: step for step in steps}
        nodes = {
            node.hostname: node for step in steps_by_id.values() for node in step.declaration.config.nodes
        }
        versions = topology.versions
        machines = dict(self.machines)
        for machine in topology.machines:
            node = nodes.get(machine.name)
            if machine.name in machines:
                machines[machine.name] = replace(machines[machine.name], machine=machine, node=node)
            else:
                image = select_image_options(topology, machine)
                machines[machine.name] = RunningMachine(
                    machine, versions.talos, versions.kubernetes, image, node
                )
        return replace(self, topology=topology, steps=steps_by_id, machines=machines)

    def with_replicas(self, objects: Iterable[Object]) -> ModelledCluster:
        """Return the cluster with the chain replicas among these objects, in place of its own with their names."""
        parts = []
        for replica in parse_chains(objects).replicas:
            parts += [replica.stateful_set, replica.config_map]
            parts += [part for volume in replica.volumes for part in (volume.claim, volume.volume)]
        added = {ObjectKey.of(part): dict(part) for part in parts if part}
        return replace(self, objects={**self.objects, **added})

    def after(self, steps: Iterable[Step]) -> ModelledCluster:
        """Return the cluster once these steps have applied and deleted their objects, and retired their machines."""
        objects = dict(self.objects)
        machines = dict(self.machines)
        for step in steps:
            if step.declaration.disruption.node_action == "delete":
                del machines[step.declaration.machine]
            manifest = find_manifest(step)
            if manifest and step.intent == "remove":
                objects.pop(ObjectKey.of(manifest), None)
            elif manifest:
                objects[ObjectKey.of(manifest)] = manifest
        return replace(self, objects=objects, machines=machines)

    @cached_property
    def machines_by_address(self) -> dict[str, RunningMachine]:
        return {running.machine.address: running for running in self.machines.values()}

    @cached_property
    def completed_steps(self) -> dict[str, Step]:
        """The `steps` whose result exists. That of a machine's own step goes with its retirement."""
        return {
            step.id: step
            for step in self.steps.values()
            if not step.declaration.machine or step.declaration.machine in self.machines
        }
