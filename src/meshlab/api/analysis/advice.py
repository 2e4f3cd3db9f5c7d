"""The result of `Cluster.advise`: how to recover Raft groups (etcd, Vault) and workloads from a failure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import asdict
from typing import TYPE_CHECKING, Any

from meshlab.api.result import SHOWN, Result, build_frame, build_text_frame, format_name_list, format_seconds
from meshlab.base.messages.sanitize import format_count, join_names
from meshlab.base.messages.warning_note import WarningNote
from meshlab.capacity.advise import Advice, RecoveryAction
from meshlab.capacity.advise.workloads import advise_workloads
from meshlab.capacity.provenance import describe
from meshlab.incident.advise.condition import ClusterCondition, advise_on_condition, find_responders
from meshlab.model import State, Topology
from meshlab.model.dependencies.operator_access import ACCESS_LOST
from meshlab.model.resolved_design import resolve
from meshlab.simulate.paths.hops import format_failed_share
from meshlab.simulate.verdict.headlines import capitalize
from meshlab.simulate.verdict.outcome import Outcome, settle_outcome
from meshlab.views.failure_headline import iter_chain_clauses, join_clauses

if TYPE_CHECKING:
    import pandas as pd


def build_condition(
    topology: Topology, down: Sequence[str], stopped: Mapping[str, Sequence[str]]
) -> ClusterCondition:
    """Combine the failed components with `stopped`: by Raft group, the running machines that have lost their vote."""
    states = []
    for group in topology.raft_groups:
        state = "idle-etcd" if group.engine == "etcd" else "no-vault"
        states += [(machine, state) for machine in stopped.get(group.name, ())]
    return ClusterCondition.from_states(down, states)


def _find_chains_without_spare(outcome: Outcome) -> dict[str, Sequence[str]]:
    """Return the machines of the ready replicas of each chain that has lost a replica, and needs all the others."""
    machines_by_chain: dict[str, Sequence[str]] = {}
    for name, row in outcome.rows.items():
        if outcome.lacks_replicas(name) and 0 < len(row.survivors) <= row.chain.service.needed:
            machines_by_chain[name] = row.survivors
    return machines_by_chain


def _is_healthy(advice: Advice) -> bool:
    status = advice.now
    has_all_voters = len(status.up) == len(status.group.voters)
    return has_all_voters and status.serving and status.margin > 0 and not advice.full


class RecoveryOptions(Result):
    """Recovery steps and actions to avoid for failed or unhealthy components. Returned by `Cluster.advise`.

    Attributes
    ----------
    fixes
        Advice for each component that is running but unhealthy.
    groups, workloads
        Advice for each Raft group and for each affected workload.
    contacts
        Who to page or notify.
    last_replicas
        For each chain that the failures leave with one ready replica, the machine of that replica.
    """

    def __init__(
        self,
        topology: Topology,
        condition: ClusterCondition,
        caveats: Sequence[str],
        stopped: Mapping[str, Sequence[str]] | None = None,
    ) -> None:
        for name in (*condition.down, *condition.states):
            topology[name]  # raises UnknownComponent
        self._condition = condition
        self._caveats = caveats
        self.fixes, self.groups = advise_on_condition(condition, topology)
        self.contacts = find_responders(condition, topology, self.groups)
        # A group can be unavailable on running machines, such as a sealed Vault, and a chain may need it.
        lost_groups = [advice.group for advice in self.groups if not advice.now.serving]
        self._outcome = settle_outcome(resolve(topology), (*condition.down, *lost_groups), stopped)
        self.workloads = advise_workloads(self._outcome)
        self._needed_replicas = _find_chains_without_spare(self._outcome)
        self.last_replicas = {
            name: nodes[0] for name, nodes in self._needed_replicas.items() if len(nodes) == 1
        }
        # The essentials appear above the table and the instructions below it. Only the reasons are folded.
        self._leading_note_count = self._min_notes_in_repr = len(self._list_essentials())
        self._max_unfolded_notes = len(self._list_instructions())

    @property
    def title(self) -> str:
        healthy_names = [group.group for group in self.groups if _is_healthy(group)]
        verdicts = [group.verdict for group in self.groups if group.group not in healthy_names]
        if healthy_names and not verdicts:
            verdicts = [f"Every voter of {join_names(healthy_names)} is up"]
        chains = capitalize(join_clauses(list(iter_chain_clauses(self._outcome))))
        described = {row.service for row in self._outcome.chains}
        affected = {
            "Unavailable": [name for advice in self.workloads for name in advice.unavailable],
            "Degraded": [name for advice in self.workloads for name in advice.degraded],
        }
        others = {
            label: [name for name in names if name not in described] for label, names in affected.items()
        }
        sentences = [f"{label}: {format_name_list(names, 3)}" for label, names in others.items() if names]
        access = ACCESS_LOST if self._outcome.lost_access else ""
        return (
            ". ".join(filter(None, (chains, access, *verdicts, *sentences))) or "The spec has no Raft group"
        )

    @property
    def notes(self) -> Sequence[str]:
        return (*self._list_essentials(), *self._list_instructions(), *self._list_reasons())

    def _list_essentials(self) -> list[str]:
        """Return the safest action of each group, the caveats that are warnings, and every prohibition."""
        actions = [f"Next: {fix['do']}." for fix in self.fixes]
        for advice in self.groups:
            for action in advice.actions[:1]:
                data_loss = "" if action.keeps_data else " Committed data may be lost."
                actions.append(f"Next: {action.what} ({action.why}).{data_loss}")
        if self._starts_with_workload:
            actions.insert(0, f"Next: {self.workloads[0].remedy}.")
        if self._outcome.lost_access:
            actions.append("Next: restore Omni, which `meshlab apply` needs too.")
        for row in self._outcome.chains:
            usual = self._outcome.get_usual_row(row)
            if row.period.step.overloaded and usual.chain.describe_collapse_risk(usual.period):
                actions.append(f"Then shed load from {row.service}, or retries keep it overloaded.")
        prohibitions = [fix["never"] for fix in self.fixes if fix["never"]]
        prohibitions += [f"do not {rule.what}" for advice in self.groups for rule in advice.prohibitions]
        return [
            *dict.fromkeys(actions),
            *(note for note in self._caveats if isinstance(note, WarningNote)),
            *self.format_chain_warnings(),
            *map(_to_instruction, dict.fromkeys(prohibitions)),
        ]

    @property
    def _starts_with_workload(self) -> bool:
        """Whether the first workload's remedy comes first: its users are affected, or nothing else needs an action."""
        if not self.workloads:
            return False
        first = self.workloads[0]
        rows = (self._outcome.rows.get(name) for name in (*first.unavailable, *first.degraded))
        fails_requests = any(row and row.state is not State.UP for row in rows)
        return fails_requests or not (self.fixes or any(advice.actions for advice in self.groups))

    def _list_instructions(self) -> list[str]:
        """Return the contacts, the workloads and the safest steps. A procedure is one note, so it is never cut."""
        contacts = [
            _to_instruction(f"{'page' if contact.at_once else 'notify'} {contact.who}: {contact.why}")
            for contact in self.contacts
        ]
        workloads = list(map(str, self.workloads))
        if self._starts_with_workload:
            workloads[0] = f"{self.workloads[0].problem}."  # The essentials already have its remedy.
        procedures = [
            f"Steps for {advice.group}: {'; '.join(advice.actions[0].steps)}."
            for advice in self.groups
            if advice.actions
        ]
        return [*contacts, *workloads, *procedures]

    def _list_reasons(self) -> list[str]:
        reasons = [note for note in self._caveats if not isinstance(note, WarningNote)]
        reasons += [_to_instruction(f"{fix['do']}: {fix['why']}") for fix in self.fixes]
        for advice in self.groups:
            reasons += _explain(advice)
        return reasons

    def format_chain_warnings(self) -> list[str]:
        """Return a warning for each chain that has lost a replica and has no spare left."""
        warnings = []
        for chain, machines in self._needed_replicas.items():
            if chain in self.last_replicas:
                reason = f"it runs the last ready replica of {chain}"
            else:
                reason = f"{chain} needs all its ready replicas for `min-ready`"
            warnings.append(f"Do not reboot or drain {' or '.join(machines)}: {reason}.")
        return warnings

    def to_frame(self) -> pd.DataFrame:
        """Return the recovery actions of each Raft group, safest first."""
        rows = []
        for group in self.groups:
            for action in group.actions:
                # "exposure" is how long the action takes, and the risk of losing quorum meanwhile.
                duration_s = action.exposure.seconds.mid if action.exposure else None
                risk = action.exposure.risk.mid if action.exposure and group.now.serving else None
                rows.append((group.group, action.what, action.keeps_data, duration_s, risk))
        columns = {
            "group": str,
            "action": str,
            "keeps_data": bool,
            "duration_p50_s": float,
            "quorum_loss_probability": float,
        }
        return build_frame(rows, columns)

    def _display_frame(self) -> pd.DataFrame:
        rows = []
        for advice in self.groups:
            for action in advice.actions:
                data_loss = "" if action.keeps_data else "; committed data may be lost"
                rows.append(
                    [advice.group, action.what + data_loss, *_format_exposure(action, advice.now.serving)]
                )
        return build_text_frame(["group", "action", "takes", "risk of losing quorum", "afterwards"], rows)

    def _fold_rows(self, frame: pd.DataFrame) -> Sequence[str]:
        """Show the safest action of each group."""
        return ["other option" if is_later else SHOWN for is_later in frame.index.duplicated()]

    def to_dict(self) -> dict[str, Any]:
        """Return the document of ``meshlab advise --json``."""
        more_states = [{"name": name, "state": state} for name, state in self._condition.extra_states]
        contacts = [asdict(contact) for contact in self.contacts]
        return {
            "down": list(self._condition.down),
            "states": dict(self._condition.states),
            "more_states": more_states,
            "doubts": list(self._caveats),
            "wake": contacts,
            "advice": list(self.fixes),
            "groups": [group.to_dict() for group in self.groups],
            "workloads": [asdict(workload) for workload in self.workloads],
            "last_replicas": self.last_replicas,
        }


def _to_instruction(text: str) -> str:
    return f"{text[:1].upper()}{text[1:].removesuffix('.')}."


def _explain(advice: Advice) -> list[str]:
    """Return a group's state, followed by the reason for each prohibition, and each action with its steps."""
    lines = [f"{advice.verdict}."]
    if advice.now.critical_components and advice.now.margin == 0:
        names = ", ".join(failure.component for failure in advice.now.critical_components)
        lines.append(f"  Quorum is lost if any of these fails: {names}.")
    lines += [f"  Do not {rule.what}: {rule.why}." for rule in advice.prohibitions]
    for number, action in enumerate(advice.actions, 1):
        lines.append(f"Option {number} for {advice.group}: {action.what} ({action.why}).")
        lines += [f"  {step_number}. {step}" for step_number, step in enumerate(action.steps, 1)]
        lines.append(f"  Source: {describe(action.source)}")
    return lines


def _format_exposure(action: RecoveryAction, serving: bool) -> list[str]:
    """Return an action's duration, the risk of losing quorum meanwhile if the group is `serving`, and the outcome."""
    if action.exposure is None:
        return ["unknown", "", ""]
    seconds, risk = action.exposure.seconds, action.exposure.risk
    low, mid, high = map(format_seconds, (seconds.low, seconds.mid, seconds.high))
    return [
        mid if low == high else f"{mid} ({low} to {high})",
        format_failed_share(risk.mid) if serving else "",
        _format_margin(action.after),
    ]


def _format_margin(margin: int) -> str:
    if margin < 0:
        return "still no quorum"
    return f"tolerates {format_count(margin, 'more failure')}" if margin else "one more failure loses quorum"
