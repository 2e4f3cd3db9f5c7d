"""The result of `Cluster.check`: whether a change to a design can be merged.

The "base" is the design before the change. Each "question" (review, N+1, cost, plan and so on) gets an `Answer` with
its value before and after, and its problems; any problem fails the check. "Effects" describe what applying the change
does to the running cluster, and "limits" what the check could not cover.
"""

from __future__ import annotations

import re
import textwrap
from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass, replace
from datetime import date
from itertools import chain, zip_longest
from typing import TYPE_CHECKING, Any

from meshlab.api import arguments
from meshlab.api.result import SHOWN, Result, as_warnings, build_frame
from meshlab.base.messages.sanitize import format_count, join_truncated
from meshlab.base.reporting.markdown import escape_around_code
from meshlab.capacity.cost.line import USER_PRICES_LABEL
from meshlab.capacity.cost.price_notes import list_bill_notes
from meshlab.capacity.evaluated_design import Conditions, EvaluatedDesign
from meshlab.capacity.explore.measures import is_worse
from meshlab.capacity.forecast.exhaustion import describe_unknown_storage
from meshlab.capacity.forecast.forecast import summarise_capacity
from meshlab.capacity.forecast.requirements import describe_small_requests
from meshlab.capacity.progress import Progress
from meshlab.capacity.regressions import Answer, answer_questions, describe_downtime_change
from meshlab.capacity.report.formatting import span
from meshlab.capacity.service_changes import describe_service_changes, list_downtime_changes
from meshlab.importers.configs.document import Document
from meshlab.importers.configs.talos.documents import TalosSettings
from meshlab.importers.configs.talos.nodes import build_scheduling_fields
from meshlab.model import InputError, Topology
from meshlab.model.chains.recovery import estimate_recovery
from meshlab.model.resolved_design import resolve
from meshlab.model.spec.patch_reading import read_patch
from meshlab.model.spec.talos_options import resolve_talos_options
from meshlab.model.tables.loading import load_prices
from meshlab.provision.edit_limits import describe_partial_edits
from meshlab.provision.modelled.change import predict_change
from meshlab.provision.modelled.predicted_change import PredictedChange
from meshlab.provision.plan.data_loss import PARTIAL_CHAIN_DATA
from meshlab.provision.plan.preview import format_monthly_cost
from meshlab.provision.run.change_summary import MAX_NAMES, format_effects, format_erasures, format_spec_edits
from meshlab.provision.run.spec_edits import compare_specs
from meshlab.provision.unapplied import describe_unapplied_settings, describe_unused_replica_names
from meshlab.review.blockers import describe_blockers
from meshlab.review.compatibility import parse_version
from meshlab.review.table import NO_BRING_UP_RISK
from meshlab.simulate.verdict.headlines import describe_row, describe_survival
from meshlab.simulate.verdict.row import Status
from meshlab.views.terminal import SCREEN_LINES, count_screen_lines

if TYPE_CHECKING:
    import pandas as pd

MAX_COMMENT_WORDS = 200
_MAX_LINE_WORDS = 40
_LINE_WIDTH = 120
_MAX_EDITS = 3
_MAX_EDIT_WORDS = 12
_BY_IMPORTANCE = ("N+1", "plan", "quorum", "capacity", "downtime", "requests", "review", "cost")
"""The order in which questions give the title its problem: what users would see comes first."""


class DesignCheck(Result):
    """What a change does to a design's answers and to its running cluster. Returned by `Cluster.check`."""

    def __init__(
        self,
        topology: Topology,
        base: Topology | None,
        budget: float | None,
        horizon: float,
        day: date,
        progress: Progress,
    ) -> None:
        self._budget = arguments.check_budget(budget)
        unknown_versions: list[str] = []
        if base is not None:
            unknown_versions = [
                key for key in base.versions.unstated if key not in topology.versions.unstated
            ]
            base = _assume_no_downgrade(base, topology)
            topology = topology.keep_versions(base.versions)
        self._after = _evaluate(topology, day, horizon)
        self._before = None if base is None else _evaluate(base, day, horizon)
        progress(0, 2, "the design")
        comparisons = answer_questions(self._before, self._after, self._budget)
        progress(1, 2, "the plan")
        self._change = predict_change(base, topology)
        of_change = _answer_plan(self._change, base)
        if unknown_versions:
            caveat = f"any upgrade is unknown, because the base has no `versions.{unknown_versions[0]}`"
            of_change = replace(of_change, after=f"{of_change.after}; {caveat}")
        of_spec = _list_old_refusals(self._change, topology)
        self._plan_answer = replace(of_change, problems=(*of_change.problems, *of_spec))
        self._is_unplannable = bool(of_spec) and not of_change.problems
        self._answers = (*comparisons, self._plan_answer)
        self._edits = [] if base is None else compare_specs(base, topology)
        self._effects = (
            *_iter_effects(self._change, topology),
            *_iter_edit_notices(self._change, base, topology),
        )
        self._erasures = [*format_erasures(self._change.effects), *(f"{n}." for n in self._change.data_notes)]
        self._unapplied = [] if base is None else _describe_new_unapplied_settings(base, topology)
        self._limits = tuple(self._iter_limits())

    @property
    def passed(self) -> bool:
        """Whether nothing regressed, `plan` accepts the spec, and the cost is known to be within any budget."""
        return not any(answer.problems for answer in self._answers)

    def __bool__(self) -> bool:
        return self.passed

    def _list_failed_questions(self) -> list[str]:
        return [answer.question for answer in self._answers if answer.problems]

    @property
    def _has_unknown_chain(self) -> bool:
        return self._after.upgraded.table.status is Status.UNKNOWN

    def _list_unknown_answers(self) -> list[str]:
        """Return the questions that lack an input. `passed` ignores them, unless the base had that input."""
        is_unknown = {
            "N+1": self._after.n_plus_one.status == "unknown" or self._has_unknown_chain,
            "capacity": bool(describe_unknown_storage(self._after.topology)),
        }
        return [question for question in is_unknown if is_unknown[question]]

    def _describe_caveat(self) -> str:
        """Return the old review errors and the unknown sizes. If the review fails, its row lists the errors instead."""
        after = self._after
        is_review_passed = not any(answer.problems for answer in self._answers if answer.question == "review")
        blockers = describe_blockers(after.topology, day=after.resolved.day) if is_review_passed else ""
        return ". ".join(filter(None, (blockers, describe_unknown_storage(after.topology))))

    @property
    def title(self) -> str:
        """The verdict, and then any review error or unknown input that qualifies it."""
        return ". ".join(filter(None, (self._answer, self._caveat)))

    @property
    def _answer(self) -> str:
        subject = f"Check of {self._after.topology.name}"
        if not self.passed:
            return f"{subject} failed: {_first_sentence(self._find_main_problem())}"
        verdict = f"{subject} passed"
        if self._before and not self._change.old_refusal:
            verdict += f": the change causes no regression, and involves {self._plan_answer.after}"
        # "Passed" alone would hide a flaw that the base has too, or an unknown load.
        table = self._after.upgraded.table
        if self._after.failing_findings or (table.services and self._before is None):
            return f"{verdict}. {describe_survival(table)}"
        return verdict

    def _find_main_problem(self) -> str:
        if rows := self._after.usual_failures:
            return describe_row(rows[0])
        failed = [answer for answer in self._answers if answer.problems]
        if self._is_unplannable and len(failed) > 1:
            failed.remove(self._plan_answer)  # That refusal is not about the change.
        return min(failed, key=lambda answer: _BY_IMPORTANCE.index(answer.question)).problems[0]

    @property
    def notes(self) -> Sequence[str]:
        """The erased data, the problems, what else applying the change does, and then the limits of the answer."""
        notes = self._select_notes(None)
        warnings = [note for note in notes if note not in self._limits]
        return (*as_warnings(warnings), *notes[len(warnings) :])

    def _select_notes(self, count: int | None) -> tuple[str, ...]:
        """Return `count` notes, preferring erased data, each question's first problem, the effects, then the limits."""
        questions = {text: answer.question for answer in self._answers for text in answer.problems}
        problems = [
            [f"{question}: {text}" for text, question in questions.items() if question == answer.question]
            for answer in self._answers
        ]
        first_problems = [texts[0] for texts in problems if texts]
        # The second problem of every question comes before any third one.
        rounds = zip_longest(*(texts[1:] for texts in problems))
        later_problems = [text for text in chain.from_iterable(rounds) if text]
        effects = [note for note in self._effects if note not in self._erasures]
        by_priority = [
            note
            for note in (*self._erasures, *first_problems, *effects, *self._limits, *later_problems)
            if note
        ]
        selected = set(by_priority[:count])
        in_display_order = (*self._erasures, *first_problems, *later_problems, *effects, *self._limits)
        return tuple(note for note in in_display_order if note in selected)

    def _iter_limits(self) -> Iterator[str]:
        before, after = self._before, self._after
        if before and self._has_unknown_chain:
            yield f"{describe_survival(after.upgraded.table)}."
        has_patches = any(resolve_talos_options(after.topology, m).patches for m in after.topology.machines)
        if has_patches and (self._change.reconfigured or self._change.reboots):
            yield "In patches, only firewalls, pod limits, reservations, labels and taints are analyzed."
        yield from self._unapplied
        if refusal := self._change.old_refusal:
            if _accepts_no_bring_up(after.topology):
                yield f"Accepted: `plan` refuses the spec: {_first_sentence(refusal)}."
            else:
                risk = f"{{rule: {NO_BRING_UP_RISK}, reason: ...}}"
                yield f"If another tool builds this cluster, add `{risk}` to `accepted-risks`."
            if before:
                yield "`plan` refuses the base too, so the list of restarts may be incomplete."
        if before is None:
            yield "There is no base, so only review errors, what fails today, the plan and the budget can fail."
        else:
            accepted = {risk.rule for risk in before.topology.accepted_risks}
            if rules := [risk.rule for risk in after.topology.accepted_risks if risk.rule not in accepted]:
                yield f"Newly accepted risks: {join_truncated(rules, 4)}."
            yield from describe_service_changes(before, after)
            yield from _describe_new_unknown_sizes(before, after)
            if slower := _list_slower_links(before.topology, after.topology):
                yield f"Slower links, whose need between machines is unknown: {join_truncated(slower, 4)}."
            for change in list_downtime_changes(before, after):
                if change.exemption:
                    yield f"Allowed, because {change.exemption}: {describe_downtime_change(change)}."
        if unavailable := [name for name in after.n_plus_one.unavailable if name not in after.table.services]:
            yield f"Regardless of N+1 capacity, a single loss takes down {join_truncated(unavailable, 4)}."
        yield from describe_small_requests(after.topology, after.resolved.day)
        yield from after.resolved.coverage.notes
        if after.n_plus_one.status == "unknown":
            yield after.n_plus_one.answer
        if self._budget is not None:
            if any(USER_PRICES_LABEL in text for text in after.cost.missing):
                yield "Put your prices in prices.csv beside the spec, with the columns item, price and unit."
            yield from (f"Prices: {note}." for note in list_bill_notes(after.topology))
        elif after.cost.missing:
            items = (text.partition(": ")[0] for text in after.cost.missing)
            yield f"Without a price: {join_truncated(items, 3)}."
        yield f"Forecasts cover {span(after.conditions.horizon_s)} and rest on the spec's estimates."

    def to_frame(self) -> pd.DataFrame:
        """Return ``before``, ``after``, ``passed`` and ``problems`` by question."""
        rows = (
            (answer.question, answer.before, answer.after, not answer.problems, "; ".join(answer.problems))
            for answer in self._answers
        )
        return build_frame(
            rows, {"question": str, "before": str, "after": str, "passed": bool, "problems": str}
        )

    def _display_frame(self) -> pd.DataFrame:
        return self.to_frame().drop(columns=["problems"] if self._before else ["problems", "before"])

    def _fold_rows(self, frame: pd.DataFrame) -> list[str]:
        """Show the questions that fail, and those whose answer changes. The title has the plan's answer."""
        nouns = []
        for answer in self._answers:
            has_changed = answer.before not in ("", answer.after)
            nouns.append(SHOWN if answer.problems or has_changed else "passed question")
        return nouns

    def to_dict(self) -> dict[str, Any]:
        """Return the document of ``meshlab check --json``."""
        return {
            "answer": self.title,
            "passed": self.passed,
            "budget": self._budget,
            "questions": [
                asdict(answer) | {"problems": list(answer.problems), "passed": not answer.problems}
                for answer in self._answers
            ],
            "notes": list(self._limits),
            "edits": list(map(asdict, self._edits)),
            "restarts": self._change.restarts,
            "reboots": self._change.reboots,
            "reconfigured": list(self._change.reconfigured),
            "outages": self._change.outages,
            "erased": self._change.erased,
            "operations": list(self._change.operations),
            "effects": list(map(asdict, self._change.effects)),
            "syncs": list(map(asdict, _estimate_syncs(self._change, self._after.topology))),
            "bill": {"monthly_change": self._change.monthly_cost, "unpriced": self._change.unpriced},
        }

    def to_markdown(self, verbose: bool = False) -> str:
        """Return a pull request comment. It has fewer than 200 words, unless `verbose` asks for every problem.

        Erased data is always named in full, whatever the length.
        """
        title = self.title if verbose else _limit_words(self.title)
        # Markdown joins these lines again.
        head = textwrap.wrap(
            f"**{_escape(title)}**", _LINE_WIDTH, break_long_words=False, break_on_hyphens=False
        )
        if edits := format_spec_edits(self._edits, None if verbose else _MAX_EDITS, "`--verbose`"):
            head.append("")
            # An indented code block, which no value can end.
            head += [f"    {line if verbose else _limit_words(line, _MAX_EDIT_WORDS)}" for line in edits]
        head += ["", "|Question|Before|After|Result|", "|---|---|---|---|"]
        for answer in self._answers:
            result = "**failed**" if answer.problems else "passed"
            head.append(f"|{answer.question} |{answer.before or '-'} |{answer.after} |{result}|")
        notes = self.notes

        def render(count: int) -> str:
            rest = ["", f"`--verbose` shows {len(notes) - count} more."] if count < len(notes) else []
            bullets = (
                f"- {_escape(note if verbose or note in self._erasures else _limit_words(note))}"
                for note in self._select_notes(count)
            )
            return "\n".join([*head, "", *bullets, *rest])

        if verbose:
            return render(len(notes))
        longest_first = map(render, range(min(len(notes), SCREEN_LINES), len(self._erasures), -1))
        return next(filter(_fits_comment, longest_first), render(len(self._erasures)))


class ChangeChecker:
    """Applies the rules of `Cluster.check` to changes of one design, so that analyses suggest only valid ones."""

    def __init__(self, base: Topology, day: date, horizon: float) -> None:
        self._base = base
        self._before = _evaluate(base, day, horizon)

    def list_problems(self, topology: Topology) -> list[str]:
        """Return the problems that the change causes. Those that the base has too are not among them."""
        before = self._before
        after = _evaluate(topology, before.resolved.day, before.conditions.horizon_s)
        answers = (
            *answer_questions(before, after, None),
            _answer_plan(predict_change(self._base, topology), self._base),
        )
        old_shares = {row.service: row.failed_fraction for row in before.usual_failures}
        inherited = [
            describe_row(row)
            for row in after.usual_failures
            if not is_worse(row.failed_fraction, old_shares.get(row.service, 0.0))
        ]
        return [problem for answer in answers for problem in answer.problems if problem not in inherited]


def _evaluate(spec: Topology, day: date, horizon_s: float) -> EvaluatedDesign:
    return EvaluatedDesign(resolve(with_patched_nodes(spec), day), Conditions(horizon_s))


def _describe_new_unknown_sizes(before: EvaluatedDesign, after: EvaluatedDesign) -> list[str]:
    """Say which inputs the added machines lack. One that an existing machine loses is a problem instead."""
    checked = {(fit.machine, fit.resource) for fit in before.fits}
    added = (fit for fit in after.fits if (fit.machine, fit.resource) not in checked)
    return [f"Capacity is unknown for {text}." for text in summarise_capacity(added, ()).unknown]


def _list_slower_links(before: Topology, after: Topology) -> list[str]:
    old = {link.name: link.bandwidth for link in before.links}
    return [link.name for link in after.links if 0 < link.bandwidth < old.get(link.name, 0.0)]


def _assume_no_downgrade(base: Topology, topology: Topology) -> Topology:
    """A base without a version can run an earlier default, so a spec that states one may only record it."""
    versions = {
        key: min(getattr(base.versions, key), getattr(topology.versions, key), key=parse_version)
        for key in base.versions.unstated
        if key not in topology.versions.unstated
    }
    return replace(base, versions=base.versions.state(**versions)) if versions else base


def _answer_plan(change: PredictedChange, base: Topology | None) -> Answer:
    """Answer whether the change can be applied to the running cluster."""
    partial_count = sum(loss.kind == PARTIAL_CHAIN_DATA for loss in change.losses)
    counts = {
        "restart": len(change.restarts),
        "reboot": len(change.reboots),
        "reconfigured machine": len(change.reconfigured),
        "retired machine": len(change.retired),
        "erased volume": len(change.losses) - partial_count,
        "partly erased volume": partial_count,
        "full sync": len(change.empty_replicas),
    }
    if change.refusals or change.old_refusal:
        after = "refused"
    elif any(counts.values()):
        after = ", ".join(format_count(count, noun) for noun, count in counts.items() if count)
    else:
        after = "no restart" if base else "possible"
    return Answer(question="plan", before="", after=after, problems=change.problems)


def _accepts_no_bring_up(topology: Topology) -> bool:
    return any(risk.rule == NO_BRING_UP_RISK for risk in topology.accepted_risks)


def _list_old_refusals(change: PredictedChange, topology: Topology) -> list[str]:
    """Return why `plan` refuses the spec although the change is not the reason, unless the spec accepts that."""
    if not change.old_refusal or _accepts_no_bring_up(topology):
        return []
    return [f"{_first_sentence(change.old_refusal)}. `meshlab plan` shows the whole refusal"]


@dataclass(frozen=True)
class _Sync:
    """The sync of a replica that starts empty: its median in `seconds`, and its range and method in `duration`."""

    replica: str
    machine: str
    seconds: float
    duration: str


def _estimate_syncs(change: PredictedChange, topology: Topology) -> Iterator[_Sync]:
    for replica in change.empty_replicas:
        recovery = estimate_recovery(topology, topology.workload(replica.workload.name), replica.machine)
        median_s = recovery.unattended.quantile(0.5)
        yield _Sync(replica.name, replica.machine, median_s, recovery.describe_first_sync())


def _iter_effects(change: PredictedChange, topology: Topology) -> Iterator[str]:
    yield from format_effects(change.effects)
    interrupted = {effect.component for effect in change.effects}
    if others := [name for name in change.reconfigured if name not in interrupted]:
        yield f"Changes settings that can interrupt {join_truncated(others, MAX_NAMES)}."
    if change.outages:
        yield f"Takes down {join_truncated(change.outages, MAX_NAMES)}."
    if options := [f"`{option}`" for option in change.operations]:
        yield f"Needs `meshlab apply` with {join_truncated(options, MAX_NAMES)}."
    replicas_by_duration: dict[str, list[str]] = {}
    for sync in _estimate_syncs(change, topology):
        replicas_by_duration.setdefault(sync.duration, []).append(sync.replica)
    for duration, replicas in replicas_by_duration.items():
        yield f"The sync of {join_truncated(replicas, MAX_NAMES)} takes {duration}."
    if change.monthly_cost or change.unpriced:
        yield f"AWS bill: {format_monthly_cost(change.monthly_cost, change.unpriced)}."


def _iter_edit_notices(change: PredictedChange, base: Topology | None, topology: Topology) -> Iterator[str]:
    """Yield the results that differ from what the edits suggest."""
    if base is None:
        return
    notices = list(describe_partial_edits(base, topology))
    notices += (text for plan in change.plans for text in describe_unused_replica_names(plan, topology))
    yield from (f"{notice[0].upper()}{notice[1:]}." for notice in notices)
    old, new = ({key: row.mid for key, row in load_prices(spec).items()} for spec in (base, topology))
    if old != new:
        yield "The specs have different price tables. The cost row includes that difference; the AWS bill does not."


def _describe_new_unapplied_settings(base: Topology, topology: Topology) -> list[str]:
    """Return the plan's notices about settings that the change adds, and that no plan deploys."""
    old_notices = set(describe_unapplied_settings(base))
    return [
        re.sub("^this ", "This ", notice) + "."  # Others begin with the name of a machine.
        for notice in describe_unapplied_settings(topology)
        if notice not in old_notices and "does not apply" in notice
    ]


def _fits_comment(markdown: str) -> bool:
    word_count = len(markdown.replace("|", " ").split())
    return word_count < MAX_COMMENT_WORDS and count_screen_lines(markdown) <= SCREEN_LINES


def _first_sentence(text: str) -> str:
    return text.splitlines()[0].partition(". ")[0].rstrip(".:")


def _limit_words(text: str, limit: int = _MAX_LINE_WORDS) -> str:
    """Shorten a long note. Rather than cut a command, end with the sentence before it."""
    words = text.split()
    if len(words) <= limit:
        return text
    kept = " ".join(words[:limit])
    ends_inside_code = kept.count("`") % 2 == 1
    if ends_inside_code and ". " in kept:
        return kept.rpartition(". ")[0] + "."
    return kept + "…"


def _escape(text: str) -> str:
    # The word joiner keeps GitHub from notifying a user whose name follows an @. Inside a word, as in the
    # option `--resync tron@worker-3`, an @ notifies nobody.
    return re.sub("(?<![A-Za-z0-9])@", "@\N{WORD JOINER}", escape_around_code(text))


def with_patched_nodes(topology: Topology) -> Topology:
    """Return the design with the pod limits, reserved resources, labels and taints that its patches set."""
    # The analyses do not read patches themselves.
    for machine in topology.machines:
        try:
            patches = [
                read_patch(entry, topology.origin, machine.name, number)
                for number, entry in enumerate(resolve_talos_options(topology, machine).patches, 1)
            ]
        except InputError:  # The planner refuses this patch, and says why.
            continue
        documents = [Document(item, patch.file) for patch in patches for item in patch.originals]
        fields = build_scheduling_fields(TalosSettings(role=machine.role).with_documents(documents))
        if fields:
            fields["labels"] = tuple((dict(machine.labels) | dict(fields.get("labels", ()))).items())
            fields["taints"] = tuple(dict.fromkeys((*machine.taints, *fields.get("taints", ()))))
            topology = topology.with_component(replace(machine, **fields))
    return topology
