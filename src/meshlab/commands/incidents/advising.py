"""The `advise` command: the safest recovery steps, and the actions to avoid."""

from __future__ import annotations

from collections import Counter
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from meshlab.base.errors import InputError
from meshlab.base.messages.suggestions import suggest_names
from meshlab.commands.options import Json, Spec, Verbose
from meshlab.commands.output import (
    errors_as_options,
    load_topology,
    parse_duration_option,
    print_result,
    resolve_target,
    split_list_option,
)
from meshlab.commands.screen import format_result

if TYPE_CHECKING:
    from meshlab.incident.advise.condition import ClusterCondition
    from meshlab.model import Topology

MAX_DEAD_VOTERS = 9
"""The largest N in ``--state GROUP=dead-voter:N``. A dead voter is a Raft member without a machine."""


def advise(
    spec: Spec,
    down: Annotated[
        list[str] | None,
        typer.Option(metavar="NAMES", help="comma-separated components that are down: master-2,us-east-1a"),
    ] = None,
    state: Annotated[
        list[str] | None,
        typer.Option(
            help="running but unhealthy machines, as comma-separated NAME=STATE. States: sealed, removed, learner,"
            " nospace, diskless, stalled (disks), no-etcd, idle-etcd (not participating), no-vault,"
            " no-kubelet, zombie-voters (etcd lists removed members). Also vault=sealed (all pods) and"
            " etcd=dead-voter:N (N voters without a machine)",
        ),
    ] = None,
    incident: Annotated[
        Path | None,
        typer.Option(help="use the final state recorded in this incident directory"),
    ] = None,
    target: Annotated[
        str | None,
        typer.Option(help="probe the current state: `embedded`, `live` or a target file"),
    ] = None,
    seconds: Annotated[
        str,
        typer.Option(
            "--for", metavar="DURATION", help="how long to probe; tripled if a machine is unresponsive"
        ),
    ] = "6s",
    as_json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Recommend recovery steps and actions to avoid. Example: `meshlab advise reference --down master-2`"""
    from meshlab.api import arguments
    from meshlab.api.analysis.advice import RecoveryOptions
    from meshlab.api.analysis.failures import SteadyState, resolve_failure_targets
    from meshlab.api.result import as_warnings
    from meshlab.commands.bringup.plan_text import fill_in_commands
    from meshlab.incident.advise.condition import ClusterCondition

    if incident and target:
        raise InputError.single("--target", "cannot be combined with --incident", "use only one of them")
    topology = load_topology(spec)
    condition = ClusterCondition.from_states(split_list_option(down), _parse_states(state, topology))
    # Check the names before probing, which takes seconds.
    with errors_as_options(fail="--down"):
        resolve_failure_targets(topology, condition.down)
    arguments.resolve_names(topology, condition.states)
    caveats: tuple[str, ...] = ()
    if not incident and not target:
        condition = condition.merge(ClusterCondition.from_states(topology.not_ready, {}))
    if incident:
        from meshlab.incident.current_state import read_final_state

        observed_condition, caveats = read_final_state(incident, topology)
        condition = condition.merge(observed_condition)
    if target:
        observed_condition, caveats = _probe_cluster(
            topology, target, parse_duration_option("--for", seconds, "for example 6s")
        )
        condition = condition.merge(observed_condition)
    notes = (*as_warnings(caveats), *SteadyState(topology, condition.down).notes)
    result = RecoveryOptions(topology, condition, notes)
    basis = [_format_condition(condition)] if incident or target else []
    if not (basis or condition.down or condition.states):
        basis = [
            "This assumes that nothing has failed. Name failures with --down, or probe the cluster with --target."
        ]
    text = format_result(result, verbose=verbose, opening=basis, min_rows=0)
    # Without a target, a pasted command must not silently act on the emulator.
    print_result(result.to_dict(), as_json, fill_in_commands(text, spec, target or "TARGET"))


def _probe_cluster(
    topology: Topology, target: str, seconds: float
) -> tuple[ClusterCondition, tuple[str, ...]]:
    from meshlab.incident.current_state import probe_state
    from meshlab.live.omni.accounts import create_omni_probe

    live_target = resolve_target(target, topology)
    return probe_state(topology, live_target, seconds, omni=create_omni_probe(live_target))


def _parse_states(values: list[str] | None, topology: Topology) -> list[tuple[str, str]]:
    """Parse the comma-separated NAME=STATE pairs of ``--state``. A sealed group expands to all its voters."""
    from meshlab.incident.advise.condition import DEAD_VOTER, IMPAIRMENTS

    voters_by_group = {group.name: group.voters for group in topology.raft_groups}
    states = []
    for assignment in split_list_option(values):
        name, _, value = assignment.partition("=")
        state, _, count = value.partition(":") if value.startswith(f"{DEAD_VOTER}:") else (value, "", "1")
        if state not in IMPAIRMENTS:
            hint = next(iter(suggest_names(state, IMPAIRMENTS)), "|".join(IMPAIRMENTS))
            raise InputError.single(
                "--state", f"unknown or missing state in {assignment!r}", f"{name}={hint}"
            )
        if state == DEAD_VOTER and (
            name not in voters_by_group or count not in map(str, range(1, MAX_DEAD_VOTERS + 1))
        ):
            problem = f"expected a Raft group and a count from 1 to {MAX_DEAD_VOTERS}, got {assignment!r}"
            raise InputError.single(
                "--state", problem, f"{next(iter(voters_by_group), 'etcd')}={DEAD_VOTER}:2"
            )
        names = voters_by_group.get(name, (name,)) if state == "sealed" else (name,) * int(count)
        states += [(component, state) for component in names]
    return states


def _format_condition(condition: ClusterCondition) -> str:
    """Format the observed condition as command-line options, so that the user can correct it and rerun."""
    states = (
        f"{name}={state}" + f":{count}" * (count > 1)
        for (name, state), count in Counter(condition.all_states).items()
    )
    options = {"--down": ",".join(condition.down), "--state": ",".join(states)}
    arguments = " ".join(f"{option} {value}" for option, value in options.items() if value)
    return f"based on: {arguments or 'no failed machine and no unhealthy voter'}"
