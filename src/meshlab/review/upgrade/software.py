"""The upgradable products, with their known releases and their vendors' upgrade policies."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from meshlab.model.topology import Topology
from meshlab.review.compatibility import Version, parse_image, parse_version


def _list_minors(first: Version, last: Version) -> frozenset[Version]:
    """Return the minor releases from `first` to `last`, inclusive."""
    return frozenset((first[0], minor) for minor in range(first[1], last[1] + 1))


@dataclass(frozen=True)
class UpgradePolicy:
    """The known releases and upgrade constraints of one product.

    Attributes
    ----------
    newest
        The latest minor release that meshlab knows.
    covered_minors
        The minor releases whose release notes `CHANGES` covers.
    sequential_minors
        Whether the vendor forbids skipping a minor release, according to `source`.
    no_downgrade_reason
        Why a downgrade is rejected.
    get_version
        Returns the version that a design runs, or () if it is unspecified.
    missing_version_hint
        The advice to show when the version is unspecified.
    """

    title: str
    newest: Version
    covered_minors: frozenset[Version]
    sequential_minors: bool
    no_downgrade_reason: str
    source: str
    get_version: Callable[[Topology], Version]
    missing_version_hint: str


def _get_omni_version(topology: Topology) -> Version:
    """Return the version of a self-hosted Omni. Sidero Labs controls the version of the SaaS."""
    omni = topology.orchestrator
    return parse_version(topology.versions.omni) if omni and omni.hosted == "self" else ()


def _make_image_version_getter(name: str) -> Callable[[Topology], Version]:
    """Return a function that finds the oldest version of the image `name` among the Vault workloads."""

    def get_version(topology: Topology) -> Version:
        images = [parse_image(workload.image) for workload in topology.workloads if workload.role == "vault"]
        return min((version for image_name, version in images if image_name == name and version), default=())

    return get_version


UPGRADE_POLICIES: Mapping[str, UpgradePolicy] = {
    "omni": UpgradePolicy(
        "Omni",
        (1, 15),
        _list_minors((1, 1), (1, 10)) | {(1, 14), (1, 15)},
        True,
        "Omni's database migrations cannot be undone",
        "https://docs.siderolabs.com/omni/self-hosted/upgrading-omni",
        _get_omni_version,
        "for self-hosted Omni, set `versions: {omni: v1.9.3}` and `hosted: self` under `orchestrator`; Sidero Labs "
        "upgrades the SaaS",
    ),
    "talos": UpgradePolicy(
        "Talos",
        (1, 14),
        _list_minors((1, 11), (1, 14)),
        True,
        "an older Talos may reject the newer configuration; after a failed upgrade, use `talosctl rollback`",
        "https://docs.siderolabs.com/talos/v1.14/configure-your-talos-cluster/lifecycle-management/upgrading-talos",
        lambda topology: parse_version(topology.versions.talos),
        "set `versions: {talos: v1.13.9}`",
    ),
    "kubernetes": UpgradePolicy(
        "Kubernetes",
        (1, 37),
        _list_minors((1, 34), (1, 37)),
        True,
        "release notes cover only upgrades, and `talosctl upgrade-k8s` cannot downgrade a minor version",
        "https://github.com/siderolabs/go-kubernetes/blob/main/kubernetes/upgrade/path.go",
        lambda topology: parse_version(topology.versions.kubernetes),
        "set `versions: {kubernetes: v1.36.3}`",
    ),
    "etcd": UpgradePolicy(
        "etcd",
        (3, 7),
        _list_minors((3, 6), (3, 7)),
        True,
        "once all members are upgraded, use etcd's downgrade procedure or restore an earlier snapshot",
        "https://etcd.io/docs/v3.7/upgrades/upgrade_3_7/",
        lambda topology: parse_version(topology.versions.etcd),
        "etcd is bundled with Talos; specify only `talos=`",
    ),
    "openbao": UpgradePolicy(
        "OpenBao",
        (2, 7),
        _list_minors((2, 3), (2, 7)),
        False,
        "an older OpenBao may not read data written by a newer one",
        "https://openbao.org/docs/guides/upgrade/",
        _make_image_version_getter("openbao"),
        "give the `vault` workload a versioned OpenBao image, such as openbao/openbao:2.6.2",
    ),
    "vault": UpgradePolicy(
        "Vault",
        (1, 20),
        _list_minors((1, 20), (1, 20)),
        False,
        "an older Vault may not read data written by a newer one",
        "https://developer.hashicorp.com/vault/docs/upgrading",
        _make_image_version_getter("vault"),
        "give the `vault` workload a versioned Vault image, such as hashicorp/vault:1.19.5",
    ),
}
"""Keyed by the names that `--to` accepts. A product comes before those that it manages."""
