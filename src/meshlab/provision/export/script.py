"""Write an export's `operate.sh`: the bundled script, with the functions that describe one cluster."""

import json
import shlex
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path

from meshlab.model.chains.replicas import list_replicas
from meshlab.model.profiles.deployment import (
    CHAIN_NAMESPACE,
    KIND_LABELS,
    PRIVATE_NETWORK,
    PROBE_FAILURE_THRESHOLD,
    PROBE_PERIOD_S,
)
from meshlab.provision.doctor.safeguards import explain_missing_safeguards
from meshlab.provision.export.record import UNMARKED
from meshlab.provision.manifests import chains, vault
from meshlab.provision.manifests.gitops import EXPORT_ANNOTATION
from meshlab.provision.manifests.monitoring import CERTIFICATE_FILE, MonitoredCluster
from meshlab.provision.manifests.secret_recipes import SecretRecipe
from meshlab.provision.manifests.vault import Manifest
from meshlab.provision.systems.chains.first_pruning import PRUNED_HEIGHT, may_be_unpruned
from meshlab.provision.systems.chains.running import DeployedChains, parse_chains
from meshlab.provision.systems.exported import Export

SCRIPT_FILE = "operate.sh"
_PLACEHOLDER = "# The functions of this cluster\n"
_SYNC_FILE = "sync.sh"
_SYNC_PLACEHOLDER = "# The command sync\n"
_VAULT_SETTLE_S = 10
"""The time for an unsealed server to catch up with the Raft log, as autopilot's `server_stabilization_time` has it."""


def render_script(
    export: Export, objects: Sequence[Manifest], templates: Sequence[str], monitored: MonitoredCluster | None
) -> str:
    """Return the script for these exported objects. `templates` are the digests of those that they may replace."""
    exported = parse_chains(objects)
    stateful_sets = [item for item in objects if item["kind"] == "StatefulSet"]
    services = [*_list_chain_services(export, exported), *_list_vault_services(stateful_sets)]
    replicas = (
        [item.name, item.machine, _format_selector(chains.build_labels(item.role))]
        for item in exported.replicas
    )
    digests = (
        [metadata["namespace"], metadata["name"], metadata["annotations"][EXPORT_ANNOTATION]]
        for metadata in (item["metadata"] for item in stateful_sets)
    )
    missing_safeguards = "\n".join(explain_missing_safeguards(export.topology, export.plan.mode))
    parts = [
        f"REPLICAS={shlex.quote(' '.join(item.name for item in exported.replicas))}\n"
        f"REPLICA_SELECTOR={_format_selector(KIND_LABELS)}\n"
        f"VAULT_SELECTOR={_format_selector(vault.LABELS)}\n"
        f"CHECKED_TEMPLATES={shlex.quote(' '.join(templates))}\n"
        f"MAY_BE_UNPRUNED={shlex.quote(' '.join(_list_unpruned_pods(export, exported)))}\n"
        f"PRUNED_HEIGHT={PRUNED_HEIGHT}\n"
        f"UNMARKED={UNMARKED}\n"
        f"MISSING_SAFEGUARDS={shlex.quote(missing_safeguards)}\n"
        f"CLUSTER={shlex.quote(export.plan.cluster)}\n"
        f"KUBERNETES_VERSION={shlex.quote('v' + export.topology.versions.kubernetes.removeprefix('v'))}\n",
        _format_table("each_service", "NAME NAMESPACE SELECTOR NEEDED SETTLE_S POD...", services),
        _format_table("each_address", "NAME SELECTOR POD...", _list_addresses(exported)),
        _format_table("each_replica", "NAME MACHINE SELECTOR", replicas),
        _format_table("each_stateful_set", "NAMESPACE NAME DIGEST", digests),
        _format_function("create_missing_secrets", _list_secret_commands(export.secrets)),
        _format_function("configure_vault", export.vault_commands),
        _format_function("record_certificate", _list_certificate_commands(monitored)),
    ]
    template = _read_bundled(SCRIPT_FILE).replace(_SYNC_PLACEHOLDER, _render_sync(export))
    return template.replace(_PLACEHOLDER, "\n".join(parts))


def _read_bundled(name: str) -> str:
    return Path(__file__).with_name(name).read_text(encoding="utf-8")


def _render_sync(export: Export) -> str:
    if export.plan.mode == "omni":
        return _read_bundled(_SYNC_FILE)
    return _format_function("sync_machines", ['fail "this export has no template for Omni: see README.md"'])


def _list_chain_services(export: Export, exported: DeployedChains) -> Iterator[list[object]]:
    for service in export.topology.platform.chain_services:
        if replica := next(
            filter(None, (exported.find(service.role, name) for name in service.machines)), None
        ):
            # A Service keeps the names of an earlier export, so it may lack the one that the spec alone gives it.
            names = exported.list_service_names(replica)
            name = min(names, key=lambda name: (name != service.role, name != service.main.name, name))
            pods = [member.pod_name for member in exported.list_members(name)]
            selector = _format_selector(exported.get_selector(name))
            # A replica that imports no block is unready after this time.
            settle_s = service.max_head_age_s + PROBE_PERIOD_S * PROBE_FAILURE_THRESHOLD
            yield [name, CHAIN_NAMESPACE, selector, service.needed, settle_s, *pods]


def _list_unpruned_pods(export: Export, exported: DeployedChains) -> Iterator[str]:
    """Yield the pods that must not stop before they have `PRUNED_HEIGHT`."""
    workloads = (item for item in export.topology.workloads if item.chain_network == PRIVATE_NETWORK)
    for workload in workloads:
        for replica in list_replicas(export.topology, workload):
            deployed = exported.find(replica.role, replica.machine)
            if deployed and may_be_unpruned(replica):
                yield deployed.pod_name


def _list_addresses(exported: DeployedChains) -> Iterator[list[object]]:
    """Yield a row for each name of each chain's Service."""
    for service in exported.services:
        name = service["metadata"]["name"]
        pods = [replica.pod_name for replica in exported.list_members(name)]
        yield [name, _format_selector(exported.get_selector(name)), *pods]


def _list_vault_services(stateful_sets: Iterable[Manifest]) -> Iterator[list[object]]:
    for item in stateful_sets:
        if item["metadata"]["namespace"] == vault.NAMESPACE:
            pods = vault.list_pod_names(item["spec"]["replicas"])
            quorum = len(pods) // 2 + 1
            selector = _format_selector(vault.LABELS)
            yield [vault.STATEFUL_SET, vault.NAMESPACE, selector, quorum, _VAULT_SETTLE_S, *pods]


def _list_secret_commands(secrets: Sequence[SecretRecipe]) -> Iterator[str]:
    for namespace in dict.fromkeys(secret.namespace for secret in secrets):
        yield f"exists {namespace} namespace/{namespace} || kubectl create namespace {namespace}"
    for secret in secrets:
        sources = " ".join(f'--from-file="$work/{file}"' for file in secret.files)
        yield f"if ! exists {secret.namespace} secret/{secret.name}; then"
        yield from (f"  {command}" for command in secret.commands)
        yield f"  kubectl create secret generic {secret.name} --namespace={secret.namespace} {sources}"
        yield "fi"


def _list_certificate_commands(monitored: MonitoredCluster | None) -> Iterator[str]:
    """The script fills in the time, which only the cluster has. JSON is also YAML."""
    if monitored and (rules := monitored.build_certificate_rules("@EXPIRY@")):
        documents = map(json.dumps, rules)
        arguments = [
            vault.TLS_SECRET,
            f"prometheus/{CERTIFICATE_FILE}",
            monitored.monitoring.namespace,
            *documents,
        ]
        yield f"write_expiry_rules {shlex.join(arguments)}"


def _format_selector(labels: Mapping[str, str]) -> str:
    """The keys are sorted as in kubectl's output, with which the script compares a selector."""
    return ",".join(f"{key}={value}" for key, value in sorted(labels.items()))


def _format_table(name: str, columns: str, rows: Iterable[Sequence[object]]) -> str:
    """Return a shell function that calls its argument once with each row."""
    calls = ('"$1" ' + shlex.join(map(str, row)) for row in rows)
    return f"# {columns}\n{_format_function(name, calls)}"


def _format_function(name: str, lines: Iterable[str]) -> str:
    body = "".join(f"  {line}\n" for line in lines) or "  :\n"
    return f"{name}() {{\n{body}}}\n"
