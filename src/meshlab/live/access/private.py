"""Direct access to cluster addresses, over a VPN, peering or local network."""

from meshlab.live.target import ReachRule, Target


class PrivateAccess:
    """Reaches machines at their own addresses."""

    def __init__(self, rule: ReachRule, target: Target, cluster: str) -> None:
        self._target = target

    def address(self, machine: str) -> str:
        return self._target.dial(machine)

    def close(self) -> None:
        pass
