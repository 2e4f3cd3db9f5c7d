"""The rules that tell whether each replica follows its chain, and whether a Service has enough that do."""

import json
from collections.abc import Iterator, Sequence
from functools import partial

from meshlab.base.units import humanize_duration
from meshlab.model.alerts.rules import (
    ABOUT_POD,
    CLUSTER_LABEL,
    MINUTE_S,
    OUTAGE_S,
    SCRAPE_INTERVAL_S,
    TRIAGE,
    Rule,
    build_alert,
    format_job,
    format_selector,
    get_metric_name,
)
from meshlab.model.chains.recovery import find_slow_sync_parameter
from meshlab.model.chains.replicas import NAMESPACE, ChainReplica
from meshlab.model.chains.states import get_finality_limit
from meshlab.model.data_files import load_chain_parameters
from meshlab.model.platform.chain_service import ChainService
from meshlab.model.profiles import CHAINS
from meshlab.model.profiles.deployment import ChainDeployment
from meshlab.model.tables.metrics import find_metric
from meshlab.model.topology import Topology

_REBOOT_S = 300
_SYNC_WINDOW_S = 300


def has_metrics(replica: ChainReplica) -> bool:
    """Return whether Prometheus can read a replica's height, from its client or from the user's exporter."""
    monitoring = replica.monitoring
    if not monitoring or not reports_height(replica.deployment):
        return False
    return not replica.deployment.exporter or replica.role in monitoring.exporters


def reports_height(deployment: ChainDeployment) -> bool:
    """Return whether the metric table has the height of every program that is scraped. All chain alerts need it."""
    programs = _list_programs(deployment)
    return bool(programs) and all(find_metric(program, "height") for program in programs)


def iter_chain_rules(
    topology: Topology, service: ChainService, replicas: Sequence[ChainReplica]
) -> Iterator[Rule]:
    """Yield the rules of one workload's replicas. The alerts on the whole Service go with its main workload."""
    yield from _iter_records(topology, service, replicas)
    yield from _iter_replica_alerts(topology, replicas[0])
    if replicas[0].workload.name == service.main.name:
        yield from _iter_service_alerts(topology, service)


def _select_scraped(topology: Topology, replica: ChainReplica, *matchers: str) -> str:
    """Return the selector of the series that are scraped from a replica's workload."""
    labels = {
        CLUSTER_LABEL: topology.name,
        "job": format_job(replica.role),
        "workload": replica.workload.name,
    }
    return format_selector(labels, *matchers)


def _list_recorded(topology: Topology, *workloads: str) -> list[str]:
    """Return the recorded series of some workloads: info, height, synced and has_synced."""
    names = "|".join(name.replace(".", "[.]") for name in workloads)
    selector = format_selector({CLUSTER_LABEL: topology.name}, f"workload=~{json.dumps(names)}")
    return [f"meshlab:replica_{series}{selector}" for series in ("info", "height", "synced", "has_synced")]


def get_turn_s(role: str) -> int:
    """Return how long a replica may be out for its turn in a rollout: a reboot, a slow restart and the catch-up."""
    parameters = load_chain_parameters(role)
    down_s = _REBOOT_S + float(parameters[f"{role}.warm-restart"].high)
    blocks_per_s = parameters[f"{role}.catch-up"].value.quantile(0.5)
    speed = blocks_per_s * CHAINS[role].block_interval  # relative to the chain's
    return round(down_s * speed / (speed - 1) / MINUTE_S) * MINUTE_S


def get_replica_labels(topology: Topology, replica: ChainReplica) -> dict[str, str]:
    return {
        "workload": replica.workload.name,
        "replica": replica.name,
        "namespace": NAMESPACE,
        "pod": replica.pod,
        "node": replica.machine,
        "network": replica.network,
        "site": topology.machine(replica.machine).site,
    }


def _list_programs(deployment: ChainDeployment) -> list[str]:
    """Return the programs that are scraped for a replica. The first one reports the chain's height."""
    endpoints = (deployment.exporter, *(client.metrics for client in deployment.containers))
    return [endpoint.program for endpoint in endpoints if endpoint]


def _iter_head_ages(replica: ChainReplica, selector: str) -> Iterator[str]:
    """Yield an expression for the head's age in seconds, for each way in which the programs report it."""
    block_s = CHAINS[replica.role].block_interval
    for program in _list_programs(replica.deployment):
        if metric := find_metric(program, "head-time"):
            yield f"timestamp({metric.name}{selector}) - {metric.name}{selector} * {metric.scale:g}"
        if metric := find_metric(program, "lag"):
            yield f"{metric.name}{selector} * {block_s:g}"
        if metric := find_metric(program, "network-height"):
            yield f"({metric.name}{selector} - {get_metric_name(program, 'height')}{selector}) * {block_s:g}"


def _iter_faults(topology: Topology, replica: ChainReplica) -> Iterator[str]:
    """Yield an expression for each sign that a replica does not follow its chain although its height advances."""
    role, limit_s = replica.role, replica.max_head_age_s
    select = partial(_select_scraped, topology, replica)
    scraped = select()
    programs = _list_programs(replica.deployment)
    for age in _iter_head_ages(replica, scraped):
        yield f"{age} >= {limit_s}"
    for program in programs:
        if metric := find_metric(program, "finalized"):
            # A network that has never finalized reports 0.
            finalized = metric.name + scraped
            yield f"({finalized} > 0) == {finalized} offset {get_finality_limit(role)}s"
        if metric := find_metric(program, "verdicts"):
            # Lighthouse has no gauge for an optimistic head, but counts the execution client's answers.
            others, valid = (
                f"increase({metric.name}{select(status)}[{limit_s + SCRAPE_INTERVAL_S}s]) > 0"
                for status in ('status!="valid"', 'status="valid"')
            )
            yield f"{others} unless on (replica) {valid}"
    height = get_metric_name(programs[0], "height") + scraped
    for consensus in programs[1:]:
        # Each change of the consensus client's head is at least one block, however many slots were missed.
        offered = (
            f"max by (replica) (changes({get_metric_name(consensus, 'height')}{scraped}[{_SYNC_WINDOW_S}s]))"
        )
        imported = f"max by (replica) ({height} - {height} offset {_SYNC_WINDOW_S}s)"
        yield f"({offered} - {imported}) * {CHAINS[role].block_interval:g} > {limit_s}"


def _iter_records(
    topology: Topology, service: ChainService, replicas: Sequence[ChainReplica]
) -> Iterator[Rule]:
    """Yield the recorded series of one workload's replicas.

    A replica is synced if it is past the height that any of its Service had one head age limit ago, and shows none of
    `_iter_faults`. That needs no head time, which geth lacks. A replica's first sync lasts until it has
    been synced once, which a series remembers by referring to its own last value.
    """
    first, limit_s = replicas[0], service.max_head_age_s
    scraped = _select_scraped(topology, first)
    info, height, synced, has_synced = _list_recorded(topology, first.workload.name)
    _, service_heights, _, _ = _list_recorded(topology, *service.workload_names)
    programs = _list_programs(first.deployment)
    for replica in replicas:
        labels = get_replica_labels(topology, replica)
        yield {"record": "meshlab:replica_info", "expr": "vector(1)", "labels": labels}
    yield {
        "record": "meshlab:replica_height",
        "expr": f"max by (workload, replica) ({get_metric_name(programs[0], 'height')}{scraped})",
    }
    advances = f"{height} > on () group_left () max({service_heights} offset {limit_s + SCRAPE_INTERVAL_S}s)"
    exceptions = "".join(f" unless on (replica) ({fault})" for fault in _iter_faults(topology, first))
    yield {
        "record": "meshlab:replica_synced",
        "expr": f"({info} and on (replica) ({advances}){exceptions}) or 0 * {info}",
    }
    yield {
        "record": "meshlab:replica_has_synced",
        "expr": f"{info} and on (replica) ({synced} == 1 or on (replica) last_over_time({has_synced}[1d]))",
    }


def _iter_service_alerts(topology: Topology, service: ChainService) -> Iterator[Rule]:
    """Yield the alerts on too few synced replicas. One must have been lost, so a first sync fires neither."""
    _, _, synced, has_synced = _list_recorded(topology, *service.workload_names)
    name, needed, turn_s = service.main.name, service.needed, get_turn_s(service.role)
    about_chain = f"{TRIAGE} --about {NAMESPACE}"
    yield build_alert(
        "MeshlabChainDown",
        expr=f"sum by (namespace) ({synced}) < {needed} and on () ({synced} == 0 and {has_synced})",
        for_s=OUTAGE_S,
        summary=f"{name} has no synced replica"
        if needed == 1
        else f"{name} has fewer than {needed} synced replicas",
        description="Its Service cannot answer all requests with current blocks, or Prometheus cannot reach"
        " its replicas.",
        command=about_chain,
        severity="critical",
    )
    if service.replica_count > needed:
        yield build_alert(
            "MeshlabChainOneReplica",
            expr=f"sum by (namespace) ({synced}) == {needed}"
            f" and on () (max_over_time({synced}[{turn_s}s]) == 0 and {has_synced})",
            for_s=MINUTE_S,
            summary=f"{name} has only one synced replica"
            if needed == 1
            else f"{name} has no spare synced replica",
            description=f"Another has been out for more than {humanize_duration(turn_s)}, which is longer"
            " than a rollout needs.",
            command=about_chain,
        )


def _iter_replica_alerts(topology: Topology, first: ChainReplica) -> Iterator[Rule]:
    """Yield the alerts on each replica of the workload that has the replica `first`."""
    role, limit_s = first.role, first.max_head_age_s
    scraped = _select_scraped(topology, first)
    info, height, synced, has_synced = _list_recorded(topology, first.workload.name)
    programs = _list_programs(first.deployment)
    # The margin of 5 % is for the jitter of scrapes.
    catches_up = f"(deriv({height}[2m]) > {1.05 / CHAINS[role].block_interval:.4g})"
    parameters = load_chain_parameters(role)
    yield build_alert(
        "MeshlabReplicaBehind",
        expr=f"{synced} == 0 and on (replica) {height} > 0 unless on (replica) {catches_up}",
        for_s=parameters[f"{role}.warm-restart"].value.quantile(0.5),
        summary="{{ $labels.replica }} on {{ $labels.node }} does not follow its chain",
        description=f"Its head is unverified or {limit_s} s old, or its finalized height stands still. It is"
        " not catching up.",
        command=ABOUT_POD,
    )
    answers = f"(count by (replica) (up{scraped} == 1) >= {len(programs)} and on (replica) {height})"
    # Such a client starts only after a download of hours.
    starts_late = first.workload.initial_data or first.deployment.exporter
    yield build_alert(
        "MeshlabTargetDown",
        expr=f"{has_synced if starts_late else info} unless on (replica) {answers}",
        for_s=get_turn_s(role),
        summary="{{ $labels.replica }} on {{ $labels.node }} reports no metrics",
        description="Its pod is missing, one of its programs is down, or Prometheus cannot reach it.",
        command=ABOUT_POD,
    )
    sync_parameter = find_slow_sync_parameter(first.workload) or f"{role}.resync"
    first_sync_s = 3 * float(parameters[sync_parameter].high)
    yield build_alert(
        "MeshlabFirstSyncOverdue",
        expr=f"{info} unless on (replica) {has_synced} unless on (replica) {catches_up}",
        for_s=first_sync_s,
        summary="{{ $labels.replica }} on {{ $labels.node }} has never been synced",
        description=f"It has not gained on its chain for {humanize_duration(first_sync_s)}, three times a"
        " slow first sync.",
        command=ABOUT_POD,
    )
