"""What drains and rolling operations did in one replicate (random run). Times are in seconds."""

import math
from collections.abc import Iterable
from dataclasses import dataclass, fields
from typing import Literal, Self

from meshlab.model.timeline import Timeline

NodeOutcome = Literal["done", "forced", "timed-out", "cancelled", "unfinished", "not-started"]
"""How the maintenance of a node ended.

- ``done``: the node was drained and, in a rolling operation, rebooted and uncordoned.
- ``forced``: the drain timed out, and the node was rebooted regardless.
- ``timed-out``: the drain timed out, and the operation stopped. The node stays cordoned.
- ``cancelled``: the node was uncordoned before its drain had ended.
- ``unfinished``, ``not-started``: the node was still in progress at the horizon, or had not been reached.
"""
BlockReason = Literal[
    "budget", "pod-terminating", "node-not-ready", "api-unavailable", "registry-unavailable"
]


@dataclass
class NodeMaintenance:
    """One node's part in an operation. `operation` is the fault kind. A time is infinite if it was not reached."""

    operation: str
    machine: str
    outcome: NodeOutcome = "not-started"
    started_at: float = math.inf
    cordoned_at: float = math.inf
    drained_at: float = math.inf
    """When the drain ended, successfully or not."""
    rebooted_at: float = math.inf
    ended_at: float = math.inf


@dataclass
class Block:
    """A period in which an operation could not go on. `end` is infinite if it was still waiting at the horizon.

    `workload` and `budget` are empty where they do not apply.
    """

    machine: str
    reason: BlockReason
    workload: str
    budget: str
    detail: str
    start: float
    end: float = math.inf
    is_cleared: bool = False
    """Whether the blocker went away, as opposed to the drain giving up."""


@dataclass(frozen=True)
class MaintenanceTimeline(Timeline):
    """The timeline of a scenario with maintenance. Every replicate has the same `nodes`, in the same order."""

    nodes: tuple[NodeMaintenance, ...] = ()
    blocks: tuple[Block, ...] = ()

    @classmethod
    def extend(cls, timeline: Timeline, nodes: Iterable[NodeMaintenance], blocks: Iterable[Block]) -> Self:
        """Return a timeline with the records of its maintenance."""
        values = {field.name: getattr(timeline, field.name) for field in fields(Timeline)}
        return cls(**values, nodes=tuple(nodes), blocks=tuple(blocks))
