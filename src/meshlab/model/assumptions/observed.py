"""Separate a Node's observed values from the spec's desired values. Analyses use both; plans use only the latter.

`Machine.observed` names the values that were read: ``labels.KEY``, ``taints.TAINT`` or one of `HARDWARE`.
"""

from collections.abc import Collection, Iterable
from dataclasses import replace
from typing import Any

from meshlab.model.components import Machine
from meshlab.model.constraints import Labels
from meshlab.model.topology import Topology

HARDWARE: dict[str, Any] = {"cores": 0, "memory": 0.0, "disks": (), "instance-type": ""}
"""The sizes that a Node can supply, each with the value that means unspecified."""


def build_observed_markers(labels: Labels, taints: Iterable[str]) -> tuple[str, ...]:
    """Return the entries of `Machine.observed` for these labels and taints."""
    return (*(f"labels.{key}" for key, _ in labels), *(f"taints.{taint}" for taint in taints))


def desired_labels(labels: Labels, observed: Collection[str]) -> Labels:
    """Return the labels that are not marked as observed."""
    return tuple((key, value) for key, value in labels if f"labels.{key}" not in observed)


def desired_taints(taints: Iterable[str], observed: Collection[str]) -> tuple[str, ...]:
    """Return the taints that are not marked as observed."""
    return tuple(taint for taint in taints if f"taints.{taint}" not in observed)


def without_observed_values(machine: Machine) -> Machine:
    """Return a machine without its observed values."""
    if not machine.observed:
        return machine
    return replace(
        _without_hardware(machine),
        labels=desired_labels(machine.labels, machine.observed),
        taints=desired_taints(machine.taints, machine.observed),
        observed=(),
    )


def _without_hardware(machine: Machine) -> Machine:
    unspecified = {key.replace("-", "_"): value for key, value in HARDWARE.items() if key in machine.observed}
    return replace(machine, **unspecified)


def without_observed_hardware(topology: Topology) -> Topology:
    """Return the topology that plans are made from. It keeps observed labels, which preflight checks read."""
    if not any(HARDWARE.keys() & machine.observed for machine in topology.machines):
        return topology
    components = tuple(
        _without_hardware(component) if isinstance(component, Machine) else component
        for component in topology
    )
    return replace(topology, components=components)
