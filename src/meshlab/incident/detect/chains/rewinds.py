"""Detect blockchain nodes that rewound to an earlier block, usually after an unclean shutdown."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise

from meshlab.base.units import humanize_duration
from meshlab.incident.detect.chains.nodes import ChainNodeKey, describe_node, get_workload_name, group_by_node
from meshlab.incident.detect.formatting import format_time_suffix
from meshlab.incident.detect.interface import (
    Evidence,
    IncidentFinding,
    cite_rows,
    get_float,
    get_int,
    get_time_bounds,
    sort_in_log_order,
)
from meshlab.incident.store.rows import EvidenceRow
from meshlab.model.states import State

MAX_REORG_BLOCKS = 64
"""The deepest normal reorg: two Ethereum epochs. A deeper rewind means that the node lost blocks."""
MAX_SYNCED_LAG_S = 600.0
"""A node with less lag has caught up. Clients import in batches and omit the age of recent blocks."""
SAME_EXIT_WINDOW_S = 60.0
"""All reports of one process exit fall within this time."""
MAX_START_AFTER_BOOT_S = 3600.0
"""An earlier boot is unrelated to a rewind, because a node starts soon after its machine (an estimate)."""
_EXIT_KINDS = ("oom-kill", "killed", "crash", "booted", "stopped")
"""Row kinds that end a process, most informative first."""


@dataclass(frozen=True)
class _Rewind:
    """The rows that a node logged before, during and after one rewind."""

    rows_before: Sequence[EvidenceRow]
    rows_during: Sequence[EvidenceRow]
    rows_after: Sequence[EvidenceRow]

    @property
    def from_block(self) -> int:
        """The height before the rewind, or 0 if unknown."""
        reported_heights = [get_int(row, "from_block") for row in self.rows_during]
        earlier_heights = [get_int(row, "block") for row in reversed(self.rows_before) if row.kind == "state"]
        return next((block for block in (*reported_heights, *earlier_heights) if block), 0)

    @property
    def to_block(self) -> int:
        """The height after the rewind, or 0 if unknown."""
        reported_heights = [get_int(row, "to_block") for row in self.rows_during]
        loaded_height = next((block for row in self.rows_after if (block := get_int(row, "block"))), 0)
        return min((block for block in (*reported_heights, loaded_height) if block), default=0)

    @property
    def lost_state(self) -> bool:
        """Whether go-ethereum reported its head state as missing."""
        return any(get_int(row, "from_block") and not get_int(row, "to_block") for row in self.rows_during)


def detect_rewinds(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect nodes that lost their in-memory state and replay the chain from the last state on disk.

    go-ethereum flushes its state only periodically (core/blockchain.go: ``Head state missing, repairing``). Its
    ``Unclean shutdown detected`` message also lists old shutdowns with their old timestamps
    (internal/shutdowncheck), so that message alone is not evidence.
    """
    kinds = ("unclean-stop", "rewind", "chain-behind", "state", *_EXIT_KINDS)
    for node, rows in group_by_node(evidence, evidence.select(*kinds)).items():
        for rewind in _find_rewinds(rows):
            blocks = rewind.from_block - rewind.to_block
            if not rewind.from_block or (rewind.to_block and blocks < MAX_REORG_BLOCKS):
                continue
            exit_row = _find_preceding_exit(evidence, node, rewind)
            text = f"{describe_node(rewind.rows_during[0], node)} "
            if exit_row:
                text += f"{_describe_exit(exit_row)}{_describe_stop_timeout(rows, exit_row)} and "
            if rewind.lost_state:
                text += f"lost its in-memory state: head state missing at block {rewind.from_block:,}"
                text += f"; it rewound {blocks:,} blocks, to {rewind.to_block:,}" if rewind.to_block else ""
            else:
                text += f"rewound {blocks:,} blocks, from {rewind.from_block:,} to {rewind.to_block:,}"
            replay_s = next((age for row in rewind.rows_after if (age := get_float(row, "behind_s"))), 0.0)
            text += f", and replays {format_long_duration(replay_s)} of the chain" if replay_s else ""
            caught_up = _find_caught_up_row(rewind.rows_after)
            text += f"; it had caught up{format_time_suffix(caught_up, 'by')}" if caught_up else ""
            unclean_rows = [row for row in rewind.rows_before if row.kind == "unclean-stop"]
            is_unclean = exit_row.kind != "stopped" if exit_row else bool(unclean_rows)
            kind = "unclean-shutdown" if is_unclean else "rewind"
            start = get_time_bounds(exit_row if exit_row and exit_row.dated else rewind.rows_during[0])
            end = get_time_bounds(caught_up) if caught_up else None
            during, after = rewind.rows_during, rewind.rows_after
            proof = cite_rows([exit_row, during[0], *after[:1], *during, *unclean_rows])
            component = get_workload_name(evidence, node)
            yield IncidentFinding(kind, component, text, start, end, state=State.SYNCING, proof=proof)


def _find_rewinds(rows: Sequence[EvidenceRow]) -> Iterator[_Rewind]:
    """Yield each rewind. Consecutive rewind rows of one program belong to the same rewind."""
    log_rows = sort_in_log_order(rows)
    starts: list[int] = []
    last_kind: dict[str, str] = {}
    for index, row in enumerate(log_rows):
        if row.kind == "rewind" and last_kind.get(row.actor) != "rewind":
            starts.append(index)
        last_kind[row.actor] = row.kind
    for start, end in pairwise([*starts, len(log_rows)]):
        rows_during = [row for row in log_rows[start:end] if row.kind == "rewind"]
        rows_after = [row for row in log_rows[start:end] if row.kind == "chain-behind"]
        yield _Rewind(log_rows[:start], rows_during, rows_after)


def _find_preceding_exit(evidence: Evidence, node: ChainNodeKey, rewind: _Rewind) -> EvidenceRow | None:
    """Return the most informative report of the last exit before a rewind, such as the kill rather than the stop."""
    rewind_row = rewind.rows_during[0]
    boots = [
        row
        for row in evidence.select_component(node.machine, "booted")
        if row.t_lo < rewind_row.t_hi and rewind_row.t_lo - row.t_hi < MAX_START_AFTER_BOOT_S
    ]
    exits = [row for row in sort_in_log_order([*rewind.rows_before, *boots]) if row.kind in _EXIT_KINDS]
    latest_exits = [
        row for row in exits if not (row.dated and exits[-1].dated) or _is_same_exit(row, exits[-1])
    ]
    return min(
        latest_exits, key=lambda row: (_EXIT_KINDS.index(row.kind), "signal" not in row.keys), default=None
    )


def _is_same_exit(row: EvidenceRow, other: EvidenceRow) -> bool:
    return abs(row.time - other.time) <= SAME_EXIT_WINDOW_S


def _describe_exit(row: EvidenceRow) -> str:
    """Describe how a process exited. Docker and Kubernetes report a signal as exit code 128 + signal."""
    signal = get_int(row, "signal") or max(get_int(row, "code") - 128, 0)
    time_suffix = format_time_suffix(row)
    return {
        "killed": f"was killed{f' with signal {signal}' if signal else ''}{time_suffix}",
        "oom-kill": f"was killed by the kernel{time_suffix}, out of memory,",
        "crash": f"crashed{time_suffix}",
        "booted": f"was interrupted when its machine rebooted{time_suffix},",
    }.get(row.kind, f"stopped{time_suffix}")


def _describe_stop_timeout(rows: Sequence[EvidenceRow], exit_row: EvidenceRow) -> str:
    """Return a clause if the process was killed when its grace period expired.

    This is the usual cause, and a longer grace period fixes it.
    """
    timeouts = [row for row in rows if "phase" in row.keys and _is_same_exit(row, exit_row)]
    return " after its grace period expired" if timeouts and exit_row.kind == "killed" else ""


def _find_caught_up_row(rows_after: Sequence[EvidenceRow]) -> EvidenceRow | None:
    last = next((row for row in reversed(rows_after) if get_float(row, "behind_s")), None)
    return last if last and get_float(last, "behind_s") <= MAX_SYNCED_LAG_S else None


def format_long_duration(seconds: float) -> str:
    """Format a duration in its two largest units.

    Examples
    --------
    >>> [format_long_duration(seconds) for seconds in (362_460, 86_400, 7_500, 50)]
    ['4 days 4 h', '1 day', '2 h 5 min', '50 s']
    """
    days = int(seconds // 86_400)
    hours = int(seconds // 3_600 % 24)
    minutes = int(seconds // 60 % 60)
    if days:
        whole_days = "1 day" if days == 1 else f"{days} days"
        return f"{whole_days} {hours} h" if hours else whole_days
    if hours:
        return f"{hours} h" + (f" {minutes} min" if minutes else "")
    return humanize_duration(seconds)
