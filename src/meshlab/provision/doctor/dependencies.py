"""Try the servers outside the cluster that the chain replicas need: archives, checkpoints, entry points, boot nodes.

The requests come from the operator's computer, which may reach other hosts than the pods do. So a server that does
not answer is `unknown`, and every result says where it was tried from.
"""

from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from meshlab.base.messages.sanitize import join_truncated
from meshlab.live.checks import CheckResult
from meshlab.live.initial_data import REQUEST_TIMEOUT_S
from meshlab.live.outside_hosts import OutsideHost
from meshlab.live.registry import is_loopback
from meshlab.model.chains.replicas import ChainReplica, list_replicas
from meshlab.model.profiles.deployment import OutsideDependency
from meshlab.provision.manifests.chains import build_stateful_set
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.state.connections import KUBECONFIG
from meshlab.provision.systems.chains.archives import ReplicaArchive
from meshlab.provision.systems.chains.running import DeployedReplica
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.images import get_offline_reason

_THREADS = 16
_NODES_FIX = "make sure that the nodes can reach it"


@dataclass(frozen=True)
class _Option:
    """The servers that one option of a workload's client names. Any one of them is enough.

    `hosts` has None for an address without a TCP endpoint.
    """

    workload: str
    dependency: OutsideDependency
    hosts: Sequence[OutsideHost | None]

    @property
    def check_id(self) -> str:
        return f"outside.{self.dependency.program}.{self.dependency.option.lstrip('-')}/{self.workload}"


def check_outside_dependencies(context: OperationContext, builder: PlanBuilder) -> Iterator[CheckResult]:
    """Try each server once. Emulated clients need none, and an offline check tries only those on loopback."""
    if not context.target.real:
        return
    offline_reason = get_offline_reason(context.target)

    def may_try(host: OutsideHost | None) -> bool:
        return not offline_reason or host is None or is_loopback(f"//{host}")

    # One replica of each workload stands for all of them.
    replicas = [
        replica
        for workload in builder.list_chain_workloads()
        for replica in list_replicas(builder.topology, workload)[:1]
    ]
    options = [option for replica in replicas for option in _list_options(replica)]
    untried = [option.check_id for option in options if not all(map(may_try, option.hosts))]
    options = [option for option in options if option.check_id not in untried]
    hosts = list({host for option in options for host in option.hosts if host})
    with ThreadPoolExecutor(_THREADS, "outside") as pool:
        archive_checks = []
        for archive in filter(None, map(_find_archive, replicas)):
            if offline_reason and not is_loopback(archive.url):
                untried.append(_get_archive_check_id(archive))
            else:
                cluster_exists = KUBECONFIG in context.secret_store
                archive_checks.append(pool.submit(_check_archive, archive, cluster_exists))
        answers = pool.map(lambda host: host.find_problem(REQUEST_TIMEOUT_S), hosts)
        problems = dict(zip(hosts, answers, strict=True))
    yield from (check.result() for check in archive_checks)
    yield from (_summarize(option, problems) for option in options)
    if untried:
        detail = f"not tried, because {offline_reason}: {', '.join(untried)}"
        yield CheckResult("outside.unchecked", "unknown", detail, "make sure that the nodes can reach them")


def _list_options(replica: ChainReplica) -> list[_Option]:
    hosts: dict[OutsideDependency, list[OutsideHost | None]] = {}
    for dependency in replica.configuration.dependencies:
        value = dependency.address.replace("$$", "$")  # It is escaped for the kubelet.
        addresses = [value] if value.startswith(("http://", "https://")) else value.split(",")
        option = dependency._replace(address="")  # An option may be given several times.
        hosts.setdefault(option, []).extend(OutsideHost.parse(address.strip()) for address in addresses)
    return [_Option(replica.workload.name, dependency, found) for dependency, found in hosts.items()]


def _summarize(option: _Option, problems: dict[OutsideHost, str]) -> CheckResult:
    hosts = list(filter(None, option.hosts))
    answering = [str(host) for host in hosts if not problems[host]]
    failures = [f"{host} ({problems[host]})" for host in hosts if problems[host]]
    parts = []
    if answering:
        parts.append(f"reached {join_truncated(answering, 2)}")
    if failures:
        parts.append(f"could not use {join_truncated(failures, 3)}")
    details = [f"this computer {', but '.join(parts)}"] if parts else []
    if skipped := len(option.hosts) - len(hosts):
        details.append(f"{skipped} of {len(option.hosts)} addresses not tried, for lack of a TCP port")
    if answering:
        return CheckResult(option.check_id, "pass", "; ".join(details))
    dependency = option.dependency
    details.append(f"{dependency.program} needs one for {dependency.purpose}")
    fix = f"{_NODES_FIX}, or set another {dependency.option}"
    return CheckResult(option.check_id, "unknown", "; ".join(details), fix)


def _find_archive(replica: ChainReplica) -> ReplicaArchive | None:
    return ReplicaArchive.find(DeployedReplica(build_stateful_set(replica)), replica.volumes[0].size)


def _get_archive_check_id(archive: ReplicaArchive) -> str:
    return f"outside.initial-data/{archive.workload}"


def _check_archive(archive: ReplicaArchive, cluster_exists: bool) -> CheckResult:
    """A defect stops a new cluster's bring-up. A running replica needs its archive only for a resync."""
    check_id, remote = _get_archive_check_id(archive), archive.inspect()
    if defect := archive.find_defect(remote):
        detail, _, fix = defect.partition(". ")
        return CheckResult(
            check_id, "unknown" if cluster_exists else "fail", f"from this computer, {detail}", fix
        )
    if remote.error:
        detail = f"this computer could not read {archive.subject} ({remote.error})"
        return CheckResult(check_id, "unknown", detail, f"{_NODES_FIX}, or correct `initial-data`")
    return CheckResult(check_id, "pass", f"this computer read the start of {archive.subject}")
