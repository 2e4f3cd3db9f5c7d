"""The audit log and snapshot volumes of Vault pods, and the background script that maintains them."""

from dataclasses import dataclass

from meshlab.model import Workload
from meshlab.model.data_files import find_pod_program

AUDIT_FILE = "audit/audit.log"
"""Relative to the working directory. OpenBao 2.7.2 refuses to lead if its path differs from the last leader's."""
SCRIPT = "keeper.sh"
_MIB = 2**20


@dataclass(frozen=True)
class VaultMaintenance:
    """The sizes of the audit and snapshot volumes in MiB (0 for no volume), and the snapshot interval."""

    audit_mib: int = 0
    snapshots_mib: int = 0
    snapshot_interval_s: int = 0

    @classmethod
    def from_workload(cls, workload: Workload) -> VaultMaintenance:
        """Read a workload's settings, rounding sizes up."""
        audit, snapshots = (
            -int(-size // _MIB) for size in (workload.audit_storage, workload.snapshot_storage)
        )
        return cls(audit, snapshots, round(workload.snapshot_every))

    @property
    def volumes(self) -> dict[str, int]:
        """The size in MiB of each enabled volume, by name."""
        return {
            name: size
            for name, size in (("audit", self.audit_mib), ("snapshots", self.snapshots_mib))
            if size
        }

    @property
    def files(self) -> dict[str, str]:
        """The extra files for the server's ConfigMap."""
        return (
            {SCRIPT: find_pod_program("vault-keeper.sh").read_text(encoding="utf-8")} if self.volumes else {}
        )

    def wrap_command(self, server: list[str]) -> list[str]:
        """Return a command that runs the script in the background and the server as PID 1.

        A sidecar container could not send signals to the server.
        """
        if not self.volumes:
            return server
        # Arguments: the server's program and PID, the two volume sizes in KiB, and the snapshot interval.
        script = (
            f"sh config/{SCRIPT} {server[0]} 1 {self.audit_mib * 1024}"
            f" {self.snapshots_mib * 1024} {self.snapshot_interval_s}"
        )
        return ["sh", "-c", f"{script} & exec {' '.join(server)}"]
