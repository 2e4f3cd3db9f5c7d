"""The `status` command: the current run, the health of the cluster, and upcoming expiry dates."""

from __future__ import annotations

import re
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from meshlab.commands.bringup.asked import Asked
from meshlab.commands.bringup.troubles import told
from meshlab.commands.output import Json, Spec, TargetName, answer, say, target_of, topology_of, working
from meshlab.commands.snapshot import FromCluster, Kubeconfig, read_state
from meshlab.model.errors import InputError, MeshlabError
from meshlab.views.text_table import text_table as table

if TYPE_CHECKING:
    from meshlab.api.live.assessment import Assessment
    from meshlab.api.live.readings import Reading
    from meshlab.live.target import Target
    from meshlab.model import Topology
    from meshlab.model.snapshot import Snapshot
    from meshlab.provision.plan.plan import Plan
    from meshlab.provision.run.status import Standing
    from meshlab.provision.systems.chains.following import Following
    from meshlab.provision.systems.talos.maintenance.node_health import Troubles


LAST_YEAR = timedelta(days=365)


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
    from meshlab.commands.bringup.ends import access, authorities, vault_certificate
    from meshlab.provision.run import others
    from meshlab.provision.run.status import standing
    from meshlab.provision.state.workspace import ClientsRequired

    topology = topology_of(spec)
    if from_cluster is not None or kubeconfig is not None:
        return _show_components(
            Assessment(topology, read_state(topology, kubeconfig, from_cluster, target)), as_json
        )
    live_target = target_of(target, topology)
    if follow:
        for line in others.following(topology, live_target):
            say(line)
    run_status = standing(live_target, topology.name)
    with working(f"querying the machines of {topology.name}"):
        assessment = Assessment(topology, _target_state(topology, live_target))
        machine_states = _machine_states(assessment)
        alarms = _alarms(assessment)
        chains = _chains(topology, live_target)
        remote_run = others.at_work(topology, live_target)
        node_health = _troubles(topology, live_target) if machine_states else {}
    ca_expiries = authorities(topology, live_target)
    certificate = vault_certificate(topology, live_target)
    credential_dates = access(topology, live_target)
    lines = [
        run_status.sentence()
        if run_status
        else f"no run of {topology.name} on {live_target.name} is recorded on this computer"
    ]
    if run_status and run_status.open:
        lines += run_status.pause_notes()
        if run_status.in_process:
            lines.append(str(ClientsRequired(run_status.plan.run)))
        else:
            lines.append(
                _how_to_go_on(run_status.plan, spec, live_target, target, _pending_stops(run_status))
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
            [name, *(s.replace("no part", "not participating") for s in states.values())]
            for name, states in machine_states.items()
        ]
        lines.append(table(f"{topology.name} on {live_target.name}", ["machine", "Talos API", *groups], rows))
        lines += _component_lines(assessment)
    lines += [f"{group} alarms: {', '.join(names)}" for group, names in alarms.items()]
    if any("NOSPACE" in names for names in alarms.values()):
        command = Asked(defragment=True).command(str(spec), target)
        lines.append(f"etcd is full, so Kubernetes rejects writes: run `{command}` to free space")
    lines += told(node_health, lambda request: request.command(str(spec), target))
    lines += [f"{pod}: {node.told()}" for pod, node in chains.items()]
    if certificate:
        expires_on = certificate["ends"]
        renewed = certificate["renewed_from"]
        lines.append(f"Vault's certificate expires on {expires_on}; `apply` renews it from {renewed}")
    if credential_dates and credential_dates["renewed_from"] <= f"{datetime.now(UTC):%Y-%m-%d}":
        command = Asked().command(str(spec), target)
        lines.append(
            f"the Talos and Kubernetes credentials expire on {credential_dates['ends']}: `{command}` renews them"
        )
    lines += _how_to_rotate(ca_expiries, spec, target)
    chain_lag = {pod: {"behind_s": node.behind, "left_s": node.left} for pod, node in chains.items()}
    run = run_status.to_dict() if run_status else None
    document = {
        "run": run,
        "machines": machine_states,
        **_component_document(assessment),
        "alarms": alarms,
        "at_work_elsewhere": remote_run or None,
        "chains": chain_lag,
        "clocks_ahead_s": {
            name: health.ahead for name, health in node_health.items() if health.ahead is not None
        },
        "volumes_used": {name: health.used for name, health in node_health.items()},
        "authorities_end": ca_expiries,
        "vault_certificate": certificate,
        "access": credential_dates,
    }
    return answer(document, as_json, "\n".join(lines))


def _pending_stops(now: Standing) -> str:
    """Return the options that keep the stop points which the run has not reached yet."""
    from meshlab.provision.run.stops import Stops

    until = now.stops.until
    options = f" --until {until}" if until and Stops(until).allowed(now.plan, now.settled) else ""
    return options + (" --pause-before-irreversible" if now.stops.before_irreversible else "")


def _how_to_go_on(begun: Plan, spec: Path, where: Target, target: str, stops: str = "") -> str:
    """Suggest the command that resumes exactly this run, with the current spec or the copy saved at its start."""
    from meshlab.model.spec import load
    from meshlab.provision.plan.draft import CannotPlan, Mode
    from meshlab.provision.state.workspace import Workspace

    request = Asked()
    mode: Mode = "omni" if begun.mode == "omni" else "direct"
    for file in (spec, Workspace.of(where, begun.cluster).run(begun.run).topology):
        with suppress(InputError, CannotPlan):  # the saved copy may no longer be a valid spec
            topology = load(file)
            request = Asked.of(begun, topology)
            if request.plan(topology, where, mode, looked=False).run == begun.run:
                return f"to continue: {request.command(str(file), target)}{stops}"
    return (
        "this run was started from Python or by another meshlab version and cannot be resumed here:"
        f" `{request.command(str(spec), target)}` makes a new plan"
    )


def _how_to_rotate(ends: dict[str, str], spec: Path, target: str) -> list[str]:
    """Suggest the rotation command for each CA that expires within a year."""
    threshold = f"{datetime.now(UTC) + LAST_YEAR:%Y-%m-%d}"
    return [
        f"the {system.capitalize()} CA expires on {day}, which locks out all clients: rotate it with"
        f" `{Asked(rotate_ca=system).command(str(spec), target)}`"  # type: ignore[arg-type]
        for system, day in ends.items()
        if day <= threshold
    ]


def _troubles(topology: Topology, where: Target) -> dict[str, Troubles]:
    from meshlab.provision.observed_state import situation_of

    with situation_of(topology, where) as observed:
        try:
            return observed.troubles
        except MeshlabError as error:
            say(f"could not check clocks and volumes: {error}")
            return {}


def _chains(topology: Topology, where: Target) -> dict[str, Following]:
    """Return each blockchain pod's lag behind its network; empty without credentials or a Kubernetes API."""
    from meshlab.live.kubernetes import KubernetesError
    from meshlab.provision.state.secret_store import StrongboxError
    from meshlab.provision.systems.chains.following import following
    from meshlab.provision.systems.chains.pods import pods_of
    from meshlab.provision.systems.session import opened

    nodes = {pod: chain.role for chain in topology.workloads if chain.is_blockchain for pod in pods_of(chain)}
    with opened(where, topology.name) as context:
        try:
            kubernetes = context.connections.kubernetes
            return following(kubernetes, nodes) if nodes and kubernetes.ready() else {}
        except (StrongboxError, KubernetesError):
            return {}


def _target_state(topology: Topology, where: Target) -> Snapshot:
    """Read the cluster. No system is contacted until its credentials are stored."""
    from meshlab.api.live.binding import Binding
    from meshlab.model.snapshot import Snapshot
    from meshlab.provision.state.connections import Connections
    from meshlab.provision.state.secret_store import StrongboxError

    try:
        with Connections.read_only(where, topology.name) as connections:
            has_credentials = "talos" in connections.systems
    except StrongboxError as error:
        say(f"could not read the stored credentials: {error}")
        return Snapshot()
    return Binding(where).state(topology) if has_credentials else Snapshot()


def _machine_states(assessment: Assessment) -> dict[str, dict[str, str]] | None:
    """Return, by machine, the state of its Talos API and of its Raft members; None without Talos credentials."""
    inventory = assessment.inventory
    if "talos" not in inventory.contacted:
        return None
    states = {}
    for name in assessment.machines:
        responds = inventory.snapshot.covers("TalosMachine", name)
        states[name] = {"talos": "up" if responds else "unreachable"}
        for group, state in assessment.groups.items():
            states[name][group] = _participation(state.members.get(name), responds)
    return states


def _participation(member: Reading | None, machine_responds: bool) -> str:
    if member is None:
        return ""
    if not machine_responds:
        return "unknown"
    return "no part" if member.failed else member.state


def _alarms(assessment: Assessment) -> dict[str, list[str]]:
    """Return the active alarms by etcd group."""
    inventory = assessment.inventory
    errors = " ".join(member.health.message for member in inventory.snapshot.of("EtcdMember"))
    alarms = sorted(set(re.findall(r"alarm:(\w+)", errors)))
    return {
        group.name: alarms for group in inventory.topology.raft_groups if alarms and group.engine == "etcd"
    }


def _show_components(assessment: Assessment, as_json: bool) -> None:
    answer(_component_document(assessment), as_json, "\n".join(_component_lines(assessment)))


def _component_document(assessment: Assessment) -> dict[str, object]:
    readings = assessment.all_readings
    return {
        "components": {name: reading._asdict() for name, reading in readings.items()},
        "notes": assessment.notes,
    }


def _component_lines(assessment: Assessment) -> list[str]:
    """Count the components and applications that are up, and list the others."""
    readings = assessment.all_readings
    rows = [
        [name, reading.state, reading.detail] for name, reading in readings.items() if reading.state != "up"
    ]
    rows.sort(key=lambda row: row[1] == "unknown")
    title = f"{len(readings) - len(rows)} of {len(readings)} components and applications are up"
    return [table(title, ["component", "state", "detail"], rows) if rows else title, *assessment.notes]
