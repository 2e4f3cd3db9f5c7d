"""What Vault's pods keep beside raft's data, each on a volume of its own: the audit log, and snapshots."""

from __future__ import annotations

from dataclasses import dataclass

from meshlab.model import Workload
from meshlab.model.spec import data_file

AUDIT_FILE = "audit/audit.log"
"""From the server's working directory. OpenBao refuses to lead where it is another than the last leader's (2.7.2)."""
SCRIPT = "keeper.sh"
_MIB = 2**20


@dataclass(frozen=True)
class Keeper:
    """The sizes of the two volumes in MiB, 0 for none, and the seconds between two snapshots."""

    audit: int = 0
    snapshots: int = 0
    every_s: int = 0

    @classmethod
    def of(cls, workload: Workload) -> Keeper:
        """Gives what a workload asks for."""
        audit, snapshots = (
            -int(-size // _MIB) for size in (workload.audit_storage, workload.snapshot_storage)
        )
        return cls(audit, snapshots, round(workload.snapshot_every))

    @property
    def volumes(self) -> dict[str, int]:
        """The size of each volume that there is, by its name."""
        return {name: size for name, size in (("audit", self.audit), ("snapshots", self.snapshots)) if size}

    @property
    def files(self) -> dict[str, str]:
        """What lies beside the server's configuration."""
        return {SCRIPT: data_file("vault-keeper.sh").read_text()} if self.volumes else {}

    def beside(self, server: list[str]) -> list[str]:
        """Gives the container's command. The server stays process 1: a container of its own could not signal it."""
        if not self.volumes:
            return server
        script = (
            f"sh config/{SCRIPT} {server[0]} 1 {self.audit * 1024} {self.snapshots * 1024} {self.every_s}"
        )
        return ["sh", "-c", f"{script} & exec {' '.join(server)}"]
