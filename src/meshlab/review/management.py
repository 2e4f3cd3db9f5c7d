"""Review rules for the cluster's dependence on Omni and the discovery service.

Omni is Sidero's management service for Talos. The discovery service lets nodes find their peers in KubeSpan,
Talos' WireGuard mesh.
"""

from collections.abc import Iterator

from meshlab.base.units import humanize_duration
from meshlab.model.topology import Topology
from meshlab.review.edits import set_fields
from meshlab.review.interface import (
    Finding,
    is_specified,
    report,
    report_error,
    report_info,
    report_warning,
    review_rule,
)

_DISCOVERY_DOCS = (
    "https://docs.siderolabs.com/talos/v1.13/configure-your-talos-cluster/system-configuration/discovery"
)


@review_rule("discovery-down-reboot", sources=[_DISCOVERY_DOCS])
def check_discovery_down_reboot(topology: Topology) -> Iterator[Finding]:
    """Report that a node that boots without the discovery service cannot find its KubeSpan peers."""
    discovery = topology.discovery
    overlay = topology.overlay
    if overlay is not None and discovery is None:
        yield report_error(
            (overlay.name,),
            "KubeSpan needs a discovery service, but the spec has none",
            "KubeSpan gets peer keys and addresses from discovery; Talos rejects KubeSpan without it.",
            f"overlay {overlay.name}: discovery is not set",
            "Add a `discovery` section and set `overlay.discovery` to its name.",
        )
    elif overlay is not None and discovery is not None:
        yield report_info(
            (discovery.name,),
            f"a node that reboots while {discovery.name} is down finds no KubeSpan peers until discovery recovers",
            "A node loses its list of KubeSpan peers when it reboots. Running nodes keep their tunnels.",
            f"discovery {discovery.name}: endpoint {discovery.endpoint}",
            "Do not reboot control-plane nodes during a discovery outage; `meshlab simulate` shows the impact.",
        )


@review_rule("discovery-embedded", sources=[_DISCOVERY_DOCS])
def check_discovery_embedded(topology: Topology) -> Iterator[Finding]:
    """Flag a discovery service embedded in Omni: one outage stops both management and peer discovery."""
    discovery = topology.discovery
    if discovery is not None and discovery.within:
        yield report_warning(
            (discovery.name, discovery.within),
            f"the discovery service is embedded in {discovery.within}, so they fail together",
            "Existing tunnels keep working, but a node that reboots or changes address finds no peers, and cannot be "
            "inspected without Omni. The embedded service also does not report public addresses for peers behind NAT.",
            f"discovery {discovery.name}: within {discovery.within}",
            "Use the public discovery service, or host one separately from Omni.",
        )


@review_rule(
    "omni-is-the-only-door",
    sources=["https://docs.siderolabs.com/omni/security-and-authentication/break-glass-emergency-access"],
)
def check_omni_only_access(topology: Topology) -> Iterator[Finding]:
    """Advise preparing break-glass access, because Omni proxies kubectl and talosctl."""
    omni = topology.orchestrator
    if omni is None:
        return
    yield report_info(
        (omni.name,),
        "an Omni outage blocks kubectl, talosctl, scaling, upgrades and joins; workloads keep running",
        "Omni proxies all access. Break-glass credentials must be downloaded while Omni is up. They grant only the "
        "Talos operator role, and Omni marks the cluster as tainted, so the CAs must be rotated afterwards.",
        f"orchestrator {omni.name}: hosted {omni.hosted}",
        "Store break-glass credentials securely (omnictl talosconfig --break-glass, kubeconfig --break-glass) and "
        "practise using them.",
    )


@review_rule(
    "omni-kms-reboot",
    sources=[
        "https://docs.siderolabs.com/omni/security-and-authentication/omni-kms-disk-encryption",
        "https://github.com/siderolabs/talos/issues/13383",
    ],
)
def check_omni_kms_reboot(topology: Topology) -> Iterator[Finding]:
    """Flag disk encryption keys held by Omni, which nodes cannot fetch during an Omni outage."""
    omni = topology.orchestrator
    if omni is None:
        return
    reason = (
        "With Omni as the disk encryption KMS, a node fetches its key at every boot. If Omni is unreachable, the node "
        "cannot unlock its disk partitions, so a power failure during an Omni outage keeps the cluster down."
    )
    if not is_specified(omni, "disk-encryption"):
        yield report_warning(
            (omni.name,),
            "the design does not specify whether Omni holds disk encryption keys",
            reason,
            f"orchestrator {omni.name}: disk-encryption is assumed",
            "Set `orchestrator.disk-encryption`. For encrypted disks, add a TPM or static key in a second key slot.",
        )
    elif omni.disk_encryption:
        yield report(
            "error" if omni.hosted == "saas" else "warning",
            (omni.name, *(m.name for m in topology.machines)),
            "nodes cannot boot while Omni is unreachable, because it holds their disk encryption keys",
            reason,
            f"orchestrator {omni.name}: disk-encryption true, hosted {omni.hosted}",
            fix="Add a second key slot that works offline (TPM), or disable Omni's disk encryption.",
        )
    else:
        yield report_info(
            (omni.name,),
            "checked: Omni holds no disk encryption keys, so nodes can reboot without it",
            reason,
            f"orchestrator {omni.name}: disk-encryption false",
            "No action needed unless you enable disk encryption in the Omni cluster template.",
        )


@review_rule(
    "etcd-without-backups",
    sources=["https://docs.siderolabs.com/omni/cluster-management/etcd-backups"],
)
def check_etcd_backups(topology: Topology) -> Iterator[Finding]:
    """Flag an etcd without backups that can be restored."""
    omni = topology.orchestrator
    omni_reason = (
        "Omni restores etcd only from its own backups, not from a surviving member or another snapshot."
    )
    for group in (group for group in topology.raft_groups if group.engine == "etcd"):
        if omni is None and not (topology.backups or group.backup_every):
            yield report_warning(
                (group.name,),
                f"the design states no backups of {group.name}",
                "Talos takes none. If etcd's data is lost or damaged on every member, all Kubernetes objects are lost.",
                f"raft-groups {group.name}: backup-every is not set",
                "Name a bucket under `backups`; see docs/reference/backups.md. If another job takes backups, set"
                f" `backup-every` on {group.name} to its interval.",
                lacks_input=True,
            )
        elif omni is not None and omni.backup_every:
            yield report_info(
                (group.name, omni.name),
                f"checked: in Omni mode, {group.name} is backed up every {humanize_duration(omni.backup_every)}",
                omni_reason,
                f"orchestrator {omni.name}: backup-every is set",
                "`meshlab doctor` checks Omni's backup store. Direct mode needs `backups`.",
            )
        elif omni is not None:
            yield report_warning(
                (group.name, omni.name),
                f"{group.name} has no backups in Omni, so a permanent loss of quorum loses the cluster",
                omni_reason,
                f"orchestrator {omni.name}: backup-every is 0",
                "Set `orchestrator.backup-every: 1h`, and give Omni a backup store.",
                edit=set_fields(omni, backup_every=3_600.0),
            )
