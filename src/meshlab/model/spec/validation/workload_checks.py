"""Consistency checks for the workloads and hosts of a spec.

Each rule yields `SpecViolation(path, message, hint, related_paths)`. A path is the keys and list indices that lead to a
value. A violation is dropped if schema recovery has put a placeholder at one of its `related_paths`.
"""

import csv
from collections import Counter
from collections.abc import Collection, Iterator

from meshlab.base.messages.suggestions import suggest_names
from meshlab.model.constraints import TOPOLOGY_KEYS
from meshlab.model.data_files import read_bundled_csv
from meshlab.model.hints import suggest_or
from meshlab.model.platform.platform import WORKERS
from meshlab.model.platform.profiles import NO_SOFTWARE, load_bundled_profiles
from meshlab.model.profiles import CHAINS
from meshlab.model.profiles.clients import compose, list_deployable_clients
from meshlab.model.profiles.options import get_key
from meshlab.model.spec.schemas.cluster import Spec
from meshlab.model.spec.schemas.constraints import MAX_PODS
from meshlab.model.spec.schemas.workloads import ApplicationSpec, WorkloadSpec
from meshlab.model.spec.validation.source_map import KeyPath
from meshlab.model.spec.validation.violation import SpecViolation

CHAIN_KEYS = (
    "files",
    "run-as-user",
    "expose",
    "extra-ports",
    "initial-data",
    "requests-per-second",
    "max-requests-per-second",
    "planned-restarts",
    "client",
    "software-faults",
    "bad-changes",
    "dns-outages",
    "service-time",
    "request-timeout",
    "survives",
    "max-load",
    "max-latency",
    "daily-low",
    "response-size",
    "queueing",
    "abandoned-requests",
    "request-retries",
    "connections",
    "proxy",
)


def iter_workloads(spec: Spec) -> Iterator[tuple[KeyPath, ApplicationSpec]]:
    """Yield every workload of both sections with its path."""
    for section, workloads in (("workloads", spec.workloads), ("applications", spec.applications)):
        for i, workload in enumerate(workloads):
            yield (section, i), workload


def check_pod_counts(spec: Spec) -> Iterator[SpecViolation]:
    """No count exceeds the replicas, and the cluster stays within the Kubernetes pod limit."""
    total = 0
    part_pods: Counter[str] = Counter()
    for _, workload in iter_workloads(spec):
        part_pods[workload.part_of] += workload.replicas
    for path, workload in iter_workloads(spec):
        replicas = (
            len(spec.machines)
            if workload.controller == "daemonset"
            else max(workload.replicas, len(workload.machines))
        )
        for key, count, limit in (
            ("min-ready", workload.min_ready, replicas + part_pods[workload.name]),
            ("unscheduled", workload.unscheduled, replicas),
        ):
            if key == "min-ready" and getattr(workload, "role", None) in CHAINS:
                continue  # It applies to the chain's whole Service: see `check_chain_services`.
            if count > max(limit, 1):
                message = f"`{key}` of {workload.name} is {count}, which exceeds its replica count of {limit}"
                yield SpecViolation((*path, key), message, f"lower `{key}`", ((*path, "replicas"),))
        if total <= MAX_PODS < total + replicas:  # Report only the workload that crosses the limit.
            yield SpecViolation(
                path, f"the cluster exceeds the Kubernetes limit of {MAX_PODS:,} pods", "lower `replicas`"
            )
        total += replicas


def check_unready_pods(spec: Spec) -> Iterator[SpecViolation]:
    """A pod that is not Ready is on one of its workload's machines."""
    for path, workload in iter_workloads(spec):
        for key, machines in (("not-ready", workload.not_ready), ("not-started", workload.not_started)):
            for i, machine in enumerate(machines):
                if machine and machine not in workload.machines:
                    message = f"`{key}` of {workload.name} lists {machine}, which runs none of its pods"
                    yield SpecViolation(
                        (*path, key, i), message, "name one of its `machines`", ((*path, "machines"),)
                    )


def check_disruption_budgets(spec: Spec) -> Iterator[SpecViolation]:
    """Kubernetes rejects a disruption budget with both limits. For one with neither, see `blocked`."""
    for path, workload in iter_workloads(spec):
        budget = workload.disruption_budget
        budget_path = (*path, "disruption-budget")
        if budget and (budget.min_available is None) == (budget.max_unavailable is None):
            message = f"the disruption budget of {workload.name} needs exactly one limit"
            yield SpecViolation(
                budget_path, message, "set either `min-available` or `max-unavailable`", (budget_path,)
            )


def check_profile_settings(spec: Spec) -> Iterator[SpecViolation]:
    """A forgotten `role` must not turn Vault or a blockchain node into an ordinary application."""
    for i, workload in enumerate(spec.workloads):
        keys = [
            key
            for key in ("group", "mode", "chain_network", "seal", "audit_devices")
            if getattr(workload, key)
        ]
        if keys and not workload.role:
            message = f"{workload.name} sets `{keys[0].replace('_', '-')}`, but 'role' is missing"
            yield SpecViolation(("workloads", i), message, "add it", (("workloads", i, "role"),))
        if workload.role and not workload.replicas and not workload.machines:
            yield SpecViolation(
                ("workloads", i, "replicas"), f"{workload.name} has no replicas", "set at least 1"
            )


def check_chain_settings(spec: Spec) -> Iterator[SpecViolation]:
    """Only a chain has client settings, and these leave alone the options that meshlab depends on."""
    for i, workload in enumerate(spec.workloads):
        path: KeyPath = ("workloads", i)
        names = (workload.client, workload.consensus_client)
        images = (workload.image, workload.consensus_image)
        clients = compose(workload.role, names, images).containers if workload.role in CHAINS else ()
        client_by_key = {"consensus-args" if client.is_consensus else "args": client for client in clients}
        yield from _check_misplaced_keys(path, workload, client_by_key.keys())
        yield from _check_chain_limits(path, workload)
        yield from _check_client_names(path, workload)
        for key, client in client_by_key.items():
            reasons = {get_key(option): reason for option, reason in client.reserved_options.items()}
            if spec.monitoring and client.metrics:
                reasons |= dict.fromkeys(map(get_key, client.metrics.options), "`monitoring` sets it")
            for option, _ in getattr(workload, key.replace("-", "_")):
                if reason := reasons.get(get_key(option)):
                    message = f"{workload.name} cannot change {option}: {reason}"
                    yield SpecViolation((*path, key, option), message, f"remove it from `{key}`")


def _check_misplaced_keys(
    path: KeyPath, workload: WorkloadSpec, argument_keys: Collection[str]
) -> Iterator[SpecViolation]:
    """`argument_keys` has ``args`` or ``consensus-args`` for each client that the workload runs."""
    consensus_keys = ("consensus-client", "consensus-memory-share")
    allowed = set(argument_keys)
    if argument_keys:
        allowed.update(CHAIN_KEYS)
    if "consensus-args" in argument_keys:
        allowed.update(consensus_keys)
    for key in ("args", "consensus-args", *consensus_keys, *CHAIN_KEYS):
        field = key.replace("-", "_")
        if key not in allowed and getattr(workload, field) != type(workload).model_fields[field].default:
            owner = "a chain with a consensus client" if key.startswith("consensus") else "a chain"
            message = f"{workload.name} sets `{key}`, which only {owner} has"
            hint = "remove it" if workload.role else "add the chain's `role`, or remove it"
            yield SpecViolation((*path, key), message, hint, ((*path, "role"),))


def _check_chain_limits(path: KeyPath, workload: WorkloadSpec) -> Iterator[SpecViolation]:
    if "max_requests_per_second" in workload.model_fields_set and not workload.max_requests_per_second:
        yield SpecViolation(
            (*path, "max-requests-per-second"),
            f"`max-requests-per-second` of {workload.name} is 0, so no replica could serve a request",
            "set one replica's measured limit, or remove the key if that is unknown",
        )
    if workload.consensus_memory_share and not 0.05 <= workload.consensus_memory_share <= 0.95:
        message = f"`consensus-memory-share` of {workload.name} leaves a client almost no memory"
        yield SpecViolation((*path, "consensus-memory-share"), message, "set 5% to 95%")
    if workload.request_timeout == 0:
        message = f"`request-timeout` of {workload.name} is 0, so every request would fail"
        yield SpecViolation((*path, "request-timeout"), message, "set a duration such as 30s")
    if workload.max_load is not None and workload.max_load < 0.01:
        message = f"`max-load` of {workload.name} is below 1%, so a replica could serve almost nothing"
        yield SpecViolation((*path, "max-load"), message, "set a share such as 80%")
    if workload.max_latency == 0:
        message = f"`max-latency` of {workload.name} is 0, so every request would be too slow"
        yield SpecViolation((*path, "max-latency"), message, "set a duration such as 500ms")


def _check_client_names(path: KeyPath, workload: WorkloadSpec) -> Iterator[SpecViolation]:
    """A misspelled client would count as a second one, which hides the faults that its replicas share."""
    role = workload.role
    for key, name, parts in (
        ("client", workload.client, (role, f"{role}/execution")),
        ("consensus-client", workload.consensus_client, (f"{role}/consensus",)),
    ):
        if not name or role not in CHAINS:
            continue
        rows = csv.DictReader(read_bundled_csv("clients.csv").splitlines())
        known = [row["client"] for row in rows if row["part"] in parts]
        is_consensus = key == "consensus-client"
        deployable = (item for item in list_deployable_clients(role) if item.is_consensus == is_consensus)
        known += [client.program for client in deployable if client.program not in known]
        if known and name not in known:
            hint = f"use one of: {', '.join(suggest_names(name, known)[:1] or known)}"
            yield SpecViolation((*path, key), f"{workload.name} has the unknown `{key}` {name!r}", hint)


def check_topology_keys(spec: Spec) -> Iterator[SpecViolation]:
    """A misspelled short name would be taken for a label that no node has, which disables anti-affinity."""
    known_keys = {*TOPOLOGY_KEYS, *(key for machine in spec.machines for key, _ in machine.labels)}
    for path, workload in iter_workloads(spec):
        for key in ("affinity", "anti-affinity", "spread"):
            for term in getattr(workload, key.replace("-", "_")):
                name = term.topology
                if name in known_keys or "/" in name:
                    continue
                if hint := suggest_or("node" if name == "hostname" else name, TOPOLOGY_KEYS):
                    yield SpecViolation((*path, key), f"unknown topology {name!r}", hint, ((*path, key),))


def check_platform_profiles(spec: Spec) -> Iterator[SpecViolation]:
    """Profile names are unique, and every reference to a profile has a target."""
    references: list[tuple[KeyPath, str]] = []
    names: set[str] = set()
    for i, profile in enumerate(spec.profiles):
        if profile.name in names or profile.name in (NO_SOFTWARE, WORKERS):
            message = f"the profile name {profile.name!r} is already in use"
            yield SpecViolation(("profiles", i, "name"), message, "choose another name")
        if not all(selector.strip(" *") for selector in profile.selectors):
            message = f"an empty selector makes every workload a {profile.name}"
            yield SpecViolation(("profiles", i, "selectors"), message, "name a label")
        names.add(profile.name)
        references.append((("profiles", i, "operator"), profile.operator))
        references += [(("profiles", i, "needs", j), name) for j, name in enumerate(profile.needs)]
        for j, name in enumerate(profile.stored_on):
            if name != WORKERS:
                references.append((("profiles", i, "stored-on", j), name))
    for path, workload in iter_workloads(spec):
        if workload.software != NO_SOFTWARE:
            references.append(((*path, "software"), workload.software))
    for path, name in references:
        if name and name not in names and name not in load_bundled_profiles():
            hint = suggest_or(name, [*names, *load_bundled_profiles()], "define it under `profiles`")
            yield SpecViolation(path, f"unknown profile {name!r}", hint)


def check_platform_settings(spec: Spec) -> Iterator[SpecViolation]:
    """A leader is one of the workload's pods, replica counts have a driver, and `part-of` names a main workload."""
    main_names = {w.name for _, w in iter_workloads(spec) if not w.part_of and not getattr(w, "role", None)}
    for path, workload in iter_workloads(spec):
        if workload.leader and workload.leader not in workload.machines:
            message = f"the leader of {workload.name} is on {workload.leader}, which runs none of its pods"
            yield SpecViolation(
                (*path, "leader"), message, "name one of its `machines`", ((*path, "machines"),)
            )
        if workload.part_of and (workload.part_of not in main_names or getattr(workload, "role", None)):
            message = f"{workload.name} cannot be part of {workload.part_of!r}"
            hint = "name an application that has no `part-of` itself; a workload with a `role` has no parts"
            yield SpecViolation((*path, "part-of"), message, hint)
        if getattr(workload, "role", None) and workload.software:
            message = f"{workload.name} has both a `role` and `software`"
            yield SpecViolation((*path, "software"), message, "remove `software`")
        if workload.storage_replicas and not workload.storage_driver:
            message = f"{workload.name} sets `storage-replicas`, but no driver keeps them"
            yield SpecViolation((*path, "storage-replicas"), message, "set `storage-driver`")
        for i, volume in enumerate(workload.extra_volumes):
            if volume.replicas and not volume.driver:
                message = f"volume {volume.name} sets `replicas`, but no driver keeps them"
                yield SpecViolation((*path, "extra-volumes", i, "replicas"), message, "set `driver`")


def check_host_sites(spec: Spec) -> Iterator[SpecViolation]:
    """The machines of one hypervisor cannot be in different sites."""
    site_by_zone = {zone.name: site.name for site in spec.sites for zone in site.zones}
    site_by_host: dict[str, str] = {}
    for i, machine in enumerate(spec.machines):
        site = machine.site or site_by_zone.get(machine.zone or "")
        if machine.host and site and site_by_host.setdefault(machine.host, site) != site:
            message = f"host {machine.host} has machines in both {site_by_host[machine.host]} and {site}"
            yield SpecViolation(("machines", i, "host"), message, "give each hypervisor its own name")


RULES = (
    check_pod_counts,
    check_unready_pods,
    check_disruption_budgets,
    check_profile_settings,
    check_chain_settings,
    check_topology_keys,
    check_platform_profiles,
    check_platform_settings,
    check_host_sites,
)
