"""Create edits from user input, for the Python API and the command line."""

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Any

from meshlab.base.messages.suggestions import suggest_names
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.edits.applying import remove_edits
from meshlab.incident.edits.citations import read_cited_lines, resolve_references
from meshlab.incident.edits.matching import assign_episodes, create_episode_edits
from meshlab.incident.edits.model import (
    MAX_PARAGRAPH_LENGTH,
    NO_FAULT,
    UNCLASSIFIED,
    CitedLine,
    Edits,
    EpisodeEdits,
    KnownCause,
    StatedCause,
    clean_text,
    parse_known_cause,
)
from meshlab.incident.edits.statement import parse_actions
from meshlab.incident.record import Incident
from meshlab.incident.summary.causes import Cause
from meshlab.incident.summary.records import Summary
from meshlab.incident.summary.written import TimelineEvent
from meshlab.model import InputError

FALSE_ALARM = "a false alarm"
_FAULT_REFERENCE_PATTERN = re.compile(r"[a-z0-9-]+=\S*")


@dataclass(frozen=True)
class EpisodeEditor:
    """Changes the edits of the selected episode. Each change returns all the incident's edits.

    `causes` is the ranking as the operator sees it, with the current `edits` applied. Its rows for "unknown
    cause" and "no fault" have no `Cause.chain`.
    """

    incident: Incident
    summary: Summary
    causes: Sequence[Cause]
    edits: Edits

    def state_cause(
        self, cause: int | str, *, fault: int | str | None = None, evidence: Iterable[str] | None = None
    ) -> StatedCause:
        """Return the cause that a rank, a ``KIND=COMPONENT`` or a text names. See `Incident.with_cause`.

        Raises
        ------
        InputError
            The rank, fault, component or a line does not exist, or the text is empty or too long.
        """
        assert self.incident.folder is not None
        lines = () if evidence is None else resolve_references(self.incident.folder, evidence)
        if isinstance(cause, str) and not _is_fault_reference(cause.strip()):
            if fault is None and not self.current.faults:
                stated = self._assume_cause(lines)
            elif fault is None or fault == UNCLASSIFIED:
                stated = StatedCause()
            else:
                stated = replace(self._find_cause(fault, "fault"), is_fault_assumed=False)
            stated = replace(stated, text=clean_text(cause, "cause"))
        elif fault is not None:
            raise InputError.single("fault", "applies only to a written cause", "pass one or the other")
        else:
            stated = self._find_cause(cause, "cause")
        return stated if evidence is None else replace(stated, evidence=lines, is_evidence_chosen=True)

    def _assume_cause(self, lines: Sequence[CitedLine]) -> StatedCause:
        """Return the ranked cause that the operator's words most likely describe, if there is one.

        That is the first one that cites any of these lines. Otherwise it is the first of all, unless the operator
        has rejected a cause or cites only other files.
        """
        cited = {line.location for line in lines}
        files = {line.file for line in lines}
        ranks = [
            rank
            for rank, cause in enumerate(self.causes, 1)
            if cause.chain and any(line.location in cited for line in cause.supporting)
        ]
        for first in () if self.current.rejected else self.causes[:1]:
            if first.chain and (not lines or any(line.file in files for line in first.supporting)):
                ranks.append(1)
        stated = self._find_ranked(ranks[0], "fault") if ranks else StatedCause()
        return (
            replace(stated, is_fault_assumed=True)
            if stated.name and stated.fault != NO_FAULT
            else StatedCause()
        )

    def confirm(self, *causes: StatedCause) -> Edits:
        """Replace the confirmed causes. One that was rejected earlier is no longer rejected."""
        current = self.current
        rejected = tuple(old for old in current.rejected if not any(_is_same(old, new) for new in causes))
        return self._replace_current(replace(current, confirmed=causes, rejected=rejected))

    def reject(self, *ranks: int) -> Edits:
        """Reject ranked causes. Rejecting a confirmed cause also withdraws its confirmation."""
        current = self.current
        causes = [self._find_ranked(rank, "rank") for rank in dict.fromkeys(ranks)]
        confirmed = tuple(old for old in current.confirmed if old not in causes)
        # Words that the operator withdraws are not a rejected diagnosis.
        rejected = (replace(cause, text="") for cause in causes if cause.name and not cause.is_fault_assumed)
        return self._replace_current(
            replace(current, confirmed=confirmed, rejected=(*current.rejected, *rejected))
        )

    def state(self, **changes: Any) -> Edits:
        """Change fields of the statement. If there is none, the edits of the selected episode become it."""
        old = next((edit for edit in self.edits if edit.is_stated), self.current)
        new = replace(old, is_stated=True, **changes)
        if new.faults:  # They replace a fault that meshlab had linked to the operator's words.
            unlinked = (
                replace(cause, name="", fault=UNCLASSIFIED, components=(), is_fault_assumed=False)
                if cause.is_fault_assumed
                else cause
                for cause in new.confirmed
                if cause.text
                or cause.evidence
                or cause.fault != UNCLASSIFIED  # not the faults stated earlier
            )
            new = replace(new, confirmed=tuple(unlinked))
        return (*(edit for edit in self.edits if edit != old), new)

    def set_actions(self, actions: Iterable[str | Mapping[str, str]]) -> Edits:
        """Replace the operator's follow-up actions. They need an episode, which a written cause provides."""
        self._require_episode("actions")
        parsed = parse_actions(actions)
        owners = {text: owner for text, owner in parsed.items() if owner}
        write_up = replace(self.current.write_up, owners=owners)
        return self._replace_current(replace(self.current, actions=tuple(parsed), write_up=write_up))

    def set_write_up(self, argument: str, **changes: Any) -> Edits:
        """Set fields of `WriteUp`. An error names the `argument`."""
        self._require_episode(argument)
        write_up = replace(self.current.write_up, **changes)
        return self._replace_current(replace(self.current, write_up=write_up))

    def remove_actions(self, texts: Sequence[str]) -> Edits:
        """Withdraw the operator's own actions, and hide recommended ones."""
        current = self.current
        kept = tuple(text for text in current.actions if text not in texts)
        hidden = (*current.removed_actions, *(text for text in texts if text not in current.actions))
        return self._replace_current(replace(current, actions=kept, removed_actions=hidden))

    def order_actions(self, texts: Sequence[str]) -> Edits:
        """List these actions first."""
        return self._replace_current(replace(self.current, first_actions=tuple(texts)))

    def set_details(self, details: Mapping[str, str | None]) -> Edits:
        """Set fields of `ReportDetails`. None keeps a field, and an empty text clears it."""
        self._require_episode("details")
        cleaned = {
            name: "" if text == "" else clean_text(text, name, MAX_PARAGRAPH_LENGTH)
            for name, text in details.items()
            if text is not None
        }
        return self._replace_current(replace(self.current, details=replace(self.current.details, **cleaned)))

    def add_events(self, entries: Iterable[tuple[str, str]]) -> Edits:
        """Add each time and text to the timeline, unless it is there already."""
        self._require_episode("time")
        added = (TimelineEvent(at, clean_text(text, "text")) for at, text in entries)
        events = dict.fromkeys((*self.current.added_events, *added))
        return self._replace_current(replace(self.current, added_events=tuple(events)))

    def remove_event(self, event: TimelineEvent) -> Edits:
        """Withdraw one of the operator's entries, or hide one that the analysis found."""
        current = self.current
        if event in current.added_events:
            kept = tuple(added for added in current.added_events if added != event)
            return self._replace_current(replace(current, added_events=kept))
        return self._replace_current(replace(current, removed_events=(*current.removed_events, event)))

    def _require_episode(self, argument: str) -> None:
        if not self.incident.samples and self.summary.episode is None:
            hint = "state the period, or write the cause first"
            raise InputError.single(argument, "no episode was found in these logs", hint)

    def describe_fault(self, cause: KnownCause, argument: str) -> StatedCause:
        """Return a fault of the catalogue as a stated cause.

        Raises
        ------
        InputError
            It names a component that the incident does not have.
        """
        if cause.kind == NO_FAULT:
            return StatedCause(FALSE_ALARM, NO_FAULT)
        self._check_components(cause.components, argument)
        name = FAULTS[cause.kind].describe("--".join(cause.components) or "a component")
        stated = StatedCause(name, cause.kind, cause.components)
        for confirmed in self.current.confirmed:
            if _is_same(confirmed, stated):
                return confirmed
        ranked = next(filter(stated.matches, self.causes), None)
        return self._describe_ranked(ranked) if ranked else stated

    def _find_cause(self, reference: int | str, argument: str) -> StatedCause:
        if isinstance(reference, str):
            return self.describe_fault(parse_known_cause(reference.strip(), argument), argument)
        return self._find_ranked(reference, argument)

    def _find_ranked(self, rank: int, argument: str) -> StatedCause:
        count = sum(bool(cause.chain) for cause in self.causes)
        if not 1 <= rank <= len(self.causes):
            hint = f"the ranks are 1 to {count}" if count else "write the cause instead"
            raise InputError.single(argument, f"there is no ranked cause {rank}", hint)
        if not self.causes[rank - 1].chain:
            message = f"{rank} is {self.causes[rank - 1].name!r}, which is not a cause"
            raise InputError.single(argument, message, f"write the cause, or {NO_FAULT!r} for a false alarm")
        confirmed = self.current.confirmed
        return confirmed[rank - 1] if rank <= len(confirmed) else self._describe_ranked(self.causes[rank - 1])

    def _describe_ranked(self, cause: Cause) -> StatedCause:
        assert self.incident.folder is not None
        locations = [line.location for line in cause.lines]
        evidence = read_cited_lines(self.incident.folder, locations)
        return StatedCause(cause.name, cause.fault, cause.components, "", evidence)

    def _check_components(self, names: Iterable[str], argument: str) -> None:
        incident = self.incident
        known = {component.name for component in incident.topology} | {row.component for row in incident.rows}
        # A finding about a pair of machines has the component "a--b".
        known |= {name for finding in incident.findings for name in finding.component.split("--")}
        known |= {check.name for check in self.summary.capture.checks}
        known |= {*self.summary.components, *(name for cause in self.causes for name in cause.components)}
        for name in (name for name in names if name not in known):
            suggestions = suggest_names(name, known)
            hint = (
                f"did you mean {suggestions[0]!r}?"
                if suggestions
                else "`meshlab triage` lists the components"
            )
            raise InputError.single(argument, f"this incident has no component called {name[:60]!r}", hint)

    @cached_property
    def current(self) -> EpisodeEdits:
        """The edits of the selected episode, which are empty if it has none yet."""
        assigned = assign_episodes(remove_edits(self.summary), self.edits)
        saved = None if self.summary.episode is None else assigned.get(self.summary.episode)
        return saved or create_episode_edits(self.summary)

    def _replace_current(self, changed: EpisodeEdits) -> Edits:
        current = self.current
        others = tuple(edit for edit in self.edits if edit != current)
        return (*others, changed) if changed.describe() else others


def _is_fault_reference(text: str) -> bool:
    return text == NO_FAULT or text in FAULTS or bool(_FAULT_REFERENCE_PATTERN.fullmatch(text))


def _is_same(first: StatedCause, second: StatedCause) -> bool:
    return second.matches(Cause(first.name, first.fault, fault=first.fault, components=first.components))
