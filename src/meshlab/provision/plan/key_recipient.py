"""A machine on premises that a plan may send the cluster's keys to."""

from dataclasses import dataclass


@dataclass(frozen=True)
class KeyRecipient:
    """An unconfigured machine, as its approval names it.

    `identity` is the fingerprint of its certificate, or its UUID in Omni mode. It is empty if it did not answer.
    """

    machine: str
    address: str
    identity: str

    def describe(self, mode: str) -> str:
        """Return its line of the approval."""
        if not self.identity:
            return f"{self.machine} at {self.address}: no answer, so it needs another approval once it has booted"
        return (
            f"{self.machine} at {self.address}: {'UUID' if mode == 'omni' else 'fingerprint'} {self.identity}"
        )
