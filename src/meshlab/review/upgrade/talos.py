"""Breaking changes in Talos releases, which the upgrade review checks a cluster design against."""

import re
from functools import partial

from meshlab.base.units import humanize_bytes
from meshlab.model.dependencies.firewalls import opens_port
from meshlab.model.firewall.rules import find_firewalls, format_port_range
from meshlab.model.topology import Topology
from meshlab.review.compatibility import parse_version
from meshlab.review.interface import join_names
from meshlab.review.upgrade.imported_settings import ETCD_ARGUMENTS, find_settings, match_settings
from meshlab.review.upgrade.interface import ChangeImpact, VendorChange, build_impact

_DOCS_URL = "https://docs.siderolabs.com/talos/v1.14/"
_RELEASE_NOTES_URL = f"{_DOCS_URL}getting-started/what's-new-in-talos"
_UPGRADE_GUIDE_URL = f"{_DOCS_URL}configure-your-talos-cluster/lifecycle-management/upgrading-talos"
_SOURCE_CODE_URL = "https://github.com/siderolabs/talos/blob/v1.14.0-rc.1/internal/"
_NVIDIA_INSTANCE_PATTERN = re.compile(r"(p\d|gr?\d)(?!ad)[\w-]*\.")
"""EC2 instance families with NVIDIA GPUs, which excludes g4ad."""


def _find_oom_candidates(topology: Topology) -> ChangeImpact | None:
    """Find workloads that request over half of a machine's memory, and so are its largest pod."""
    candidates = [
        (machine, workload)
        for workload in topology.workloads
        for machine in topology.machines
        if machine.name in workload.machines and workload.memory > machine.memory / 2 > 0
    ]
    if not candidates:
        return None
    return ChangeImpact(
        tuple(dict.fromkeys(workload.name for _, workload in candidates)),
        "; ".join(
            f"{w.name} requests {humanize_bytes(w.memory)} of {m.name}'s {humanize_bytes(m.memory)}"
            for m, w in candidates
        ),
        tuple((component, "memory") for pair in candidates for component in pair),
    )


def _find_nvidia_machines(topology: Topology) -> ChangeImpact | None:
    machines = [
        machine for machine in topology.machines if _NVIDIA_INSTANCE_PATTERN.match(machine.instance_type)
    ]
    evidence = "; ".join(
        f"machines {machine.name}: instance-type {machine.instance_type}" for machine in machines
    )
    return build_impact(machines, evidence) if machines else None


def _find_outdated_etcd(topology: Topology) -> ChangeImpact | None:
    pinned_version = parse_version(topology.versions.etcd)
    if not pinned_version or pinned_version >= (3, 6):
        return None
    return build_impact(topology.control_plane, f"versions: etcd {topology.versions.etcd}")


def _find_blocked_etcd_metrics(topology: Topology) -> ChangeImpact | None:
    """Find firewalls that allow outside sources on etcd's client port but not on its new metrics port."""
    if find_settings(topology, "cluster.etcd.extraArgs.listen-metrics-urls"):
        return None
    firewalls = dict.fromkeys(
        firewall for machine in topology.control_plane for firewall in find_firewalls(topology, machine)
    )
    blocking = []
    evidence = []
    for firewall in firewalls:
        metrics_sources = {
            source for rule in firewall.rules if opens_port(rule, "tcp", 2383) for source in rule.sources
        }
        for rule in firewall.rules:
            blocked_sources = sorted({*rule.sources} - {firewall.name} - metrics_sources)
            if opens_port(rule, "tcp", 2379) and blocked_sources:
                blocking.append(firewall)
                sources = join_names(blocked_sources)
                evidence.append(f"firewalls {firewall.name}: tcp {format_port_range(rule)} from {sources}")
    return build_impact(dict.fromkeys(blocking), "; ".join(evidence)) if blocking else None


def _find_machines_without_omni(topology: Topology) -> ChangeImpact | None:
    if topology.orchestrator:
        return None
    return build_impact(topology.machines, "orchestrator: none")


def _find_default_time_sync(topology: Topology) -> ChangeImpact | None:
    """Find on-premises machines that use the default time server. EC2 provides its own."""
    custom_servers = topology.networks.time_servers or find_settings(
        topology, "machine.time", "TimeSyncConfig"
    )
    sites = [site for site in topology.sites if not site.is_cloud and topology.machines_in(site.name)]
    if custom_servers or not sites:
        return None
    machines = tuple(machine.name for site in sites for machine in topology.machines_in(site.name))
    return ChangeImpact(machines, "networks: no time-servers", tuple((site, "place") for site in sites))


def _find_outdated_omni(topology: Topology) -> ChangeImpact | None:
    omni = topology.orchestrator
    version = parse_version(topology.versions.omni)
    if omni is None or omni.hosted != "self" or not version or version >= (1, 11):
        return None
    return ChangeImpact((omni.name,), f"versions: omni {topology.versions.omni}")


def _find_unversioned_omni(topology: Topology) -> ChangeImpact | None:
    omni = topology.orchestrator
    if omni is None or omni.hosted != "self" or topology.versions.omni:
        return None
    return ChangeImpact((omni.name,), "versions: no omni")


_change = partial(VendorChange, "talos")
CHANGES = (
    _change(
        "talos-ends-pods-when-memory-is-short",
        (1, 12),
        "info",
        "Talos now kills pods under memory pressure, starting with {parts} if no memory limit is set",
        f"{_DOCS_URL}configure-your-talos-cluster/system-configuration/oom",
        "The Talos OOM handler acts before the kernel's and kills the largest pod without a memory limit. A killed "
        "blockchain node may have to repair or resync its database.",
        "First set memory limits equal to requests, as meshlab's manifests do, or add an OOMConfig.",
        _find_oom_candidates,
    ),
    _change(
        "nvidia-device-plugin-first-out",
        (1, 13),
        "warning",
        "GPU pods on {parts} will not start until the old NVIDIA device plugin is removed",
        f"{_UPGRADE_GUIDE_URL}#nvidia-gpu-users",
        "Talos now exposes devices through CDI, which conflicts with the old RuntimeClass and device plugin.",
        "First uninstall the nvidia-device-plugin Helm release and delete the nvidia RuntimeClass. After the upgrade, "
        "install the GPU Operator.",
        _find_nvidia_machines,
    ),
    _change(
        "kernel-arguments-are-dropped",
        (1, 14),
        "warning",
        "the upgrade may silently drop the kernel arguments configured on {parts}",
        _UPGRADE_GUIDE_URL,
        "The upgrade API in Talos 1.13+ does not pass kernel arguments to the installer. This affects GRUB machines "
        "with a configuration from before 1.12.",
        "Add the kernel arguments to the Image Factory schematic and set grubUseUKICmdline, or use "
        "`talosctl upgrade --legacy`.",
        match_settings("machine.install.extraKernelArgs"),
    ),
    _change(
        "etcd-too-old-for-talos",
        (1, 14),
        "error",
        "Talos 1.14 needs etcd 3.6 or later, but an older version runs on {parts}",
        f"{_RELEASE_NOTES_URL}#etcd",
        "Talos 1.14 starts etcd with flags that 3.5 does not support.",
        "First upgrade to etcd 3.6, or unpin etcd to use the version bundled with Talos.",
        _find_outdated_etcd,
    ),
    _change(
        "etcd-metrics-moved",
        (1, 14),
        "warning",
        "etcd metrics and health checks move from port 2379 to 2383, which is blocked by {parts}",
        f"{_RELEASE_NOTES_URL}#etcd",
        "Scrapes from outside the control plane will fail, and alerts on etcd metrics will not fire.",
        "First open TCP 2383 to the sources allowed on 2379. After the upgrade, scrape 2383 with the "
        "same client certificate.",
        _find_blocked_etcd_metrics,
    ),
    _change(
        "etcd-arguments-refused",
        (1, 14),
        "error",
        "etcd will not start on {parts}: some configured flags are no longer allowed",
        f"{_SOURCE_CODE_URL}app/machined/pkg/system/services/etcd.go",
        "Talos now sets these flags itself, and TLS 1.3 ciphers are not configurable. Any such flag stops etcd, so "
        "each control-plane node that you upgrade loses its etcd member.",
        "First remove these flags from `cluster.etcd.extraArgs`.",
        match_settings(
            "cipher-suites",
            "feature-gates",
            "listen-client-http-urls",
            "tls-min-version",
            "watch-progress-notify-interval",
            below=ETCD_ARGUMENTS,
        ),
    ),
    _change(
        "api-server-argument-refused",
        (1, 14),
        "error",
        "the API server will not start on {parts}: its configuration sets tls-min-version",
        f"{_SOURCE_CODE_URL}app/machined/pkg/controllers/k8s/control_plane_final.go",
        "Talos now enforces TLS 1.3 and does not create the API server pod if this is overridden.",
        "First remove `tls-min-version` from `cluster.apiServer.extraArgs`.",
        match_settings("cluster.apiServer.extraArgs.tls-min-version"),
    ),
    _change(
        "installer-not-on-ghcr",
        (1, 14),
        "warning",
        "`ghcr.io/siderolabs/installer` has no Talos 1.14 image, so upgrading {parts} from it fails",
        f"{_UPGRADE_GUIDE_URL}#talosctl-upgrade",
        "Installer images now come only from Image Factory, with the extensions in their schematic.",
        "Run `talosctl upgrade --image factory.talos.dev/metal-installer/SCHEMATIC:VERSION` with the machine's "
        "original schematic.",
        _find_machines_without_omni,
    ),
    _change(
        "time-needs-tcp-4460",
        (1, 14),
        "warning",
        "time sync now uses NTS, and fails on {parts} unless outbound TCP 4460 is open",
        f"{_SOURCE_CODE_URL}app/machined/pkg/controllers/network/timeserver_config.go",
        "Unless the configuration or DHCP sets a time server, Talos uses time.cloudflare.com with NTS, so UDP 123 "
        "alone is not enough. Without time sync, etcd and the kubelet do not start.",
        "First allow outbound TCP 4460, or set your own `time-servers`.",
        _find_default_time_sync,
    ),
    _change(
        "omni-does-not-offer-talos",
        (1, 14),
        "error",
        "{parts} does not offer Talos 1.14",
        "https://github.com/siderolabs/omni/blob/v1.10.4/client/pkg/constants/constants.go",
        "Omni 1.10 and earlier support Talos only up to 1.13.",
        "Upgrade Omni first: `--to omni=1.11,…`.",
        _find_outdated_omni,
    ),
    _change(
        "omni-may-not-offer-talos",
        (1, 14),
        "info",
        "{parts} must be 1.11 or later to offer Talos 1.14, but its version is not specified",
        "https://github.com/siderolabs/omni/blob/v1.10.4/client/pkg/constants/constants.go",
        "Omni 1.10 and earlier support Talos only up to 1.13.",
        "Check your Omni version and set `versions: {omni: …}`.",
        _find_unversioned_omni,
    ),
    _change(
        "tls-1-3-only",
        (1, 14),
        "info",
        "the API server and etcd reject clients without TLS 1.3",
        f"{_RELEASE_NOTES_URL}#tls-1-3-minimum-version",
    ),
    _change(
        "no-flexvolume",
        (1, 14),
        "info",
        "FlexVolume volumes are no longer mounted",
        f"{_RELEASE_NOTES_URL}#flexvolume-host-path-removed",
    ),
)
