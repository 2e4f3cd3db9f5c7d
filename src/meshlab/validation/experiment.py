"""Define a validation experiment, which injects the same fault into real processes and into the simulator.

The system under test is etcd, Vault, the Kubernetes API (``api``) or a pair of WireGuard peers (``mesh``). A
"closed-loop" client sends its next request only after the previous one has finished.
"""

from dataclasses import asdict, dataclass
from typing import Any

from meshlab.base.errors import MeshlabError

ETCD_FAULTS = ("kill", "kill-follower", "pause", "partition", "partition-one-way", "disk-stall")
VAULT_FAULTS = ("kill", "kill-before-promotion", "full-restart", "seal-after-restart")
MESH_FAULTS = ("partition", "partition-one-way", "restart")
API_FAULTS = ("kill", "kill-machine")
KNOWN_FAULTS = {"etcd": ETCD_FAULTS, "vault": VAULT_FAULTS, "mesh": MESH_FAULTS, "api": API_FAULTS}
MEASURES = ("leadership", "outage", "commit", "traffic")
SERVERS = ("kube-apiserver", "stand-in")
KNOWN_MEASURES = {"vault": ("leadership",), "mesh": ("traffic",), "api": ("outage",)}


class CannotValidate(MeshlabError):
    """The requested experiment is invalid or cannot run on this host."""


@dataclass(frozen=True)
class Experiment:
    """One comparison of a real system with the simulator. Times are in seconds.

    Parameters
    ----------
    members
        The number of Raft voters.
    link_delay, jitter
        The one-way delay between members, and its maximum deviation (uniformly distributed).
    heartbeat, election
        The Raft timers. etcd defaults to 0.1 and 1.0.
    fault
        The fault to inject into the leader, a follower (``kill-follower``) or a pair of mesh peers.
    measure
        ``leadership``: poll for the leader, without client load.
        ``outage``: run a closed-loop writer per surviving member, or a reader and a writer per surviving API server.
        ``commit``: measure the put latency of ``clients`` closed-loop writers, without a fault.
        ``traffic``: send packets between two mesh peers.
    repeats
        The number of real faults, of puts for ``commit``, or of peer pairs for the mesh.
    poll
        The interval between leader polls, which limits the resolution. For the mesh, the interval between packets.
    client_timeout
        How long a client waits for a response before it retries.
    cut
        The duration of a mesh partition or peer restart; 0 for other systems.
    server
        ``kube-apiserver`` or ``stand-in`` (the emulator) for the API; ``vault`` to use HashiCorp Vault instead of
        OpenBao; otherwise empty.
    """

    system: str = "etcd"
    members: int = 3
    link_delay: float = 0.0
    jitter: float = 0.0
    heartbeat: float = 0.1
    election: float = 1.0
    fault: str = "kill"
    measure: str = "leadership"
    repeats: int = 20
    seed: int = 1
    clients: int = 1
    poll: float = 0.01
    client_timeout: float = 1.0
    cut: float = 0.0
    server: str = ""

    def __post_init__(self) -> None:
        problems = list(self._find_problems())
        if problems:
            raise CannotValidate("; ".join(problems))

    def _find_problems(self) -> list[str]:
        problems = []
        if self.members < 1 or self.members > 9:
            problems.append(f"--members {self.members}: must be 1 to 9")
        elif self.members < 3 and self.measure not in ("commit", "traffic"):
            problems.append(
                f"--members {self.members}: a group of {self.members} does not survive the loss of its leader, "
                "so there is no failover to measure; use 3 or 5"
            )
        if self.link_delay < 0 or self.jitter < 0:
            problems.append("--link-delay and --jitter must not be negative")
        if self.jitter > self.link_delay:
            problems.append(
                f"--jitter {self.jitter:g} s is more than --link-delay {self.link_delay:g} s: a message cannot "
                "arrive before it was sent"
            )
        if self.system not in KNOWN_FAULTS:
            return [f"{self.system}: choose one of {', '.join(KNOWN_FAULTS)}"]
        if not 0 < self.heartbeat < self.election and self.system != "vault":
            problems.append("--heartbeat must be above 0 and below --election")
        elif self.system in ("etcd", "api") and self.election < 5 * self.heartbeat:
            problems.append(
                f"--election {self.election:g} s is less than 5 heartbeats of {self.heartbeat:g} s, the minimum that "
                "etcd accepts"
            )
        supported_faults = KNOWN_FAULTS[self.system]
        if self.fault not in supported_faults:
            problems.append(
                f"--fault {self.fault}: for {self.system} choose one of {', '.join(supported_faults)}"
            )
        # etcd supports every measure except "traffic".
        measures = KNOWN_MEASURES.get(self.system, MEASURES[:3])
        if self.measure not in measures:
            problems.append(
                f"--measure {self.measure}: for {self.system} choose one of {', '.join(measures)}"
            )
        if self.system == "vault":
            problems += self._find_vault_problems()
        if self.system == "mesh" and not 1.0 <= self.cut <= 3600.0:
            problems.append(f"--cut {self.cut:g} s: must be 1 s to 1 h")
        if self.system != "mesh" and self.cut:
            problems.append("--cut (fault duration) applies only to mesh validation")
        if self.system == "api":
            problems += self._find_api_problems()
        elif self.system == "vault" and self.server not in ("", "vault"):
            problems.append(f"--server {self.server}: use vault for HashiCorp Vault, or omit for OpenBao")
        elif self.server and self.system != "vault":
            problems.append("--server applies only to api and vault validation")
        if self.repeats < 1:
            problems.append(f"--repeats {self.repeats}: must be at least 1")
        if self.clients < 1:
            problems.append(f"--clients {self.clients}: must be at least 1")
        if self.poll <= 0 or self.client_timeout <= 0:
            problems.append("--poll and --client-timeout must be above 0")
        return problems

    def _find_api_problems(self) -> list[str]:
        problems = []
        if self.server not in SERVERS:
            problems.append(f"--server {self.server or '(none)'}: choose one of {', '.join(SERVERS)}")
        if self.link_delay:
            problems.append("--link-delay is not supported for api validation; omit it")
        return problems

    def _find_vault_problems(self) -> list[str]:
        problems = []
        if self.link_delay:
            problems.append("--link-delay is not supported for vault validation; omit it")
        if (
            self.heartbeat != self.election
            or self.heartbeat != round(self.heartbeat)
            or not 1 <= self.heartbeat <= 10
        ):
            problems.append(
                "for vault, --heartbeat and --election must be the same whole number of seconds from 1 to 10 (both "
                "are performance_multiplier times 1 s)"
            )
        return problems

    @property
    def needs_relays(self) -> bool:
        """Whether traffic between members must pass through the local proxies that add delay or block a link."""
        return self.link_delay > 0 or self.fault.startswith("partition")

    @property
    def slug(self) -> str:
        """The file name stem for this experiment's result."""
        parts = [self.system, f"{self.members}"]
        if self.system == "mesh":
            parts = [self.system, self.fault, f"{self.cut:g}s"]
        elif self.measure == "commit":
            parts += ["commit", f"{self.clients}"]
        else:
            parts += [self.fault, self.measure]
        if self.system in ("etcd", "api"):
            parts.append(f"{self.heartbeat * 1000:g}-{self.election * 1000:g}")
        parts.append(f"delay{self.link_delay * 1000:g}")
        if self.measure == "outage" and self.client_timeout != 1.0:
            parts.append(f"timeout{self.client_timeout:g}")
        if self.server:
            parts.append(self.server)
        if self.jitter:
            parts.append(f"jitter{self.jitter * 1000:g}")
        if self.seed != 1:
            parts.append(f"seed{self.seed}")
        return "-".join(parts)

    def as_json(self) -> dict[str, Any]:
        """Return the fields, omitting ``cut`` and ``server`` if they are unset."""
        return {name: value for name, value in asdict(self).items() if name not in ("cut", "server") or value}
