"""Talos nodes with their disks, and the hypervisors and groups that they belong to."""

from dataclasses import dataclass
from typing import ClassVar, Literal

from meshlab.base.distribution import Distribution
from meshlab.model.components.base import Component
from meshlab.model.constraints import Labels

Medium = Literal["nvme", "ssd", "hdd", "gp2", "gp3", "io1", "io2", "st1", "sc1", "standard", "unknown"]


@dataclass(frozen=True, kw_only=True)
class Host(Component):
    """A hypervisor, whose machines fail with it. `memory` is in bytes and `monthly_cost` in USD."""

    kind: ClassVar[str] = "host"
    cores: int = 0
    memory: float = 0.0
    monthly_cost: float | None = None


@dataclass(frozen=True)
class Disk:
    """A disk. `size` and `endurance` are in bytes, `fsync` in seconds.

    `iops` and `throughput` (bytes per second) are the provisioned values; 0 means the medium's default.
    """

    name: str
    size: float
    medium: Medium = "nvme"
    system: bool = False
    endurance: float = 0.0
    iops: int = 0
    throughput: float = 0.0
    fsync: Distribution = Distribution.lognormal(0.0007, 0.33)


@dataclass(frozen=True, kw_only=True)
class Machine(Component):
    """A Talos node. `memory` is in bytes and `boot` in seconds; `zone` is empty if the site has no zones.

    `address` is the private IP address. `nat` means that other sites cannot reach its WireGuard port. `sysctls` are
    `key=value` kernel parameters. With `elastic_ip`, an EC2 public address survives a stop or replacement.

    A size of 0 is unknown. Allocatable CPU and memory are the size minus `reserved_cores` and `reserved_memory` (None:
    the Talos defaults); `ephemeral_storage` and `extended_resources` are allocatable amounts. `monthly_cost` is in USD.
    `offer` names the offer that a rented server is ordered as. A server that is bought has a `purchase_cost` in USD,
    which is paid once; its `monthly_cost` is then what it costs to run.

    `not_ready` means that the node was NotReady when it was read. `observed` names the values that were read from the
    Node, which plans do not apply; see `meshlab.model.assumptions.observed`.

    For `patches`, `installer_image` and `extensions`, see `meshlab.model.spec.talos_options`.
    """

    kind: ClassVar[str] = "machine"
    role: Literal["control-plane", "worker"]
    site: str
    zone: str = ""
    address: str = ""
    other_addresses: tuple[str, ...] = ()
    nat: bool = False
    public_address: bool = False
    elastic_ip: bool = False
    detailed_monitoring: bool = False
    instance_type: str = ""
    cores: int = 0
    memory: float = 0.0
    network_rate: float = 0.0  # Bits per second
    disks: tuple[Disk, ...] = ()
    sysctls: tuple[str, ...] = ()
    boot: Distribution = Distribution.lognormal(90.0, 0.35)
    host: str = ""
    labels: Labels = ()
    taints: tuple[str, ...] = ()
    unschedulable: bool = False
    reserved_cores: float | None = None
    reserved_memory: float | None = None
    ephemeral_storage: float = 0.0
    extended_resources: tuple[tuple[str, float], ...] = ()
    max_pods: int = 110
    monthly_cost: float | None = None
    spot: bool = False
    not_ready: bool = False
    observed: tuple[str, ...] = ()
    patches: tuple[str, ...] = ()
    installer_image: str = ""
    extensions: tuple[str, ...] = ()
    offer: str = ""
    purchase_cost: float | None = None

    @property
    def place(self) -> str:
        """The machine's zone, or its site if it has no zone."""
        return self.zone or self.site

    @property
    def fsync(self) -> Distribution:
        """The fsync duration of the system disk, in seconds."""
        system_disks = [disk for disk in self.disks if disk.system] or list(self.disks)
        return system_disks[0].fsync if system_disks else Distribution.lognormal(0.0007, 0.33)


@dataclass(frozen=True, kw_only=True)
class MachineGroup(Component):
    """A named set of machines: an Auto Scaling group, pool, switch or machine class.

    With `provision`, a bring-up puts each member of an Auto Scaling group into a suspended group of its own.
    """

    kind: ClassVar[str] = "group"
    technology: Literal["autoscaling-group", "pool", "switch", "machine-class"] = "pool"
    machines: tuple[str, ...] = ()
    provision: bool = False
    autoscaler: str = ""
    max_nodes: int = 0
    max_cores: float = 0.0
    max_memory: float = 0.0
    """The limits of the node autoscaler, in nodes, cores and bytes; 0 if not stated."""
    patches: tuple[str, ...] = ()
    installer_image: str = ""
    extensions: tuple[str, ...] = ()
