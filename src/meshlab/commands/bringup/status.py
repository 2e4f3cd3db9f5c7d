"""The command that says where a bring-up stands: its run, who holds it, and what is up."""

from __future__ import annotations

from contextlib import suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from meshlab.commands.bringup.asked import Asked
from meshlab.commands.bringup.troubles import told
from meshlab.commands.output import Json, Spec, TargetName, answer, say, target_of, topology_of, working
from meshlab.model.errors import InputError, MeshlabError
from meshlab.views.text_table import text_table as table

if TYPE_CHECKING:
    from meshlab.live.target import Target
    from meshlab.model import Topology
    from meshlab.provision.plan.plan import Plan
    from meshlab.provision.run.standing import Standing
    from meshlab.provision.systems.chains.following import Following
    from meshlab.provision.systems.talos.upkeep.troubles import Troubles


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
) -> None:
    """Show the current run and the cluster's health. Example: `meshlab status cluster.yaml`"""
    from meshlab.commands.bringup.ends import access, authorities, vault_certificate
    from meshlab.provision.cluster.workspace import ClientsRequired
    from meshlab.provision.run import others
    from meshlab.provision.run.standing import standing

    topology = topology_of(spec)
    where = target_of(target, topology)
    if follow:
        for line in others.following(topology, where):
            say(line)
    now = standing(where, topology.name)
    with working(f"querying the machines of {topology.name}"):
        up, alarms = _up(topology, where)
        chains, other = _chains(topology, where), others.at_work(topology, where)
        troubles = _troubles(topology, where) if up else {}
    rooted = authorities(topology, where)
    certificate, ours = vault_certificate(topology, where), access(topology, where)
    lines = [
        now.sentence() if now else f"no run of {topology.name} on {where.name} is recorded on this computer"
    ]
    if now and now.open:
        lines += now.pause_notes()
        if now.in_process:
            lines.append(str(ClientsRequired(now.plan.run)))
        else:
            lines.append(_how_to_go_on(now.plan, spec, where, target, _pending_stops(now)))
    if other:
        lines.append(other)
    if up is None:
        lines.append(
            "cannot check the machines: no credentials are stored here; bring up or import the cluster first"
        )
    else:
        groups = [group.name for group in topology.raft_groups]
        rows = [
            [name, *(s.replace("no part", "not participating") for s in states.values())]
            for name, states in up.items()
        ]
        lines.append(table(f"{topology.name} on {where.name}", ["machine", "Talos API", *groups], rows))
    lines += [f"{group} alarms: {', '.join(named)}" for group, named in alarms.items()]
    if any("NOSPACE" in named for named in alarms.values()):
        words = Asked(defragment=True).command(str(spec), target)
        lines.append(f"etcd is full, so Kubernetes rejects writes: run `{words}` to free space")
    lines += told(troubles, lambda asked: asked.command(str(spec), target))
    lines += [f"{pod}: {node.told()}" for pod, node in chains.items()]
    if certificate:
        ends, renewed = certificate["ends"], certificate["renewed_from"]
        lines.append(f"Vault's certificate expires on {ends}; `apply` renews it from {renewed}")
    if ours and ours["renewed_from"] <= f"{datetime.now(UTC):%Y-%m-%d}":
        words = Asked().command(str(spec), target)
        lines.append(f"the Talos and Kubernetes credentials expire on {ours['ends']}: `{words}` renews them")
    lines += _how_to_rotate(rooted, spec, target)
    following = {pod: {"behind_s": node.behind, "left_s": node.left} for pod, node in chains.items()}
    run = now.to_dict() if now else None
    document = {
        "run": run,
        "machines": up,
        "alarms": alarms,
        "at_work_elsewhere": other or None,
        "chains": following,
        "clocks_ahead_s": {name: one.ahead for name, one in troubles.items() if one.ahead is not None},
        "volumes_used": {name: one.used for name, one in troubles.items()},
        "authorities_end": rooted,
        "vault_certificate": certificate,
        "access": ours,
    }
    answer(document, as_json, "\n".join(lines))


def _pending_stops(now: Standing) -> str:
    """Return the options that keep the stop points which the run has not reached yet."""
    from meshlab.provision.run.stops import Stops

    until = now.stops.until
    options = f" --until {until}" if until and Stops(until).allowed(now.plan, now.settled) else ""
    return options + (" --pause-before-irreversible" if now.stops.before_irreversible else "")


def _how_to_go_on(begun: Plan, spec: Path, where: Target, target: str, stops: str = "") -> str:
    """Names the command that goes on with exactly this run: of the spec, or of what this was when the run was begun."""
    from meshlab.model.spec import load
    from meshlab.provision.cluster.workspace import Workspace
    from meshlab.provision.plan.draft import CannotPlan, Mode

    asked = Asked()
    mode: Mode = "omni" if begun.mode == "omni" else "direct"
    for file in (spec, Workspace.of(where, begun.cluster).run(begun.run).topology):
        with suppress(InputError, CannotPlan):  # what the run was begun with may not be a spec any more
            topology = load(file)
            asked = Asked.of(begun, topology)
            if asked.plan(topology, where, mode, looked=False).run == begun.run:
                return f"to continue: {asked.command(str(file), target)}{stops}"
    return (
        "this run was started from Python or by another meshlab version and cannot be resumed here:"
        f" `{asked.command(str(spec), target)}` makes a new plan"
    )


def _how_to_rotate(ends: dict[str, str], spec: Path, target: str) -> list[str]:
    """Names the command that replaces a certificate authority in its last year."""
    soon = f"{datetime.now(UTC) + LAST_YEAR:%Y-%m-%d}"
    return [
        f"the {of.capitalize()} CA expires on {day}, which locks out all clients: rotate it with"
        f" `{Asked(rotate_ca=of).command(str(spec), target)}`"  # type: ignore[arg-type]
        for of, day in ends.items()
        if day <= soon
    ]


def _troubles(topology: Topology, where: Target) -> dict[str, Troubles]:
    from meshlab.provision.situation import situation_of

    with situation_of(topology, where) as now:
        try:
            return now.troubles
        except MeshlabError as error:
            say(f"could not check clocks and volumes: {error}")
            return {}


def _chains(topology: Topology, where: Target) -> dict[str, Following]:
    """Gives how far each chain node is behind its network, by its pod; nothing without credentials or an API."""
    from meshlab.live.kubernetes import KubernetesError
    from meshlab.provision.cluster.strongbox import StrongboxError
    from meshlab.provision.systems.chains.following import following
    from meshlab.provision.systems.chains.pods import pods_of
    from meshlab.provision.systems.session import opened

    nodes = {
        pod: chain.role for chain in topology.workloads if chain.role != "vault" for pod in pods_of(chain)
    }
    with opened(where, topology.name) as context:
        try:
            kubernetes = context.connections.kubernetes
            return following(kubernetes, nodes) if nodes and kubernetes.ready() else {}
        except (StrongboxError, KubernetesError):
            return {}


def _up(topology: Topology, where: Target) -> tuple[dict[str, dict[str, str]] | None, dict[str, list[str]]]:
    """Gives, by machine, whether it answers and has its part in each raft group, and what the groups complain of.

    None in place of the machines without credentials.
    """
    from meshlab.provision.cluster.strongbox import StrongboxError
    from meshlab.provision.guard.observed import Observed
    from meshlab.provision.systems.session import opened

    with opened(where, topology.name) as context:
        observed = Observed(topology, context.connections)
        try:
            down = observed.down()
            idle = {group.name: observed.without_part(group) for group in topology.raft_groups}
            members = {group.name: observed.members(group) for group in topology.raft_groups}
        except StrongboxError:
            return None, {}
    found: dict[str, dict[str, str]] = {}
    for machine in topology.machines:
        states = {"talos": "unreachable" if machine.name in down else "up"}
        for group in topology.raft_groups:
            if machine.name in group.voters:
                away = machine.name in down or machine.name in idle[group.name]
                states[group.name] = ("unknown" if machine.name in down else "no part") if away else "up"
            else:
                states[group.name] = ""
        found[machine.name] = states
    return found, {name: list(group.alarms) for name, group in members.items() if group.alarms}
