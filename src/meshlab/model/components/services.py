"""The services that run the cluster: Omni, KMS, the image registry, the Raft groups and the Kubernetes API."""

from dataclasses import dataclass
from typing import ClassVar, Literal

from meshlab.model.components.base import Component

SNAPSHOT_FOLDER = "snapshots/"
"""Below a cluster's prefix in a bucket."""


@dataclass(frozen=True)
class Backups:
    """The S3 bucket to which the cluster uploads snapshots, every `every` seconds. Omni has its own for etcd."""

    url: str
    region: str
    endpoint: str = ""
    every: float = 3600.0

    def format_folder_url(self, cluster: str) -> str:
        """Return the HTTP URL below which a cluster's snapshots are. The bucket is in its path."""
        domain = "amazonaws.com.cn" if self.region.startswith("cn-") else "amazonaws.com"
        server = self.endpoint or f"https://s3.{self.region}.{domain}"
        return f"{server}/{self.url.removeprefix('s3://')}/{cluster}/{SNAPSHOT_FOLDER}"


@dataclass(frozen=True, kw_only=True)
class Orchestrator(Component):
    """Omni, which manages the machines and proxies kubectl and talosctl.

    `backup_every` is the etcd backup interval in seconds (0: none), `extensions` the Talos system extensions for all
    machines, and `workers_at_once` the number of workers updated in parallel.
    """

    kind: ClassVar[str] = "orchestrator"
    endpoint: str = ""
    hosted: Literal["saas", "self"] = "saas"
    disk_encryption: bool = False
    backup_every: float = 3600.0
    extensions: tuple[str, ...] = ()
    workers_at_once: int = 1
    monthly_cost: float = 0.0


@dataclass(frozen=True, kw_only=True)
class Kms(Component):
    """The key management service that unseals a Vault with ``seal: awskms``."""

    kind: ClassVar[str] = "kms"


@dataclass(frozen=True, kw_only=True)
class Registry(Component):
    """The source of all container images, including those of Talos."""

    kind: ClassVar[str] = "registry"


@dataclass(frozen=True, kw_only=True)
class RaftGroup(Component):
    """A Raft group: etcd (etcd-io/raft) or Vault (hashicorp/raft). Times are in seconds.

    `voters` are machine names. `election` is the base of the randomised timeout. For Vault, `heartbeat` and `election`
    include the performance multiplier, `lease` is the leader lease, and autopilot removes a voter that is unreachable
    for `dead_server_after` (0: never). `quota` is etcd's database limit in bytes (0: default), and
    `database_size` its measured size (0: unknown). `backup_every` is the interval of the user's own etcd backups.
    """

    kind: ClassVar[str] = "raft-group"
    engine: Literal["etcd", "hashicorp"]
    voters: tuple[str, ...]
    heartbeat: float = 0.1
    election: float = 1.0
    lease: float = 0.0
    prevote: bool = True
    check_quorum: bool = True
    quota: float = 0.0
    dead_server_after: float = 0.0
    database_size: float = 0.0
    backup_every: float = 0.0

    @property
    def quorum(self) -> int:
        """The number of voters that form a majority."""
        return len(self.voters) // 2 + 1

    @property
    def tolerance(self) -> int:
        """How many voters may be lost without losing the quorum."""
        return len(self.voters) - self.quorum


@dataclass(frozen=True, kw_only=True)
class Service(Component):
    """A service that any one of its `members` can provide. `needs` lists its dependencies."""

    kind: ClassVar[str] = "service"
    role: Literal["api", "controller", "mesh", "management"] = "api"
    members: tuple[str, ...] = ()
    needs: tuple[str, ...] = ()
