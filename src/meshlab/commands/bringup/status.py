"""The `status` command: the current run, the health of the cluster, and upcoming expiry dates.

A "run" is the execution of a provisioning plan. The default target, ``embedded``, is the local emulator.
"""

from __future__ import annotations

import re
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from meshlab.commands.bringup.node_warnings import format_node_warnings
from meshlab.commands.bringup.request import PlanRequest
from meshlab.commands.output import (
    Json,
    Spec,
    TargetName,
    load_topology,
    print_notice,
    print_result,
    resolve_target,
    show_activity,
)
from meshlab.commands.snapshot import FromCluster, Kubeconfig, read_state
from meshlab.model.errors import InputError, MeshlabError
from meshlab.views.text_table import text_table as table

if TYPE_CHECKING:
    from meshlab.api.live.assessment import Assessment
    from meshlab.api.live.readings import HealthReading
    from meshlab.live.target import Target
    from meshlab.model import Topology
    from meshlab.model.snapshot import Snapshot
    from meshlab.provision.plan.plan import Plan
    from meshlab.provision.run.status import RunStatus
    from meshlab.provision.systems.chains.sync_status import ChainSyncStatus
    from meshlab.provision.systems.talos.maintenance.node_health import NodeHealthReport


CA_WARNING_PERIOD = timedelta(days=365)


def status(
    spec: Spec,
    target: TargetName = "embedded",
    follow: Annotated[
        bool,
        typer.Option(
            "--follow", help="first follow the active run, even one on another computer (read-only)"
        ),
    ] = False,
    as_json: Json = False,
    from_cluster: FromCluster = None,
    kubeconfig: Kubeconfig = None,
) -> None:
    """Show the current run and the cluster's health. Example: `meshlab status cluster.yaml`"""
    from meshlab.api.live.assessment import Assessment
    from meshlab.commands.bringup.expiry import (
        read_ca_expiry_dates,
        read_credential_dates,
        read_vault_certificate_dates,
    )
    from meshlab.provision.run import remote_runs
    from meshlab.provision.run.status import read_run_status
    from meshlab.provision.state.workspace import ClientsRequired

    topology = load_topology(spec)
    if from_cluster is not None or kubeconfig is not None:
        return _show_components(
            Assessment(topology, read_state(topology, kubeconfig, from_cluster, target)), as_json
        )
    live_target = resolve_target(target, topology)
    if follow:
        for line in remote_runs.follow_remote_run(topology, live_target):
            print_notice(line)
    run_status = read_run_status(live_target, topology.name)
    with show_activity(f"querying the machines of {topology.name}"):
        assessment = Assessment(topology, _read_target_state(topology, live_target))
        machine_states = _summarize_machines(assessment)
        alarms = _find_etcd_alarms(assessment)
        blockchain_sync = _read_blockchain_lag(topology, live_target)
        remote_run = remote_runs.describe_remote_run(topology, live_target)
        node_health = _read_node_health(topology, live_target) if machine_states else {}
    ca_expiries = read_ca_expiry_dates(topology, live_target)
    certificate = read_vault_certificate_dates(topology, live_target)
    credential_dates = read_credential_dates(topology, live_target)
    lines = [
        run_status.describe()
        if run_status
        else f"no run of {topology.name} on {live_target.name} is recorded on this computer"
    ]
    if run_status and run_status.open:
        lines += run_status.format_pause_notes()
        if run_status.in_process:
            lines.append(str(ClientsRequired(run_status.plan.run)))
        else:
            lines.append(
                _format_resume_hint(
                    run_status.plan, spec, live_target, target, _format_stop_options(run_status)
                )
            )
    if remote_run:
        lines.append(remote_run)
    if machine_states is None:
        lines.append(
            "cannot check the machines: no credentials are stored here; bring up or import the cluster first"
        )
    else:
        groups = [group.name for group in topology.raft_groups]
        rows = [
            [name, *(state.replace("no part", "not participating") for state in states.values())]
            for name, states in machine_states.items()
        ]
        lines.append(table(f"{topology.name} on {live_target.name}", ["machine", "Talos API", *groups], rows))
        lines += _format_components(assessment)
    lines += [f"{group} alarms: {', '.join(names)}" for group, names in alarms.items()]
    if any("NOSPACE" in names for names in alarms.values()):
        command = PlanRequest(defragment=True).format_command(str(spec), target)
        lines.append(f"etcd is full, so Kubernetes rejects writes: run `{command}` to free space")
    lines += format_node_warnings(node_health, lambda request: request.format_command(str(spec), target))
    lines += [f"{pod}: {node.describe()}" for pod, node in blockchain_sync.items()]
    if certificate:
        expires_on = certificate["ends"]
        renewal_date = certificate["renewed_from"]
        lines.append(f"Vault's certificate expires on {expires_on}; `apply` renews it from {renewal_date}")
    if credential_dates and credential_dates["renewed_from"] <= f"{datetime.now(UTC):%Y-%m-%d}":
        command = PlanRequest().format_command(str(spec), target)
        lines.append(
            f"the Talos and Kubernetes credentials expire on {credential_dates['ends']}: `{command}` renews them"
        )
    lines += _format_ca_warnings(ca_expiries, spec, target)
    blockchain_lag = {
        pod: {"behind_s": node.lag_s, "left_s": node.remaining_s} for pod, node in blockchain_sync.items()
    }
    run = run_status.to_dict() if run_status else None
    document = {
        "run": run,
        "machines": machine_states,
        **_build_component_document(assessment),
        "alarms": alarms,
        "at_work_elsewhere": remote_run or None,
        "chains": blockchain_lag,
        "clocks_ahead_s": {
            name: health.clock_offset_s
            for name, health in node_health.items()
            if health.clock_offset_s is not None
        },
        "volumes_used": {name: health.volume_usage for name, health in node_health.items()},
        "authorities_end": ca_expiries,
        "vault_certificate": certificate,
        "access": credential_dates,
    }
    return print_result(document, as_json, "\n".join(lines))


def _format_stop_options(run_status: RunStatus) -> str:
    """Return the options that keep the stop points which the run has not reached yet."""
    from meshlab.provision.run.stops import StopPoints

    until = run_status.stops.until
    options = (
        f" --until {until}"
        if until and StopPoints(until).allowed_steps(run_status.plan, run_status.completed_steps)
        else ""
    )
    return options + (" --pause-before-irreversible" if run_status.stops.before_irreversible else "")


def _format_resume_hint(
    plan: Plan, spec: Path, live_target: Target, target: str, stop_options: str = ""
) -> str:
    """Suggest the command that resumes exactly this run, with the current spec or the copy saved at its start."""
    from meshlab.model.spec import load
    from meshlab.provision.plan.builder import CannotPlan, Mode
    from meshlab.provision.state.workspace import Workspace

    request = PlanRequest()
    mode: Mode = "omni" if plan.mode == "omni" else "direct"
    for file in (spec, Workspace.ensure(live_target, plan.cluster).run(plan.run).topology):
        with suppress(InputError, CannotPlan):  # the saved copy may no longer be a valid spec
            topology = load(file)
            request = PlanRequest.from_plan(plan, topology)
            if request.plan(topology, live_target, mode, compare_live=False).run == plan.run:
                return f"to continue: {request.format_command(str(file), target)}{stop_options}"
    return (
        "this run was started from Python or by another meshlab version and cannot be resumed here:"
        f" `{request.format_command(str(spec), target)}` makes a new plan"
    )


def _format_ca_warnings(expiries: dict[str, str], spec: Path, target: str) -> list[str]:
    """Suggest the rotation command for each CA that expires within a year."""
    threshold = f"{datetime.now(UTC) + CA_WARNING_PERIOD:%Y-%m-%d}"
    return [
        f"the {system.capitalize()} CA expires on {day}, which locks out all clients: rotate it with"
        f" `{PlanRequest(rotate_ca=system).format_command(str(spec), target)}`"  # type: ignore[arg-type]
        for system, day in expiries.items()
        if day <= threshold
    ]


def _read_node_health(topology: Topology, live_target: Target) -> dict[str, NodeHealthReport]:
    from meshlab.provision.observed_state import observe_cluster

    with observe_cluster(topology, live_target) as cluster_state:
        try:
            return cluster_state.node_health
        except MeshlabError as error:
            print_notice(f"could not check clocks and volumes: {error}")
            return {}


def _read_blockchain_lag(topology: Topology, live_target: Target) -> dict[str, ChainSyncStatus]:
    """Return each blockchain pod's lag behind its network; empty without credentials or a Kubernetes API."""
    from meshlab.live.kubernetes import KubernetesError
    from meshlab.provision.state.secret_store import SecretStoreError
    from meshlab.provision.systems.chains.pods import list_chain_pods
    from meshlab.provision.systems.chains.sync_status import measure_sync_status
    from meshlab.provision.systems.session import open_context

    role_by_pod = {
        pod: workload.role
        for workload in topology.workloads
        if workload.is_blockchain
        for pod in list_chain_pods(workload)
    }
    with open_context(live_target, topology.name) as context:
        try:
            kubernetes = context.connections.kubernetes
            return measure_sync_status(kubernetes, role_by_pod) if role_by_pod and kubernetes.ready() else {}
        except (SecretStoreError, KubernetesError):
            return {}


def _read_target_state(topology: Topology, live_target: Target) -> Snapshot:
    """Read the cluster. No system is contacted until its credentials are stored."""
    from meshlab.api.live.binding import Binding
    from meshlab.model.snapshot import Snapshot
    from meshlab.provision.state.connections import Connections
    from meshlab.provision.state.secret_store import SecretStoreError

    try:
        with Connections.read_only(live_target, topology.name) as connections:
            has_credentials = "talos" in connections.systems
    except SecretStoreError as error:
        print_notice(f"could not read the stored credentials: {error}")
        return Snapshot()
    return Binding(live_target).read_state(topology) if has_credentials else Snapshot()


def _summarize_machines(assessment: Assessment) -> dict[str, dict[str, str]] | None:
    """Return, by machine, the state of its Talos API and of its Raft members; None without Talos credentials."""
    inventory = assessment.inventory
    if "talos" not in inventory.contacted_systems:
        return None
    states = {}
    for name in assessment.machines:
        responds = inventory.snapshot.covers("TalosMachine", name)
        states[name] = {"talos": "up" if responds else "unreachable"}
        for group, state in assessment.groups.items():
            states[name][group] = _describe_participation(state.members.get(name), responds)
    return states


def _describe_participation(member: HealthReading | None, machine_responds: bool) -> str:
    """Return a Raft member's state: ``no part`` if it has failed, and empty if the machine is not a member."""
    if member is None:
        return ""
    if not machine_responds:
        return "unknown"
    return "no part" if member.failed else member.state


def _find_etcd_alarms(assessment: Assessment) -> dict[str, list[str]]:
    """Return the active alarms by etcd group."""
    inventory = assessment.inventory
    errors = " ".join(member.health.message for member in inventory.snapshot.get_records("EtcdMember"))
    alarms = sorted(set(re.findall(r"alarm:(\w+)", errors)))
    return {
        group.name: alarms for group in inventory.topology.raft_groups if alarms and group.engine == "etcd"
    }


def _show_components(assessment: Assessment, as_json: bool) -> None:
    print_result(_build_component_document(assessment), as_json, "\n".join(_format_components(assessment)))


def _build_component_document(assessment: Assessment) -> dict[str, object]:
    readings = assessment.all_readings
    return {
        "components": {name: reading._asdict() for name, reading in readings.items()},
        "notes": assessment.notes,
    }


def _format_components(assessment: Assessment) -> list[str]:
    """Count the components and applications that are up, and list the others."""
    readings = assessment.all_readings
    rows = [
        [name, reading.state, reading.detail] for name, reading in readings.items() if reading.state != "up"
    ]
    rows.sort(key=lambda row: row[1] == "unknown")
    title = f"{len(readings) - len(rows)} of {len(readings)} components and applications are up"
    return [table(title, ["component", "state", "detail"], rows) if rows else title, *assessment.notes]
