"""Breaking changes in Omni releases, which affect self-hosted installations."""

from collections.abc import Callable
from functools import partial

from meshlab.model.topology import Topology
from meshlab.review.compatibility import Version, format_version, parse_version
from meshlab.review.upgrade.interface import ChangeImpact, VendorChange, build_impact

_RELEASE_URL = "https://github.com/siderolabs/omni/releases/tag/v{}"


def _find_self_hosted_omni(topology: Topology) -> ChangeImpact | None:
    omni = topology.orchestrator
    if omni is None or omni.hosted != "self":
        return None
    return ChangeImpact((omni.name,), f"orchestrator {omni.name}: hosted self")


def _match_talos_older_than(minimum: Version) -> Callable[[Topology], ChangeImpact | None]:
    """Return a check for machines whose Talos version a newer Omni rejects."""

    def check(topology: Topology) -> ChangeImpact | None:
        talos = parse_version(topology.versions.talos)
        if talos >= minimum:
            return None
        return build_impact(topology.machines, f"versions: talos {format_version(talos)}")

    return check


_change = partial(VendorChange, "omni")
CHANGES = (
    _change(
        "omni-needs-sqlite",
        (1, 4),
        "error",
        "{parts} does not start without --sqlite-storage-path, which has no default",
        _RELEASE_URL.format("1.4.0"),
        "Since Omni 1.4, logs, audit and discovery data share one SQLite file. The first start migrates old data.",
        "Point --sqlite-storage-path to a persistent volume first, and keep the old storage flags for the first start.",
        _find_self_hosted_omni,
    ),
    _change(
        "omni-old-storage-flags-gone",
        (1, 6),
        "warning",
        "{parts} will not start with storage flags from before 1.4",
        _RELEASE_URL.format("1.6.5"),
        "The SQLite migration was removed along with its flags: --audit-log-dir, --secondary-storage-path, "
        "--log-storage-path, --machine-log-…, --embedded-discovery-service-snapshot-path.",
        "First run Omni 1.4 once to migrate its data, then remove the old storage flags.",
        _find_self_hosted_omni,
    ),
    _change(
        "omni-wants-its-agreement-accepted",
        (1, 7),
        "warning",
        "{parts} rejects all commands until its license agreement is accepted",
        "https://docs.siderolabs.com/omni/self-hosted/upgrading-omni",
        "The Omni API is blocked for both users and automation until the agreement is accepted.",
        "Pass --eula-accept-name and --eula-accept-email, or accept in the web UI after startup.",
        _find_self_hosted_omni,
    ),
    _change(
        "omni-refuses-join-tokens-of-old-talos",
        (1, 8),
        "error",
        "Omni does not start while {parts} are connected: their Talos is older than 1.6",
        _RELEASE_URL.format("1.8.0"),
        "Machines authenticate with unique tokens, which need Talos 1.6 or later.",
        "Upgrade Talos first, or run Omni with --join-tokens-mode=legacy until Talos is upgraded.",
        _match_talos_older_than((1, 6)),
    ),
    _change(
        "omni-wants-newer-talos",
        (1, 11),
        "error",
        "Omni does not start while {parts} are registered: their Talos is older than 1.9",
        "https://docs.siderolabs.com/omni/getting-started/talos-version-support-policy",
        "Since 1.11, Omni enforces its minimum Talos version instead of warning.",
        "First upgrade every machine in this Omni, including other clusters, to Talos 1.9 or later.",
        _match_talos_older_than((1, 9)),
    ),
    _change(
        "omni-flags-renamed",
        (1, 14),
        "warning",
        "{parts} will not start with the old flag names",
        "https://github.com/siderolabs/omni/discussions/3741",
        "Removed: --siderolink-api-…, --embedded-discovery-service-endpoint, --debug and the Image Factory settings "
        "under `registries`.",
        "First switch to --machine-api-…, --embedded-discovery-service-port and --log-level; see the release notes.",
        _find_self_hosted_omni,
    ),
    _change(
        "omni-templates-stay-in-their-folder",
        (1, 8),
        "info",
        "cluster templates that include files outside their directory need --allowed-dir",
        _RELEASE_URL.format("1.8.0"),
    ),
    _change(
        "omni-data-inside-its-container",
        (1, 8),
        "info",
        "an Omni installed with `docker run` between April and August 2026 may store its data in the container, and "
        "lose it all when the container is replaced",
        "https://docs.siderolabs.com/omni/self-hosted/upgrading-omni",
    ),
    _change(
        "omni-owns-the-certificate-authority",
        (1, 10),
        "info",
        "Omni config patches that set the Kubernetes CA or service account key can no longer be edited",
        _RELEASE_URL.format("1.10.0"),
    ),
    _change(
        "omni-listens-locally",
        (1, 13),
        "info",
        "Omni serves metrics only on 127.0.0.1 without --metrics-bind-addr, and its embedded etcd listens on no "
        "address by default, which breaks backups with etcdctl",
        "https://github.com/siderolabs/omni/discussions/3656",
    ),
    _change(
        "omni-service-account-needs-role",
        (1, 15),
        "info",
        "`omnictl serviceaccount create` requires --role, and no longer has --use-user-role",
        "https://github.com/siderolabs/omni/discussions/3936",
    ),
)
