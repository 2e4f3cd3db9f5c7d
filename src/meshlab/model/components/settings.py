"""The settings of a cluster as a whole: versions, control plane, networks and planning tables."""

import re
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from meshlab.base.distribution import Distribution
from meshlab.base.units import humanize_duration
from meshlab.model.components.offers import Offer
from meshlab.model.constraints import Labels
from meshlab.model.releases import get_default_version

VXLAN_OVERHEAD_BYTES = 50
"""The outer Ethernet, IPv4, UDP and VXLAN headers."""
FLANNEL_SOURCE_PORTS_FLAG = "--ip-masq-fully-random-disable"
"""Without it, flannel gives each connection from a pod to the outside a random source port."""
ETCD_METRICS_PORT = 2381
ETCD_METRICS_FLAGS = {"listen-metrics-urls": f"http://0.0.0.0:{ETCD_METRICS_PORT}"}
"""With `monitoring`. etcd would not start on a specific address that its machine lacks, so firewalls limit access."""
ASSUMED_USERS = "other users"
"""The users that the spec does not describe. The space keeps it apart from the names in a spec."""
_MIN_UNSTATED_SHARE = 0.015
"""Shares that leave less than this, such as three times 33 %, were rounded."""


@dataclass(frozen=True)
class Versions:
    """Software versions. Set `etcd` only to override the version in Talos, and `omni` only if self-hosted.

    `flannel_policies` adds kube-network-policies, because flannel alone does not enforce network policies. With
    None, flannel has it on every Talos version that offers it. `images` has (component, image) pairs.

    The defaults of `talos` and `kubernetes` are for a new cluster, and a running one keeps its own. `stated_defaults`
    has those of the two keys that a spec states although they equal the default.
    """

    talos: str = get_default_version("talos")
    kubernetes: str = get_default_version("kubernetes")
    cni: str = "flannel"
    vault: str = "openbao"
    etcd: str = ""
    omni: str = ""
    flannel_policies: bool | None = None
    images: Labels = ()
    stated_defaults: tuple[str, ...] = field(default=(), compare=False, repr=False)

    @property
    def unstated(self) -> tuple[str, ...]:
        """Those of the keys ``talos`` and ``kubernetes`` that are left to the default."""
        defaults = (key for key in ("talos", "kubernetes") if getattr(self, key) == get_default_version(key))
        return tuple(key for key in defaults if key not in self.stated_defaults)

    def state(self, **versions: str) -> Versions:
        """Return a copy that states the versions of ``talos`` or ``kubernetes``."""
        defaults = {key for key, version in versions.items() if version == get_default_version(key)}
        values: dict[str, Any] = dict(versions)
        return replace(self, **values, stated_defaults=tuple(sorted({*self.stated_defaults, *defaults})))

    def keep(self, running: Versions) -> Versions:
        """Return a copy that states the `running` version for each key that is left to the default."""
        return self.state(**{key: getattr(running, key) for key in self.unstated})

    @property
    def _talos_minor(self) -> tuple[int, ...]:
        return tuple(int(part) for part in re.findall(r"\d+", self.talos)[:2])

    @property
    def can_use_flannel_policies(self) -> bool:
        """Whether Talos can run kube-network-policies beside flannel (``kubeNetworkPoliciesEnabled``, v1.13.0)."""
        return self.cni == "flannel" and self._talos_minor >= (1, 13)

    @property
    def uses_flannel_policies(self) -> bool:
        """Whether flannel runs kube-network-policies, as stated or by default."""
        if self.flannel_policies is None:
            return self.can_use_flannel_policies
        return self.cni == "flannel" and self.flannel_policies

    @property
    def enforces_network_policies(self) -> bool:
        """Whether the CNI is known to enforce Kubernetes' network policies."""
        return self.cni in ("cilium", "calico") or self.uses_flannel_policies

    @property
    def applies_pod_mtu(self) -> bool:
        """Whether Talos sets the pod MTU. It does so only for flannel, and only from version 1.14."""
        return self.cni == "flannel" and self._talos_minor >= (1, 14)

    @property
    def pod_mtu_limitation(self) -> str:
        """Why the pods cannot have the spec's `pod-mtu`; empty if Talos or the user's own CNI can set it."""
        is_fixed = self.cni == "flannel" and not self.applies_pod_mtu
        return f"Talos {self.talos} cannot set flannel's MTU, which needs Talos 1.14" if is_fixed else ""

    @property
    def network_policy_warning(self) -> str:
        """A description of the risk when the CNI is not known to enforce network policies."""
        reason = (
            "flannel does not enforce network policies"
            if self.cni == "flannel"
            else "the CNI is not known to enforce network policies"
        )
        return f"{reason}, so pods may reach all ports of others"


@dataclass(frozen=True)
class ControlPlane:
    """Talos settings: `allowSchedulingOnControlPlanes`, API server `certSANs` and etcd `advertisedSubnets`."""

    allow_scheduling: bool = False
    cert_sans: tuple[str, ...] = ()
    advertised_subnets: tuple[str, ...] = ()


@dataclass(frozen=True)
class Networks:
    """Address ranges and the API endpoint. `operators` are the CIDRs that administrators connect from.

    If `time_servers` is empty, Talos uses time.cloudflare.com.
    """

    pods: str = "10.244.0.0/16"
    services: str = "10.96.0.0/12"
    operators: tuple[str, ...] = ()
    endpoint: str = ""
    pod_mtu: int = 0
    time_servers: tuple[str, ...] = ()


@dataclass(frozen=True)
class Monitoring:
    """The `namespace` of the user's Prometheus, and the `labels` by which it selects monitors and rules.

    `exporters` are the roles of the chains whose client has no metrics, and for which the user runs an exporter.
    """

    namespace: str
    labels: Labels = ()
    exporters: tuple[str, ...] = ()


@dataclass(frozen=True)
class UsageFiles:
    """Files of measurements. `measured_on` names the spec that they describe, if it has been edited since."""

    files: tuple[str, ...]
    measured_on: str = ""
    until: str = ""
    renamed: Labels = ()


@dataclass(frozen=True)
class Tables:
    """The user's tables and measurements.

    A table is a file name relative to the spec, or a list of such names and of rows of (column, text) pairs.
    """

    prices: str | tuple[str | Labels, ...] = ()
    growth: str | tuple[str | Labels, ...] = ()
    requirements: str | tuple[str | Labels, ...] = ()
    forks: str | tuple[str | Labels, ...] = ()
    usage: tuple[UsageFiles, ...] = ()
    facts: str | tuple[str | Labels, ...] = ()
    offers: str | tuple[str | Offer, ...] = ()
    invoices: str | tuple[str | Labels, ...] = ()


@dataclass(frozen=True)
class AcceptedRisk:
    """The decision to live with the warnings of one review rule."""

    rule: str
    reason: str


@dataclass(frozen=True)
class UserGroup:
    """Users outside the cluster, who send a `share` of each chain's requests.

    `latency` has their one-way delay by site. `failover` is the seconds until they leave a site that has failed.
    """

    name: str
    share: float = 1.0
    latency: tuple[tuple[str, Distribution], ...] = ()
    failover: float | None = None

    def __repr__(self) -> str:
        delays = (f"{humanize_duration(delay.quantile(0.5))} to {site}" for site, delay in self.latency)
        return f"<users {self.name}: {', '.join((f'{self.share:.0%}', *delays))}>"


def add_assumed_users(groups: Sequence[UserGroup]) -> list[UserGroup]:
    """Return the groups, and one more if their shares leave some of the requests."""
    unstated = 1 - sum(group.share for group in groups)
    others = [UserGroup(ASSUMED_USERS, unstated)] if unstated > _MIN_UNSTATED_SHARE else []
    return [*groups, *others]


def list_shown_users(groups: Sequence[UserGroup]) -> list[UserGroup]:
    """Return the groups that a summary or a diagram shows: none, unless the spec states some."""
    return add_assumed_users(groups) if groups else []


@dataclass(frozen=True)
class DemandStep:
    """From the ISO date `at`, demand is multiplied by `scale`. Empty `workloads`: all Deployments and StatefulSets."""

    at: str
    scale: float
    workloads: tuple[str, ...] = ()
