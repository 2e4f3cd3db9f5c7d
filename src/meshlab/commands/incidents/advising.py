"""The `advise` command: the safest recovery steps, and the actions to avoid."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from meshlab.commands.output import Json, Spec, answer, errors_as_options, span, target_of, topology_of
from meshlab.model import InputError, Topology
from meshlab.model.suggestions import near_names

if TYPE_CHECKING:
    from meshlab.incident.advise.condition import Condition
    from meshlab.planning.advise import Action, Advice, Wake

MOST_DEAD = 9


def advise(
    spec: Spec,
    down: Annotated[
        str,
        typer.Option(
            "--down", metavar="NAMES", help="comma-separated components that are down: master-2,us-east-1a"
        ),
    ] = "",
    state: Annotated[
        str,
        typer.Option(
            "--state",
            help="running but unhealthy machines, as comma-separated NAME=STATE. States: sealed, removed, learner,"
            " nospace, diskless, stalled (disks), no-etcd, idle-etcd (not participating), no-vault,"
            " no-kubelet, zombie-voters (etcd lists removed members). Also vault=sealed (all pods) and"
            " etcd=dead-voter:N (N voters without a machine)",
        ),
    ] = "",
    incident: Annotated[
        Path | None,
        typer.Option("--incident", help="use the final state recorded in this incident directory"),
    ] = None,
    target: Annotated[
        str | None,
        typer.Option("--target", help="probe the current state: `embedded`, `live` or a target file"),
    ] = None,
    seconds: Annotated[
        str,
        typer.Option(
            "--for", metavar="DURATION", help="how long to probe; tripled if a machine is unresponsive"
        ),
    ] = "6s",
    as_json: Json = False,
) -> None:
    """Recommend recovery steps and actions to avoid. Example: `meshlab advise reference --down master-2`"""
    from meshlab.api import arguments
    from meshlab.api.analysis.advice import RecoveryOptions
    from meshlab.api.analysis.failures import failable
    from meshlab.incident.advise.condition import Condition

    if incident and target:
        raise InputError.single("--target", "cannot be combined with --incident", "use only one of them")
    topology = topology_of(spec)
    condition = Condition.of(filter(None, map(str.strip, down.split(","))), _states(state, topology))
    # Check the names before probing, which takes seconds.
    with errors_as_options(fail="--down"):
        failable(topology, condition.down)
    arguments.names(topology, condition.states)
    caveats: tuple[str, ...] = ()
    if not incident and not target:
        condition = condition.joined(Condition.of(topology.not_ready, {}))
    if incident:
        from meshlab.incident.look import at_the_end

        observed, caveats = at_the_end(incident, topology)
        condition = condition.joined(observed)
    if target:
        observed, caveats = _look(topology, target, span("--for", seconds, "for example 6s"))
        condition = condition.joined(observed)
    result = RecoveryOptions(topology, condition, caveats)
    sections = ["\n".join([_read(condition), *caveats])] if incident or target else []
    sections.append(_people(result.contacts))
    for fix in result.fixes:
        warning = f"\n  {fix['never']}" if fix["never"] else ""
        sections.append(f"{fix['do']}\n  {fix['why']}{warning}")
    sections += [*map(_told, result.groups), *map(str, result.workloads)]
    answer(result.to_dict(), as_json, "\n\n".join(filter(None, sections)))


def _look(topology: Topology, target: str, seconds: float) -> tuple[Condition, tuple[str, ...]]:
    from meshlab.incident.look import look
    from meshlab.live.omni.reach import management_call

    live_target = target_of(target, topology)
    return look(topology, live_target, seconds, omni=management_call(live_target))


def _states(text: str, topology: Topology) -> list[tuple[str, str]]:
    """Parse the comma-separated NAME=STATE pairs of ``--state``. A sealed group expands to all its voters."""
    from meshlab.incident.advise.condition import DEAD, STATES

    groups = {group.name: group.voters for group in topology.raft_groups}
    states = []
    for part in filter(None, map(str.strip, text.split(","))):
        name, _, value = part.partition("=")
        state, _, count = value.partition(":") if value.startswith(f"{DEAD}:") else (value, "", "1")
        if state not in STATES:
            hint = next(iter(near_names(state, STATES)), "|".join(STATES))
            raise InputError.single("--state", f"unknown or missing state in {part!r}", f"{name}={hint}")
        if state == DEAD and (name not in groups or count not in map(str, range(1, MOST_DEAD + 1))):
            problem = f"expected a Raft group and a count from 1 to {MOST_DEAD}, got {part!r}"
            raise InputError.single("--state", problem, f"{next(iter(groups), 'etcd')}={DEAD}:2")
        names = groups.get(name, (name,)) if state == "sealed" else (name,) * int(count)
        states += [(component, state) for component in names]
    return states


def _read(told: Condition) -> str:
    """Format the observed condition as command-line options, so that the user can correct it and rerun."""
    states = (
        f"{name}={state}" + f":{count}" * (count > 1) for (name, state), count in Counter(told.every).items()
    )
    options = {"--down": ",".join(told.down), "--state": ",".join(states)}
    arguments = " ".join(f"{option} {value}" for option, value in options.items() if value)
    return f"based on: {arguments or 'no failed or unhealthy components'}"


def _people(people: Sequence[Wake]) -> str:
    return "\n".join(
        f"{'page' if contact.at_once else 'notify'} {contact.who}: {contact.why}" for contact in people
    )


def _told(advice: Advice) -> str:
    from meshlab.planning.provenance import describe

    lines = [advice.verdict]
    if advice.now.breakers and advice.now.margin == 0:
        lines.append(
            "  quorum is lost if any of these fails: " + ", ".join(b.component for b in advice.now.breakers)
        )
    lines += [f"  do not {p.what}\n      {p.why}" for p in advice.prohibitions]
    for number, action in enumerate(advice.actions, 1):
        lines.append(f"  {number}. {action.what}: {action.why}" + _risk(action, advice.now.serving))
        lines += [f"      - {step}" for step in action.steps]
        lines.append(f"      source: {describe(action.source)}")
    return "\n".join(lines)


def _risk(action: Action, serving: bool) -> str:
    from meshlab.model.units import duration

    if action.exposure is None:
        return "\n      duration unknown" + ("" if action.keeps_data else "; committed data may be lost")
    time = action.exposure.seconds
    text = f"\n      takes {duration(time.mid)} ({duration(time.low)} to {duration(time.high)})"
    if serving:
        risk = action.exposure.risk
        low, mid, high = (f"{value:.2g}" for value in (risk.low, risk.mid, risk.high))
        spread = "" if low == high else f" ({low} to {high})"
        text += f"; probability of losing quorum meanwhile: {mid}{spread}"
    text += f"; then {_margin(action.after)}"
    return text if action.keeps_data else text + "; committed data may be lost"


def _margin(margin: int) -> str:
    if margin < 0:
        return "still no quorum"
    return (
        f"tolerates {margin} more failure{'s' * (margin > 1)}" if margin else "one more failure loses quorum"
    )
