"""The protocol that access methods implement."""

from typing import Protocol

from meshlab.live.target import ReachRule, Target


class AccessMethod(Protocol):
    """Maps cluster addresses to reachable addresses. Ports and certificate verification are unaffected."""

    def __init__(self, rule: ReachRule, target: Target, cluster: str) -> None: ...

    def address(self, machine: str) -> str:
        """Return the address to dial for a machine's cluster address.

        Raises
        ------
        NoRouteError
            The path is unusable, for example because a jump host rejects the login.
        """

    def close(self) -> None:
        """Close any tunnels or connections."""
