"""What to do about it: proposals that follow from the cause, the margin and where the model was wrong."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Literal

from meshlab.incident.advise.actions import build_fault_advice, build_fault_check_command
from meshlab.incident.advise.condition import (
    IMPAIRMENTS,
    advise_on_condition,
    find_responders,
    infer_condition_from_recording,
)
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.collect.observe.margin import compute_quorum_margins
from meshlab.incident.detect.bursts import group_by
from meshlab.incident.rank.simulation.candidates import candidates
from meshlab.incident.rank.simulation.explain import Explanation
from meshlab.incident.rank.simulation.replay import Outage
from meshlab.incident.rank.simulation.window import BLIP_S
from meshlab.incident.rank.watched import word_of
from meshlab.incident.record import Incident
from meshlab.incident.report.blocks import OTHERWISE, RANKING, REPLAY
from meshlab.incident.report.counterfactuals import BY_KMS, IN_THE_SPEC, Counterfactual, worthwhile
from meshlab.model import State, Timeline, Topology
from meshlab.model.units import humanize_duration

Kind = Literal["now", "never", "wake", "prevent", "detect", "tell apart", "model"]
MOST_CITED = 2


@dataclass(frozen=True)
class Action:
    """One proposal: specific, bounded, with its reason and the lines or simulations that this rests on."""

    kind: Kind
    text: str
    why: str
    evidence: tuple[str, ...] = ()


OWN_WAY = Action(
    "now",
    "first probe one machine from another location or open its console; check this host's VPN, tunnel and load",
    "no machine responded; the other actions apply only if this host's connection was working",
)
NOT_THROUGH_OMNI = Action(
    "now",
    "check the cluster without going through Omni; check this host's load and its connection to Omni",
    "Omni was down or too slow to forward probes, so the machines were not observed in that period",
)


def actions(
    incident: Incident,
    explanation: Explanation,
    table: Sequence[Outage],
    otherwise: Sequence[Counterfactual] = (),
) -> tuple[Action, ...]:
    """Gives the proposals, most urgent first; what several reasons ask for is one.

    `otherwise` is what other designs would have saved.
    """
    omni = last_troubles(incident.timeline, ["management"])
    found = [
        *([OWN_WAY] if explanation.all_silent else []),
        *([replace(NOT_THROUGH_OMNI, evidence=omni)] if explanation.unasked else []),
        *_of_the_named(explanation),
        *_now(incident, explanation),
        *_tell_apart(incident.topology, explanation),
        *changes(otherwise),
        *_prevent(incident, worthwhile(otherwise)),
    ]
    if explanation.known:  # else what was simulated is not what happened
        found += _model(table)
    alike = group_by(found, lambda one: (one.kind, one.text))
    return tuple(
        Action(
            *what,
            "; ".join(dict.fromkeys(one.why for one in own)),
            tuple(dict.fromkeys(place for one in own for place in one.evidence))[:MOST_CITED],
        )
        for what, own in alike.items()
    ) or (Action("detect", "keep monitoring", "the observations call for no other action"),)


def last_troubles(observed: Timeline, names: Iterable[str]) -> tuple[str, ...]:
    """Gives the first line of the last stretch in which each part was not up."""
    lanes = ([one for one in observed.get_intervals(name) if one.state is not State.UP] for name in names)
    return tuple(line for lane in lanes if lane for line in lane[-1].evidence[:1])


def _of_advice(advice: Mapping[str, str], evidence: tuple[str, ...]) -> Action:
    return Action(
        "now", "; but ".join(filter(None, (advice["do"], advice["never"]))), advice["why"], evidence
    )


def _of_the_named(explanation: Explanation) -> list[Action]:
    """What the vocabulary advises, where the evidence names the cause."""
    named = explanation.best.behind if explanation.known else explanation.first_named
    if named is None:
        return []
    return [_of_advice(build_fault_advice(FAULTS[named.kind], named.components[0]), named.proof)]


def _just_missed(observed: Timeline, name: str) -> bool:
    """Says whether a machine that was well fell silent too shortly before the end to be called away."""
    lane = observed.get_intervals(name)[-2:]
    return [one.state for one in lane] == [State.UP, State.UNREACHABLE] and lane[-1].length <= BLIP_S


def _now(incident: Incident, explanation: Explanation) -> list[Action]:
    """What is left to do when the watch ends; voters are counted as `advise` counts them."""
    observed = incident.timeline
    topology = incident.topology
    told = infer_condition_from_recording(observed, topology)
    late = [one.name for one in topology.machines if _just_missed(observed, one.name)]
    told = replace(told, down=tuple(name for name in told.down if name not in late))
    parts, groups = advise_on_condition(told, topology)
    away = [one.name for one in topology.machines if one.name in told.down]
    found: list[Action] = []
    if late:
        text = f"probe {', '.join(late)} again before restarting or draining any node"
        why = "only the last probes timed out, so the failure may be transient"
        found.append(Action("now", text, why, last_troubles(observed, late)))
    for advice in groups:
        now = advice.now
        name = advice.group
        lost = [voter for voter in now.lost if voter in away]
        lines = last_troubles(observed, [name, *away])
        if lost and now.margin < 0:
            text = f"bring back {min(-now.margin, len(lost))} of {', '.join(lost)} before anything else"
            found.append(Action("now", text, f"{name} has no quorum and rejects writes", lines))
        elif lost and now.margin == 0:
            text = f"do not restart or drain any other voter of {name} until {', '.join(lost)} is back"
            found.append(Action("now", text, "it is one failure from losing its quorum", lines))
        elif now.margin == 0 and lines:
            found.append(
                Action("never", f"do not restart or drain {', '.join(now.up)}", advice.verdict, lines)
            )
    for (name, what), part in zip(dict.fromkeys(told.all_states), parts, strict=True):
        if what != "sealed":
            hit = (one.name for one in topology.raft_groups if one.engine in IMPAIRMENTS[what].engines)
            found.append(_of_advice(part, last_troubles(observed, [name, *hit])))
    if sealed := sorted(told.get_components_in("sealed")):
        why = "a Shamir-sealed pod neither votes nor serves requests until an operator unseals it"
        found.append(
            Action("now", f"unseal Vault on {', '.join(sealed)}", why, last_troubles(observed, ["vault"]))
        )
    if away:
        text = f"bring back or replace {', '.join(away)}"
        found.append(
            Action("now", text, "still unresponsive when the recording ended", last_troubles(observed, away))
        )
    if not explanation.all_silent:
        for one in find_responders(told, topology, groups):
            short = (group.group for group in groups if group.now.lost)
            lines = last_troubles(observed, [*one.components, *short])
            found += [Action("wake", one.who, one.why, lines[:1])] if one.at_once else []
    return found


def _tell_apart(topology: Topology, explanation: Explanation) -> list[Action]:
    names = explanation.cannot_tell
    if len(names) < 2 or not explanation.known or explanation.best.behind:
        return []
    alike = (one for one in candidates(topology) if one.name in names and one.fault)
    checks = (
        build_fault_check_command(FAULTS[word_of(one, topology)], one.components[0], topology)
        for one in alike
    )
    why = f"the recording cannot distinguish between: {', '.join(names)}"
    return [Action("tell apart", f"run: {'; '.join(dict.fromkeys(checks))}", why, (RANKING,))]


def changes(otherwise: Sequence[Counterfactual]) -> list[Action]:
    """What to change in the spec or in conduct, each with what it saved in the simulation."""
    return [
        Action(
            "prevent",
            f"{change}: in the spec, {IN_THE_SPEC[change]}" if change in IN_THE_SPEC else change,
            f"in this incident it {saves}",
            (OTHERWISE,),
        )
        for change, saves in worthwhile(otherwise).items()
    ]


def _prevent(incident: Incident, proposed: Collection[str]) -> list[Action]:
    """What the design suggests, though no simulation of this incident shows a saving."""
    topology = incident.topology
    observed = incident.timeline
    found: list[Action] = []
    near = [m for m in compute_quorum_margins(topology, observed) if m.spare <= 0 and m.seconds > 1.0]
    shared = _shared_voters(topology)
    if near and shared:
        seconds = max(m.seconds for m in near)
        found.append(
            Action(
                "prevent",
                f"run the voters of {' and '.join(shared)} on separate machines, or use five voters each",
                f"they share all their machines and could tolerate no further failure for {humanize_duration(seconds)}",
                last_troubles(observed, shared),
            )
        )
    vault = next((w for w in topology.workloads if w.role == "vault"), None)
    by_people = vault is not None and vault.seal == "shamir" and BY_KMS not in proposed
    if by_people and _vault_machine_lost(incident):
        found.append(
            Action(
                "prevent",
                f"auto-unseal Vault with a KMS key: in the spec, {IN_THE_SPEC[BY_KMS]}",
                "a restarted pod is sealed and does not vote until an operator unseals it",
                last_troubles(observed, ["vault"]),
            )
        )
    return found


def _shared_voters(topology: Topology) -> list[str]:
    groups = [g for g in topology.raft_groups if len(g.voters) > 1]
    return [g.name for g in groups if any(set(g.voters) == set(o.voters) for o in groups if o is not g)]


def _vault_machine_lost(incident: Incident) -> bool:
    voters = {voter for g in incident.topology.raft_groups if g.name == "vault" for voter in g.voters}
    return any(
        not i.state.serving and i.length > 1.0
        for voter in voters
        for i in incident.timeline.get_intervals(voter)
    )


def _model(table: Sequence[Outage]) -> list[Action]:
    wrong = [o for o in table if o.inside is False]
    return [
        Action(
            "model",
            f"find out why {o.service} was unavailable for {humanize_duration(o.observed or 0.0)}, then calibrate",
            f"predicted {humanize_duration(o.predicted.low)} to {humanize_duration(o.predicted.high)} (90 % interval)",
            (REPLAY,),
        )
        for o in wrong
    ]
