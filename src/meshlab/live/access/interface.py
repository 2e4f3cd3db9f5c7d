"""What a way to the machines offers: for each cluster address, the one to connect to from here."""

from __future__ import annotations

from typing import Protocol

from meshlab.live.target import ReachRule, Target


class Way(Protocol):
    """One way to the machines of a network. Ports stay as they are, and certificates are checked as ever."""

    def __init__(self, rule: ReachRule, target: Target, cluster: str) -> None: ...

    def address(self, machine: str) -> str:
        """Gives the address to connect to for a machine's cluster address.

        Raises
        ------
        NoWay
            A jump host does not let us in, say.
        """

    def close(self) -> None:
        """Ends what it opened."""
