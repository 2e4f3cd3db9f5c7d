"""The object that `Cluster.machine` returns when the cluster is bound to live systems. It can read its own status."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import fields
from functools import partial
from typing import Any

from meshlab.api.live.assessment import TIMEOUT_S, Assessment
from meshlab.api.live.readings import NOT_BUILT, collect_machine_readings
from meshlab.api.live.status import Status
from meshlab.api.live.unbuilt import mark_unbuilt
from meshlab.api.result import as_warnings
from meshlab.importers.snapshot import Snapshot
from meshlab.model import Machine, Topology

_ROW_NAMES = {"aws": "ec2", "kubernetes": "node"}


class BoundMachine(Machine):
    """A `Machine` with a `status` method, equal to the plain one. Copies and pickles are plain machines."""

    _topology: Topology
    _read: Callable[..., Snapshot]

    def __new__(cls, **values: Any) -> Any:
        """Make `dataclasses.replace` return a plain machine."""
        return Machine(**values)

    @classmethod
    def from_topology(cls, topology: Topology, name: str, read: Callable[..., Snapshot]) -> BoundMachine:
        """Return a machine of a topology. `read` is the binding's `snapshot` method."""
        machine = object.__new__(cls)
        vars(machine).update(
            _get_field_values(Topology.machine(topology, name)), _topology=topology, _read=read
        )
        return machine

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Machine) and _get_field_values(self) == _get_field_values(other)

    __hash__ = Machine.__hash__

    def __reduce__(self) -> tuple[Any, ...]:
        return partial(Machine, **_get_field_values(self)), ()

    def status(self, *, timeout: float = TIMEOUT_S) -> Status:
        """Read the machine's EC2 state, Talos stage, Node condition, Omni connection and Raft memberships.

        Parameters
        ----------
        timeout : float
            Seconds to wait for all systems together.

        Returns
        -------
        Status
            The rows ``ec2``, ``talos``, ``node`` and ``omni`` where they apply, and one for each Raft group that the
            machine votes in. A system that cannot be read is ``unknown``.
        """
        snapshot = self._read(self._topology, timeout=timeout, kinds=("Node", "Pod"))
        assessment = Assessment(self._topology, snapshot)
        rows = {
            _ROW_NAMES.get(system, system): reading
            for system, reading in collect_machine_readings(assessment.inventory, self).items()
        }
        for name, group in assessment.groups.items():
            if (member := group.members.get(self.name)) is not None:
                rows[name] = member._replace(detail="leader") if group.leader == self.name else member
        state = mark_unbuilt(assessment, None)[self.name].state
        if state == NOT_BUILT:
            rows = {name: row._replace(state=state) if row.failed else row for name, row in rows.items()}
        return Status(f"{self.name}: {state}", rows, as_warnings(assessment.notes))


def _get_field_values(machine: Machine) -> dict[str, Any]:
    return {field.name: getattr(machine, field.name) for field in fields(Machine)}
