"""What can be upgraded, which of its versions are known here, and how its vendor lets one go from one to another."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from meshlab.model.topology import Topology
from meshlab.review.versions.compatibility import Version, image, numbers


def _minors(first: Version, last: Version) -> frozenset[Version]:
    """Gives the minor releases from one to another."""
    return frozenset((first[0], minor) for minor in range(first[1], last[1] + 1))


@dataclass(frozen=True)
class Software:
    """One software.

    Attributes
    ----------
    newest
        The last minor release that is known here.
    read
        The minor releases whose notes were read for the table of changes.
    one_by_one
        No minor release may be jumped over; `source` says so.
    no_way_back
        Why one does not go back to an older version.
    now
        Gives the version that a design runs; () where it does not say.
    unsaid
        Why `now` gives none, and what to do.
    """

    title: str
    newest: Version
    read: frozenset[Version]
    one_by_one: bool
    no_way_back: str
    source: str
    now: Callable[[Topology], Version]
    unsaid: str


def _omni(topology: Topology) -> Version:
    """Sidero Labs upgrades its own service; nobody else chooses its version."""
    omni = topology.orchestrator
    return numbers(topology.versions.omni) if omni and omni.hosted == "self" else ()


def _in_pods(name: str) -> Callable[[Topology], Version]:
    """Gives what reads the version of Vault's images; of several the oldest."""

    def now(topology: Topology) -> Version:
        images = [image(workload.image) for workload in topology.workloads if workload.role == "vault"]
        return min((version for what, version in images if what == name and version), default=())

    return now


SOFTWARE: Mapping[str, Software] = {
    "omni": Software(
        "Omni",
        (1, 14),
        _minors((1, 1), (1, 10)) | {(1, 14)},
        True,
        "Omni's database migrations cannot be undone",
        "https://docs.siderolabs.com/omni/self-hosted/upgrading-omni",
        _omni,
        "for self-hosted Omni, set `versions: {omni: v1.9.3}` and `hosted: self` under `orchestrator`; Sidero Labs "
        "upgrades the SaaS",
    ),
    "talos": Software(
        "Talos",
        (1, 14),
        _minors((1, 11), (1, 14)),
        True,
        "an older Talos may reject the newer configuration; after a failed upgrade, use `talosctl rollback`",
        "https://docs.siderolabs.com/talos/v1.14/configure-your-talos-cluster/lifecycle-management/upgrading-talos",
        lambda topology: numbers(topology.versions.talos),
        "set `versions: {talos: v1.13.9}`",
    ),
    "kubernetes": Software(
        "Kubernetes",
        (1, 37),
        _minors((1, 34), (1, 37)),
        True,
        "release notes cover only upgrades, and `talosctl upgrade-k8s` cannot downgrade a minor version",
        "https://github.com/siderolabs/go-kubernetes/blob/main/kubernetes/upgrade/path.go",
        lambda topology: numbers(topology.versions.kubernetes),
        "set `versions: {kubernetes: v1.36.3}`",
    ),
    "etcd": Software(
        "etcd",
        (3, 7),
        _minors((3, 6), (3, 7)),
        True,
        "once all members are upgraded, use etcd's downgrade procedure or restore an earlier snapshot",
        "https://etcd.io/docs/v3.7/upgrades/upgrade_3_7/",
        lambda topology: numbers(topology.versions.etcd),
        "etcd is bundled with Talos; specify only `talos=`",
    ),
    "openbao": Software(
        "OpenBao",
        (2, 7),
        _minors((2, 3), (2, 7)),
        False,
        "an older OpenBao may not read data written by a newer one",
        "https://openbao.org/docs/guides/upgrade/",
        _in_pods("openbao"),
        "give the `vault` workload a versioned OpenBao image, such as openbao/openbao:2.6.2",
    ),
    "vault": Software(
        "Vault",
        (1, 20),
        _minors((1, 20), (1, 20)),
        False,
        "an older Vault may not read data written by a newer one",
        "https://developer.hashicorp.com/vault/docs/upgrading",
        _in_pods("vault"),
        "give the `vault` workload a versioned Vault image, such as hashicorp/vault:1.19.5",
    ),
}
"""By the name that `--to` has for it; who manages others goes first."""
