"""The application data that a plan erases or removes from the cluster.

The user approves a plan by typing a phrase. For each loss that needs consent, the phrase must also contain
``wipe NAME``. Consent is needed in these cases:

- Too few healthy copies remain: none, or less than a quorum for data that needs one.
- The data is a volume of a blockchain ("chain") replica, even if other replicas remain.
- The data is a chain's last synced copy. This is a separate loss, named by `get_last_copy_name`.

`provision.guard.data` finds the losses from wiped machines, and exempts those that a destroy's own phrase covers.
This module only describes losses.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

_MAX_LISTED = 7
LAST_COPY = "last-copy"
CHAIN_DATA = "chain data"
"""The kind of a chain replica's volume. It needs consent even if other replicas remain."""
PARTIAL_CHAIN_DATA = "chain data that the client prunes or abandons"
"""The kind of such a volume if a restart with other settings costs only a part of its data."""


@dataclass(frozen=True)
class DataLoss:
    """One copy of some data that goes with a machine.

    Parameters
    ----------
    step
        The id of the step that erases the copy.
    name
        The word that identifies the data in an approval, such as ``shop/data-db-0``.
    kind
        What the copy is, such as ``Longhorn replica``.
    other_copies
        The nodes that have a healthy copy and that the plan does not erase. A chain's copy may have yet to sync.
    needs_consent
        Whether the approval must contain ``wipe NAME``.
    """

    step: str
    machine: str
    name: str
    kind: str
    other_copies: tuple[str, ...] = ()
    needs_consent: bool = True

    @property
    def is_chain_volume(self) -> bool:
        return self.kind in (CHAIN_DATA, PARTIAL_CHAIN_DATA)

    @property
    def label(self) -> str:
        """The data and its machine."""
        if self.name.startswith(f"{self.machine}:"):
            return self.name
        extent = "a part of " if self.kind == PARTIAL_CHAIN_DATA else ""
        return f"{extent}{self.name} on {self.machine}"

    def __str__(self) -> str:
        remaining = "no other healthy copy is known"
        if self.other_copies and self.is_chain_volume:
            remaining = f"erased only once a synced replica serves on {' or '.join(self.other_copies)}"
        elif self.other_copies:
            remaining = f"a healthy copy remains on {', '.join(self.other_copies)}"
            # Other than for a chain, data with a healthy copy needs consent only if it loses its quorum.
            remaining += ", but no quorum" if self.needs_consent else ""
        return f"{self.label} ({self.kind}): {remaining}"


def get_last_copy_name(workload: str) -> str:
    """Return the name with which an approval gives up the data of a chain that has no other synced replica."""
    return f"{workload}:{LAST_COPY}"


def list_last_copies(losses: Iterable[DataLoss]) -> tuple[str, ...]:
    """Return the names that need consent, each once. This includes chain volumes that have other copies."""
    return tuple(dict.fromkeys(loss.name for loss in losses if loss.needs_consent))


def format_consent(names: Iterable[str]) -> str:
    """Return the words that follow an approval phrase to give up this data."""
    return " ".join(f"wipe {name}" for name in names)


def format_data_losses(losses: Sequence[DataLoss]) -> list[str]:
    """List the data, and end with the consent that the approval needs. What needs consent is first, and never cut."""
    if not losses:
        return []
    ordered = sorted(losses, key=lambda loss: not loss.needs_consent)
    listed = max(_MAX_LISTED, sum(loss.needs_consent for loss in losses))
    lines = ["the cluster loses this data:", *(f"  {loss}" for loss in ordered[:listed])]
    if len(ordered) > listed:
        lines.append(f"  and {len(ordered) - listed} more; the preview of each step lists its data")
    if names := list_last_copies(losses):
        # There is nothing to move if all that needs consent is chain data with another replica.
        is_copied = all(loss.is_chain_volume and loss.other_copies for loss in losses if loss.needs_consent)
        advice = "to erase it, add" if is_copied else "move the data first, or add"
        lines.append(f"{advice} to the approval phrase: {format_consent(names)}")
    return lines
