"""`advise`: what not to do now, and the safest way out."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from meshlab.commands.output import Json, Spec, answer, topology_of
from meshlab.model import InputError
from meshlab.model.near import near_names

if TYPE_CHECKING:
    from meshlab.planning.advise import Action, Advice


def advise(
    spec: Spec,
    down: Annotated[
        str,
        typer.Option("--down", help="what is down now, by name, separated by commas: master-2,us-east-1a"),
    ] = "",
    state: Annotated[
        str,
        typer.Option(
            "--state",
            help="what runs and is not well: master-2=sealed, =removed, =learner, =nospace, =diskless, =stalled (its"
            " disks), =no-etcd or =no-kubelet; etcd=dead-voter",
        ),
    ] = "",
    incident: Annotated[
        Path | None,
        typer.Option("--incident", help="an incident's folder: what was down or not well when it ended"),
    ] = None,
    as_json: Json = False,
) -> None:
    """Says what not to do now, and the safest way out. Example: `meshlab advise data/reference.yaml --down master-2`"""
    from meshlab.incident.condition import Condition, advised, at_the_end

    topology = topology_of(spec)
    told = Condition(tuple(filter(None, map(str.strip, down.split(",")))), _states(state))
    if incident:
        told = told.joined(at_the_end(incident, topology))
    for name in (*told.down, *told.states):
        topology[name]
    first, groups = advised(told, topology)
    document = {
        "down": list(told.down),
        "states": dict(told.states),
        "advice": list(first),
        "groups": [one.to_dict() for one in groups],
    }
    words = [f"{one['do']}\n  {one['why']}" + f"\n  {one['never']}" * bool(one["never"]) for one in first]
    answer(document, as_json, "\n\n".join([*words, *map(_told, groups)]))


def _states(text: str) -> dict[str, str]:
    """Gives what ``--state`` says: NAME=STATE, separated by commas."""
    from meshlab.incident.condition import STATES

    found = {}
    for part in filter(None, map(str.strip, text.split(","))):
        name, _, what = part.partition("=")
        if what not in STATES:
            hint = next(iter(near_names(what, STATES)), "|".join(STATES))
            raise InputError.single("--state", f"{part!r} does not say how {name} stands", f"{name}={hint}")
        found[name] = what
    return found


def _told(advice: Advice) -> str:
    lines = [advice.verdict]
    if advice.now.breakers and advice.now.margin == 0:
        lines.append("  ended by the loss of: " + ", ".join(b.component for b in advice.now.breakers))
    lines += [f"  do not {p.what}\n      {p.why}" for p in advice.prohibitions]
    for number, action in enumerate(advice.actions, 1):
        lines.append(f"  {number}. {action.what}: {action.why}" + _risk(action, advice.now.serving))
        lines += [f"      - {step}" for step in action.steps]
        lines.append(f"      source: {action.source}")
    return "\n".join(lines)


def _risk(action: Action, serving: bool) -> str:
    from meshlab.model.units import duration

    if action.exposure is None:
        return "\n      how long it takes is not known" + (
            "" if action.keeps_data else "; committed data may be lost"
        )
    time = action.exposure.seconds
    text = f"\n      takes {duration(time.mid)} ({duration(time.low)} to {duration(time.high)})"
    if serving:
        risk = action.exposure.risk
        low, mid, high = (f"{value:.2g}" for value in (risk.low, risk.mid, risk.high))
        spread = "" if low == high else f" ({low} to {high})"
        text += f"; the quorum is lost meanwhile with probability {mid}{spread}"
    text += f"; then {_margin(action.after)}"
    return text if action.keeps_data else text + "; committed data may be lost"


def _margin(margin: int) -> str:
    if margin < 0:
        return "still no quorum"
    return f"{margin} more may be lost" if margin else "the next loss takes the quorum"
