"""Breaking changes in Kubernetes releases, which the upgrade review checks a cluster design against."""

from functools import partial

from meshlab.model.topology import Topology
from meshlab.review.upgrade.imported_settings import match_settings
from meshlab.review.upgrade.interface import ChangeImpact, VendorChange

_CHANGELOG_URL = "https://github.com/kubernetes/kubernetes/blob/master/CHANGELOG/CHANGELOG-{}.md"
_PUBLIC_REGISTRIES = (
    "docker.io",
    "gcr.io",
    "ghcr.io",
    "mcr.microsoft.com",
    "public.ecr.aws",
    "quay.io",
    "registry.k8s.io",
    "registry.gitlab.com",
)
_CADVISOR_FLAGS = (
    "application-metrics-count-limit",
    "boot-id-file",
    "container-hints",
    "containerd",
    "containerd-namespace",
    "enable-load-reader",
    "event-storage-age-limit",
    "event-storage-event-limit",
    "global-housekeeping-interval",
    "log-cadvisor-usage",
    "machine-id-file",
    "storage-driver-*",
)
_UNKNOWN_FLAG_REASON = "The kubelet exits on unknown flags, so the node cannot run pods."


def _find_private_images(topology: Topology) -> ChangeImpact | None:
    """Find workloads whose image is not from a well-known public registry."""
    evidence = {}
    for workload in topology.all_workloads:
        registry, slash, _ = workload.image.partition("/")
        if slash and ("." in registry or ":" in registry) and registry not in _PUBLIC_REGISTRIES:
            evidence[workload.name] = f"{workload.name}: image {workload.image}"
    return ChangeImpact(tuple(evidence), "; ".join(evidence.values())) if evidence else None


_change = partial(VendorChange, "kubernetes")
CHANGES = (
    _change(
        "kubelet-without-cloud-config",
        (1, 34),
        "error",
        "the kubelet will not start on {parts}: --cloud-config was removed",
        _CHANGELOG_URL.format("1.34") + "#urgent-upgrade-notes",
        _UNKNOWN_FLAG_REASON,
        "First remove the flag from `machine.kubelet.extraArgs`; the cloud controller reads that file.",
        match_settings("machine.kubelet.extraArgs.cloud-config"),
    ),
    _change(
        "static-pods-alone",
        (1, 34),
        "warning",
        "static pods on {parts} will not start if they reference a Secret, ConfigMap or service account",
        _CHANGELOG_URL.format("1.34") + "#urgent-upgrade-notes",
        "The kubelet now rejects such pods. They used to run without those objects, invisible to the API server.",
        "First check `machine.pods`, and move pods that need API objects to a DaemonSet.",
        match_settings("machine.pods"),
    ),
    _change(
        "metrics-with-other-labels",
        (1, 34),
        "info",
        "alerts that use the old labels of the API server's cache and etcd metrics stop matching",
        _CHANGELOG_URL.format("1.34") + "#urgent-upgrade-notes",
    ),
    _change(
        "kubelet-without-pause-image",
        (1, 35),
        "error",
        "the kubelet will not start on {parts}: --pod-infra-container-image was removed",
        _CHANGELOG_URL.format("1.35") + "#urgent-upgrade-notes",
        _UNKNOWN_FLAG_REASON,
        "First remove the flag from `machine.kubelet.extraArgs`; containerd sets the pause image.",
        match_settings("machine.kubelet.extraArgs.pod-infra-container-image"),
    ),
    _change(
        "feature-gates-depend-on-each-other",
        (1, 35),
        "warning",
        "feature gates are set on {parts}; a component will not start if a gate depends on a disabled one",
        _CHANGELOG_URL.format("1.35") + "#api-change",
        "Since 1.35, feature gate dependencies are checked at startup; AllAlpha=true alone now fails.",
        "First compare your feature gates with the new release, and remove those now enabled by default.",
        match_settings(
            "cluster.apiServer.extraArgs.feature-gates", "machine.kubelet.extraArgs.feature-gates"
        ),
    ),
    _change(
        "ipvs-is-on-its-way-out",
        (1, 35),
        "warning",
        "kube-proxy's ipvs mode, configured on {parts}, is deprecated",
        _CHANGELOG_URL.format("1.35") + "#deprecation",
        "kube-proxy only warns for now, but will fail to start once ipvs mode is removed.",
        "Change `cluster.proxy.mode` to nftables while both modes are supported.",
        match_settings("cluster.proxy.mode"),
    ),
    _change(
        "cached-images-need-credentials",
        (1, 35),
        "info",
        "pods need registry credentials for the image of {parts}, even if the node has it cached",
        _CHANGELOG_URL.format("1.35") + "#api-change",
        "Pods that relied on an image pulled by another pod now fail with ErrImagePull. Public registries are "
        "unaffected.",
        "First set imagePullSecrets on every pod that uses a private image.",
        _find_private_images,
    ),
    _change(
        "no-git-repo-volumes",
        (1, 36),
        "info",
        "pods with a gitRepo volume do not start",
        _CHANGELOG_URL.format("1.36") + "#deprecation",
    ),
    _change(
        "kubelet-without-cadvisor-arguments",
        (1, 37),
        "error",
        "the kubelet will not start on {parts}: the configured cAdvisor flags were removed",
        _CHANGELOG_URL.format("1.37") + "#dependency",
        _UNKNOWN_FLAG_REASON,
        "First remove all cAdvisor flags except housekeeping-interval from `machine.kubelet.extraArgs`.",
        match_settings(*_CADVISOR_FLAGS, below="machine.kubelet.extraArgs."),
    ),
    _change(
        "selinux-labels-of-whole-volumes",
        (1, 37),
        "info",
        "pods with different SELinux labels cannot share a volume on one machine",
        "https://kubernetes.io/blog/2026/04/22/breaking-changes-in-selinux-volume-labeling/",
    ),
    _change(
        "no-scheduling-v1alpha2",
        (1, 37),
        "info",
        "scheduling.k8s.io/v1alpha2 objects must be deleted before the upgrade",
        _CHANGELOG_URL.format("1.37") + "#urgent-upgrade-notes",
    ),
)
