"""Review rules for outdated or incompatible software versions."""

import json
from collections.abc import Iterator, Sequence
from datetime import date

from meshlab.base.environment.clock import today
from meshlab.model.components import RaftGroup
from meshlab.model.firewall.effective import EffectiveFirewalls
from meshlab.model.image_names import OPEN_TAG
from meshlab.model.tables.fork_readiness import WARNING_DAYS, ForkReadiness, assess_workloads
from meshlab.model.topology import Topology
from meshlab.review.compatibility import (
    find_compatibility_range,
    format_version,
    list_compatibility_ranges,
    load_compatibility_ranges,
    parse_image,
    parse_version,
)
from meshlab.review.edits import set_fields, set_settings
from meshlab.review.interface import (
    Finding,
    is_specified,
    join_names,
    report,
    report_error,
    report_info,
    report_warning,
    review_rule,
)
from meshlab.review.raft_groups import find_etcd_groups

OMNI_DIRECT_ACCESS_VERSION = (1, 7)
_FORK_SOURCES = [
    "https://github.com/anza-xyz/agave/wiki/version-floor.json",
    "https://github.com/ethereum/go-ethereum/releases/tag/v1.16.7",
    "https://github.com/tronprotocol/java-tron/issues/3964",
]
_FORK_REASON = (
    "An outdated client rejects the first block after a hard fork: it keeps responding but stops syncing, and "
    "may need a full resync."
)
_ADD_ROW = "add a row to the spec's `forks`; see docs/forks.md"


@review_rule("chain-client-too-old", sources=_FORK_SOURCES)
def check_chain_client_too_old(topology: Topology) -> Iterator[Finding]:
    """Flag blockchain clients that predate a past or scheduled hard fork and so stop syncing at it."""
    for workload, readiness in assess_workloads(topology):
        if readiness.verdict == "lacks":
            yield report_readiness((workload.name,), readiness, today())


@review_rule("chain-forks-unknown", sources=_FORK_SOURCES)
def check_chain_forks_unknown(topology: Topology) -> Iterator[Finding]:
    """Report the blockchain clients that the fork table cannot assess."""
    assessments = assess_workloads(topology)
    unknown = (
        report_readiness((workload.name,), readiness, today())
        for workload, readiness in assessments
        if readiness.verdict == "unknown"
    )
    # A network without rows gives the same message for both clients of a workload.
    yield from {finding.message: finding for finding in unknown}.values()
    if open_releases := [(workload.name, item) for workload, item in assessments if item.verdict == "open"]:
        yield _report_open_releases(open_releases)


def _report_open_releases(clients: Sequence[tuple[str, ForkReadiness]]) -> Finding:
    """Return one finding for all the images that leave their release open, each with its workload or pod."""
    names = tuple(dict.fromkeys(name for name, _ in clients))
    programs = tuple(dict.fromkeys(item.client or item.image for _, item in clients))
    message = f"the release of {join_names(programs)} is open, so analyses assume a current one"
    fixes = dict.fromkeys(_advise_release(item) for _, item in clients)
    return Finding(
        "chain-forks-unknown",
        "info",
        names,
        message=f"{join_names(names)}: {message}",
        why=_FORK_REASON,
        evidence="; ".join(f"{name}: {item.key} {item.image}" for name, item in clients),
        fix=f"Before a real bring-up, {', and '.join(fixes)}.",
        lacks_input=True,
    )


def _advise_release(readiness: ForkReadiness) -> str:
    release = f"a release that has {readiness.fork.describe()}" if readiness.fork else "a release"
    return f"replace {OPEN_TAG} in `{readiness.key}` with {release}"


def report_readiness(names: tuple[str, ...], readiness: ForkReadiness, day: date) -> Finding:
    """Return the finding for workloads or pods whose client lacks a fork, or cannot be assessed."""
    if readiness.verdict == "open":
        return _report_open_releases([(name, readiness) for name in names])
    if readiness.verdict == "lacks":
        rule, (message, fix) = "chain-client-too-old", _describe_missed_forks(readiness, day)
    else:
        rule, (message, fix) = "chain-forks-unknown", _describe_unknown(readiness, day)
    severity = readiness.get_severity(day)
    sources = "".join(f"; source: {row.source}" for row in readiness.missed)
    return Finding(
        rule,
        severity,
        names,
        f"{join_names(names)}: {message}",
        _FORK_REASON,
        f"{join_names(names)}: {readiness.key} {readiness.image or 'unspecified'}{sources}",
        fix,
        lacks_input=severity == "info",
    )


def _describe_missed_forks(readiness: ForkReadiness, day: date) -> tuple[str, str]:
    """Return the problem and its fix."""
    first = readiness.missed[0]
    minimum = f"is unknown, but later than {first.minimum}" if first.is_exclusive else f"is {first.minimum}"
    message = (
        f"{readiness.client} {readiness.release} lacks {first.fork.describe(day)}; the minimum {minimum}"
    )
    if not readiness.upgrade:
        last = readiness.missed[-1]
        return message, f"Set `{readiness.key}` to a later release whose notes name {last.fork.describe()}."
    last_fork = max(readiness.unconfirmed, default=first.fork)
    if last_fork > readiness.missed[-1].fork and last_fork.count_days_left(day) <= WARNING_DAYS:
        # The client's minimum for that fork is unknown, so the latest known release may be too old as well.
        return message, f"Set `{readiness.key}` to a release whose notes name {last_fork.describe()}."
    name, _, tag = readiness.image.partition("@")[0].rpartition(":")
    image = f"{name}:{tag.replace(str(readiness.release), str(readiness.upgrade), 1)}"
    published = find_compatibility_range("image", name.removeprefix("docker.io/"))
    if published and not published.includes(readiness.upgrade.numbers):
        release = f"{readiness.client} {readiness.upgrade}"
        return (
            message,
            f"Build an image of {release} or later, and set `{readiness.key}`; see docs/bring-up.md.",
        )
    return message, f"Set `{readiness.key}` to {image} or later."


def _describe_unknown(readiness: ForkReadiness, day: date) -> tuple[str, str]:
    """Return what is unknown, and how to make it known."""
    if readiness.fork is None:
        message = f"the forks of {readiness.network} are unknown"
        return message, f"For each fork, {_ADD_ROW}."
    fork = readiness.find_uncertain_fork(day) or readiness.fork
    if readiness.client and readiness.release and readiness.release.is_exact:
        message = f"{readiness.client} {readiness.release} is not known to have {fork.describe(day)}"
        row = {
            "chain": fork.chain,
            "network": fork.network,
            "fork": fork.name,
            "date": fork.when,
            "client": readiness.client,
            "minimum": str(readiness.release),
        }
        row_text = json.dumps(row, ensure_ascii=False)
        return message, f"If its release notes name that fork, add this row to the spec's `forks`: {row_text}"
    if not readiness.image:
        cause = f"`{readiness.key}` is not stated"
    elif not readiness.client:
        cause = f"the name of {readiness.image} is not that of a known client"
    else:
        cause = f"the tag of {readiness.image} does not name one release"
    return (
        f"support for {fork.describe(day)} is unknown, because {cause}",
        f"Set `{readiness.key}` to an image with the client's name and version. Or check its release yourself, "
        "and add `chain-forks-unknown` to `accepted-risks`.",
    )


@review_rule("image-not-published", sources=["https://github.com/anza-xyz/agave/pull/10479"])
def check_image_not_published(topology: Topology) -> Iterator[Finding]:
    """Flag image versions that the vendor does not publish."""
    for workload in topology.workloads:
        repository = workload.image.partition("@")[0].rpartition(":")[0].removeprefix("docker.io/")
        version = parse_image(workload.image)[1]
        row = find_compatibility_range("image", repository, topology)
        if row is None or not version or row.includes(version) or not is_specified(workload, "image"):
            continue
        yield report_error(
            (workload.name,),
            f"{workload.name} uses {workload.image}, "
            f"but {repository} has no images after {format_version(row.highest)}",
            "The pod will be stuck in ImagePullBackOff, which blocks bring-up.",
            f"workloads {workload.name}: image {workload.image}; source: {row.source}",
            "Build the image, push it to your registry and update `image`; see docs/bring-up.md.",
        )


@review_rule(
    "etcd-too-old",
    sources=[
        "https://kubernetes.io/docs/tasks/administer-cluster/configure-upgrade-etcd/",
        "https://github.com/kubernetes/kubernetes/pull/124465",
        "https://docs.siderolabs.com/talos/v1.14/getting-started/what's-new-in-talos",
    ],
)
def check_etcd_too_old(topology: Topology) -> Iterator[Finding]:
    """Flag a pinned etcd version that Kubernetes or Talos no longer supports."""
    pinned_version = parse_version(topology.versions.etcd)
    talos = parse_version(topology.versions.talos)
    rows = [
        row
        for row in load_compatibility_ranges(topology)
        if row.dependency == "etcd" and row.version <= talos and not row.includes(pinned_version)
    ]
    if not pinned_version or not rows:
        return
    row = max(rows, key=lambda row: row.lowest)
    required_by = f"Talos {format_version(row.version)}" if row.subject == "talos" else "Kubernetes"
    for group in find_etcd_groups(topology):
        yield report_warning(
            (group.name,),
            f"etcd {topology.versions.etcd} is older than {format_version(row.lowest)}, the minimum for {required_by}",
            "Older etcd releases lack features that Talos and the API server need; some lose or corrupt data.",
            f"versions: etcd {topology.versions.etcd}; source: {row.source}",
            "Remove `versions.etcd` to use the version bundled with Talos.",
            edit=set_settings("versions", etcd=""),
        )


@review_rule(
    "kubernetes-talos-mismatch",
    sources=[
        "https://docs.siderolabs.com/talos/v1.13/getting-started/support-matrix",
        "https://github.com/siderolabs/terraform-provider-talos/issues/228",
        "https://github.com/siderolabs/talos/issues/11198",
    ],
)
def check_kubernetes_talos_mismatch(topology: Topology) -> Iterator[Finding]:
    """Flag a Kubernetes version outside the six minor releases that the Talos version supports."""
    versions = topology.versions
    talos = parse_version(versions.talos)[:2]
    kubernetes = parse_version(versions.kubernetes)[:2]
    rows = {row.version: row for row in list_compatibility_ranges("talos", "kubernetes", topology)}
    machines = tuple(machine.name for machine in topology.machines)
    reason = "Talos checks the Kubernetes version before starting or upgrading it, and supports only tested releases."
    evidence = f"versions: talos {versions.talos}, kubernetes {versions.kubernetes}; "
    row = rows.get(talos)
    if row is None:
        yield report_info(
            machines,
            f"meshlab has no Kubernetes compatibility data for Talos {versions.talos}",
            reason,
            evidence
            + f"meshlab has data for Talos {format_version(min(rows))} to {format_version(max(rows))}",
            "Check the support matrix in the documentation of that Talos release.",
        )
    elif not row.includes(kubernetes):
        # An importer records an assumed version in the `gaps` of an arbitrary component.
        is_assumed = any(
            not is_specified(component, key)
            for component in topology
            for key in ("talos", "kubernetes", "versions")
        )
        managed = find_compatibility_range("meshlab", "talos", topology)
        assert managed is not None
        compatible_versions = [
            format_version(version)
            for version, other in sorted(rows.items())
            if other.includes(kubernetes) and managed.includes(version)
        ]
        fix = f"Use Kubernetes {format_version(row.highest)}"
        fix += f", or Talos {' or '.join(compatible_versions)}." if compatible_versions else "."
        if talos < managed.lowest:
            fix += f" `meshlab plan` needs Talos {format_version(managed.lowest)} or later."
        yield report(
            "info" if is_assumed else "error",
            machines,
            f"Talos {versions.talos} does not support Kubernetes {versions.kubernetes}, "
            f"only {format_version(row.lowest)} to "
            f"{format_version(row.highest)}" + ("; one of the two versions is assumed" if is_assumed else ""),
            reason,
            evidence + f"data/versions.csv: {row.source}",
            fix=fix,
        )


@review_rule(
    "omni-asks-through-masters",
    sources=[
        "https://github.com/siderolabs/omni/issues/2256",
        "https://github.com/siderolabs/omni/pull/2507",
    ],
)
def check_omni_worker_access(topology: Topology) -> Iterator[Finding]:
    """Flag Omni versions that reach machines through control-plane nodes instead of directly."""
    omni = topology.orchestrator
    version = topology.versions.omni
    parsed_version = parse_version(version)
    if omni is None or not parsed_version or parsed_version >= OMNI_DIRECT_ACCESS_VERSION:
        return
    yield report_warning(
        (omni.name,),
        f"Omni {version} proxies through control-plane nodes in turn; if one is down, healthy nodes appear down",
        "Requests through the failed node time out, so operations that need the healthy nodes are refused.",
        f"versions: omni {version}; since 1.7 Omni contacts each machine directly",
        "Upgrade Omni to 1.7 or later; `meshlab review --to omni=1.7` lists the steps."
        if omni.hosted == "self"
        else "Remove `versions.omni`, because Sidero Labs upgrades the hosted Omni.",
    )


@review_rule("talos-lacks-security-fixes", sources=["https://github.com/siderolabs/talos/releases"])
def check_talos_security_fixes(topology: Topology) -> Iterator[Finding]:
    """Flag a patch release of Talos that predates a known security fix of its minor version."""
    version = parse_version(topology.versions.talos)
    for row in list_compatibility_ranges("security", "talos", topology):
        if row.version == version[:2] and not row.includes(version):
            fixed = format_version(row.lowest)
            yield report_warning(
                tuple(machine.name for machine in topology.machines),
                f"Talos {format_version(version)} lacks the security fixes of {fixed}",
                why="The fixes are public, so an attacker can find what they close.",
                evidence=f"versions: talos {topology.versions.talos}; {row.source}",
                fix=f"Set `versions.talos` to v{fixed} or later. For a running cluster, then run `apply --upgrade`.",
            )


@review_rule(
    "firewall-blocks-omni-tunnel", sources=["https://github.com/siderolabs/talos/releases/tag/v1.14.8"]
)
def check_firewall_blocks_omni_tunnel(topology: Topology) -> Iterator[Finding]:
    """Flag a Talos firewall that drops Omni's connections if SideroLink runs through its gRPC tunnel."""
    row = find_compatibility_range("omni-tunnel", "talos", topology)
    version = parse_version(topology.versions.talos)
    if topology.orchestrator is None or row is None or row.includes(version):
        return
    firewalls = EffectiveFirewalls(topology)
    if names := tuple(machine.name for machine in topology.machines if firewalls.blocks_by_default(machine)):
        yield report_warning(
            names,
            f"with Omni's gRPC tunnel, the firewall of Talos {format_version(version)} cuts off {join_names(names)}",
            why="That firewall does not trust the tunnel's interface, and Omni does not roll a first config back. The "
            "boot media or Omni can turn the tunnel on, so the spec does not show whether it is used.",
            evidence=f"versions: talos {topology.versions.talos}; the default action is block",
            fix=f"Use Talos {format_version(row.lowest)} or later.",
        )


@review_rule(
    "raft-without-pre-vote",
    sources=[
        "https://github.com/hashicorp/raft/pull/530",
        "https://github.com/hashicorp/vault/pull/28218",
        "https://blog.cloudflare.com/a-byzantine-failure-in-the-real-world/",
    ],
)
def check_raft_without_pre_vote(topology: Topology) -> Iterator[Finding]:
    """Flag Raft groups without pre-vote, in which a reconnecting member forces a healthy leader to step down."""
    for group in topology.raft_groups:
        reason = "" if group.prevote else "prevote false"
        reason = reason or _describe_outdated_vault(topology, group)
        if not reason or len(group.voters) < 2:
            continue
        yield report_warning(
            (group.name, *group.voters),
            f"{group.name} runs without Raft pre-vote: {reason}",
            "Without pre-vote, a partitioned member keeps raising its Raft term, and forces a "
            "healthy leader to step down when it returns. "
            "One bad link out of three can prevent stable leadership.",
            f"raft-groups {group.name}: {reason}",
            "Use a version with pre-vote enabled: OpenBao 2.1+, Vault 1.18+ or etcd 3.5+.",
            edit=None if group.prevote else set_fields(group, prevote=True),
        )


def _describe_outdated_vault(topology: Topology, group: RaftGroup) -> str:
    """Describe a Vault image in the group that predates pre-vote, or return "" if there is none."""
    for workload in topology.workloads:
        name, version = parse_image(workload.image)
        if workload.group != group.name or not version or not is_specified(workload, "image"):
            continue
        row = find_compatibility_range("pre-vote", name, topology)
        if row and not row.includes(version):
            return f"{workload.image} is older than {name} {format_version(row.lowest)}"
    return ""
