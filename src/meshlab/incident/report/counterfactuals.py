"""Simulate an incident again with another design, using the same random numbers.

The incident is given as a scenario, `actual`: its faults, and the Raft leaders at its start. `evaluate` simulates it
on the unchanged design (`today`), and then once for each change: a step of the design search for a chain that failed
requests, one of `CHANGES` to the control plane and to Vault, or an alert before space ran out.

Replicates are compared in pairs with the same random numbers, so most of the noise cancels. The saving of a pair is
the loss without the change minus the loss with it. A chain's loss is its failed requests, and that of any other
service its downtime. `savings.py` ranks and formats the results.
"""

import math
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import reduce
from statistics import median
from typing import NamedTuple

import numpy

from meshlab.capacity.cost import monthly_cost
from meshlab.capacity.explore.dimensions import DIMENSIONS
from meshlab.incident.rank.scenario import SharedCauses
from meshlab.incident.report.candidates import Candidate, Change, list_chain_candidates
from meshlab.incident.report.compared_requests import MAX_FAILOVER_S
from meshlab.incident.report.designs import (
    Drawbacks,
    adapt_faults,
    find_blocker,
    find_drawbacks,
    needs_independence,
)
from meshlab.incident.report.runs import Conditions, Run, Unserved
from meshlab.incident.store.rows import EvidenceRow
from meshlab.model import InputError, Topology
from meshlab.review.vault import find_auto_unseal_blocker
from meshlab.simulate.requests.course import RequestCourse
from meshlab.simulate.scenario.kinds.requests import RequestFaultKind
from meshlab.simulate.scenario.kinds.table import KINDS
from meshlab.simulate.scenario.scenario import Scenario

REPLICATES = 40
MIN_EFFECT_S = 1.0
"""Smaller changes in downtime are not reported."""
MIN_SAVED_SHARE = 0.02
"""A saving of a smaller share of an outage is within the noise of the replay. This is an estimate."""
USAGE_ALERT = "an alert at 80 % usage, acted on before space ran out"
SHARED_CAUSE_OBJECTION = (
    "the stated cause may also hit what is added; "
    "if the faults were unrelated, give each its own 'shared-cause' in the statement"
)
COST_SAMPLES = 2_000
_FULL_PATTERN = re.compile(r"no space left|ENOSPC|disk quota exceeded|disk (?:is )?full", re.IGNORECASE)
Quantiles = tuple[float, float, float]
"""The 5 %, 50 % and 95 % quantiles."""


class RequestSaving(NamedTuple):
    """The failed requests of a chain without and with a change, and their difference, in seconds of its traffic.

    `per_second` turns them into requests; it is 0 if the rate is unknown. `is_failover` means that requests failed
    only until a lost replica was noticed. `shares` divides those seconds as the evidence does. `is_counted` means
    that the evidence has the number of failed requests. Without it, nothing bounds the number that a change saves.
    """

    was: float
    would: float
    saved: Quantiles
    per_second: float
    is_failover: bool = False
    shares: Unserved = Unserved(failed=1.0)
    is_counted: bool = False

    def to_requests(self, seconds: float) -> float:
        """Return the failed requests in some seconds; NaN if there are some, but their number is unknown."""
        return seconds and seconds * (self.per_second if self.is_counted else math.nan) * self.shares.failed

    def to_unserved(self, seconds: float) -> Unserved:
        """Return the requests in some seconds, by what became of them."""
        return Unserved(*(seconds * self.per_second * share for share in self.shares))


@dataclass(frozen=True)
class Counterfactual:
    """The effect of one change on one service's downtime, in seconds.

    `was` and `would` are the medians without and with the change. `saved` has the 5 %, 50 % and 95 % quantiles of
    their difference, so ``saved[1]`` is the median saving. It is negative if the change adds downtime.
    """

    change: str
    service: str
    was: float
    would: float
    saved: Quantiles
    usd_per_month: float | None = None
    extra_usd_per_month: float | None = None
    """The median cost of the changed design and its difference from today's. None unless the design has a price."""
    apply: Change | None = field(default=None, compare=False)
    """Makes this change to a design; None for a change to operations."""
    drawbacks: Drawbacks = field(default_factory=Drawbacks)
    requests: RequestSaving | None = None
    """The effect on the failed requests, if the service is a chain. It then decides whether the change helps."""

    @property
    def loss(self) -> Counterfactual | RequestSaving:
        """The failed requests of a chain, or else the downtime. Both have `was`, `would` and `saved` in seconds."""
        return self.requests or self

    @property
    def gain_s(self) -> float:
        return self.loss.saved[1]

    @property
    def helps(self) -> bool:
        """Whether it saves a real share of the `loss`, in nearly all replicates.

        Any further replica takes a share of a failover's requests, so there it must save most of them.
        """
        if self.requests and self.requests.is_failover and not self.saves_most:
            return False
        return self.loss.saved[0] > 0 and self.gain_s >= max(MIN_EFFECT_S, MIN_SAVED_SHARE * self.loss.was)

    @property
    def saves_most(self) -> bool:
        return self.gain_s >= max(MIN_EFFECT_S, self.loss.was / 2)


def _list_downtimes(run: Run, service: str) -> list[float]:
    """Return the downtime in each replicate. A chain is down by the share of its requests that fails."""
    if course := run.courses.get(service):
        return [sum(span.length for span in one.states if not span.state.serving) for one in course.runs]
    return [timeline.downtime(service) for timeline in run.prediction.timelines]


def _only_fails_over(run: Run, chain: str) -> bool:
    """Return whether a chain stays up, and its remaining replicas answer all requests."""
    course = run.courses[chain]
    has_errors = any(isinstance(KINDS[f.kind], RequestFaultKind) or f.loss for f in run.scenario.faults)
    is_brief = course.median_failed_s <= MAX_FAILOVER_S and not run.prediction.services[chain].p50
    return is_brief and not (has_errors or course.has_backlog())


def _is_affected(run: Run, service: str, min_effect_s: float = MIN_EFFECT_S) -> bool:
    failed_s = run.courses[service].median_failed_s if service in run.courses else 0.0
    loss_s = max(run.prediction.services[service].p95, failed_s)
    return loss_s > 0 and loss_s >= min_effect_s


def with_kms_unseal(topology: Topology) -> Topology:
    """Return the topology with Vault unsealed by an AWS KMS key."""
    vaults = (replace(workload, seal="awskms") for workload in topology.workloads if workload.role == "vault")
    return reduce(Topology.with_component, vaults, topology)


def can_use_kms(topology: Topology) -> bool:
    """Return False if `plan` would refuse the AWS KMS seal, because Vault runs outside EC2."""
    vaults = (workload for workload in topology.workloads if workload.role == "vault")
    return not any(find_auto_unseal_blocker(topology, vault) for vault in vaults)


def with_pre_vote(topology: Topology) -> Topology:
    """Return the topology with PreVote enabled in every Raft group."""
    groups = (replace(group, prevote=True) for group in topology.raft_groups)
    return reduce(Topology.with_component, groups, topology)


def _make_scale_up(dimension: str, value: str) -> Callable[[Topology], Topology]:
    """Return a change that raises a dimension to `value`, and leaves a larger design as it is.

    A dimension is one choice of `explore`, such as the number of control-plane nodes ("masters"). Its `today` is the
    design's current value. If that is missing or is not a count, there is nothing to raise.
    """

    def change(topology: Topology) -> Topology:
        today = DIMENSIONS[dimension].today(topology)
        is_enough = today is None or not today.isdecimal() or int(today) >= int(value)
        return topology if is_enough else DIMENSIONS[dimension].change(topology, value)

    return change


def with_five_vault_servers(topology: Topology) -> Topology:
    """Return the topology with five control-plane nodes that all run Vault, if that is where Vault runs."""
    if DIMENSIONS["vault"].today(topology) != "masters":
        return topology
    larger = _make_scale_up("masters", "5")(topology)
    nodes = tuple(machine.name for machine in larger.control_plane)
    changed = [
        component
        for vault in larger.workloads
        if vault.role == "vault" and len(vault.machines) < len(nodes)
        for component in (
            replace(vault, machines=nodes, replicas=len(nodes)),
            *(replace(group, voters=nodes) for group in larger.raft_groups if group.name == vault.group),
        )
    ]
    return reduce(Topology.with_component, changed, larger) if changed else topology


KMS_UNSEAL = "Vault unsealed by a KMS key"
CHANGES: tuple[tuple[str, Change], ...] = (
    ("five control-plane nodes", _make_scale_up("masters", "5")),
    ("five Vault servers", with_five_vault_servers),
    ("a control plane in three zones", _make_scale_up("zones", "3")),
    (KMS_UNSEAL, with_kms_unseal),
    ("PreVote in every Raft group", with_pre_vote),
    ("Vault on the workers", lambda topology: DIMENSIONS["vault"].change(topology, "workers")),
)
SPEC_CHANGES = {
    "five control-plane nodes": "five 'machines' with 'role: control-plane', all listed as 'voters' in 'raft-groups'",
    "five Vault servers": "five control-plane 'machines', all as Vault's 'machines' and 'voters'",
    "a control plane in three zones": "a different 'zone' for each of the control plane's 'machines'",
    KMS_UNSEAL: "'seal: awskms' in Vault's entry of 'workloads', applied with --migrate-seal",
    "PreVote in every Raft group": "'prevote: true' in 'raft-groups'",
    "Vault on the workers": "workers as Vault's 'machines' in 'workloads' and as its 'voters' in 'raft-groups'",
}
"""How to make each of the `CHANGES` in a spec."""


def evaluate(
    topology: Topology,
    actual: Scenario,
    conditions: Conditions,
    replicates: int = REPLICATES,
    *,
    was_full: bool = False,
    shared: SharedCauses | None = None,
    has_cause: bool = False,
    without_server_errors: Collection[str] = (),
) -> tuple[Counterfactual, ...]:
    """Return what each change would have saved or added for each service, within the scenario.

    Parameters
    ----------
    was_full
        Whether a disk was seen to be full. An audit device also blocks for other reasons.
    shared
        The faults that the statement attributes to one cause.
    has_cause
        Whether the statement has a cause in words, which the other faults may share.
    without_server_errors
        The chains whose failed requests are known to have had no 5xx status.
    """
    today = conditions.run(topology, actual, replicates)
    affected = [name for name in today.prediction.services if _is_affected(today, name)]
    if not (affected and actual.faults):
        return ()
    has_downtime = any(downtime.p95 >= MIN_EFFECT_S for downtime in today.prediction.services.values())
    candidates = [*_vary_design(topology, CHANGES if has_downtime else ())]
    candidates += list_chain_candidates(
        topology, [name for name in affected if name in today.courses], actual, without_server_errors
    )
    results = []
    for candidate in candidates:
        adapted = adapt_faults(topology, actual, candidate.design, shared)
        if not find_blocker(topology, adapted, candidate.design):
            changed = conditions.run(candidate.design, adapted, replicates)
            effects = list(
                _compare(candidate.name, candidate.services or affected, today, changed, conditions)
            )
            may_share_cause = has_cause and needs_independence(topology, actual, candidate.design, shared)
            results += _add_price(effects, topology, candidate, may_share_cause)
    preventable = ("fill", "block-audit") if was_full else ("fill",)
    others = tuple(fault for fault in actual.faults if fault.kind not in preventable)
    if others != actual.faults:
        alerted = conditions.run(topology, replace(actual, faults=others), replicates)
        results += _compare(USAGE_ALERT, affected, today, alerted, conditions)
    return tuple(results)


def evaluate_design(
    topology: Topology,
    actual: Scenario,
    name: str,
    design: Topology,
    conditions: Conditions,
    *,
    shared: SharedCauses | None = None,
    has_cause: bool = False,
) -> list[Counterfactual]:
    """Return the effect of a design on each service that either design loses, however small the effect is."""
    today = conditions.run(topology, actual, REPLICATES)
    changed = conditions.run(design, adapt_faults(topology, actual, design, shared), REPLICATES)
    common = [service for service in today.prediction.services if service in changed.prediction.services]
    affected = [name for name in common if any(_is_affected(run, name, 0.0) for run in (today, changed))]
    # If no service is affected, one row still shows the design and its price.
    effects = list(_compare(name, affected or common[:1], today, changed, conditions, min_effect_s=0.0))
    may_share_cause = has_cause and needs_independence(topology, actual, design, shared)
    return _add_price(effects, topology, Candidate(name, lambda _: design, design), may_share_cause)


def _add_price(
    effects: Sequence[Counterfactual], topology: Topology, candidate: Candidate, may_share_cause: bool
) -> list[Counterfactual]:
    """Return the effects with the design's monthly cost and drawbacks. A cost of 0 means that it is not priced."""
    if not effects:
        return []
    design, apply = candidate.design, candidate.apply
    before, after = (
        monthly_cost(cluster, samples=COST_SAMPLES)[-1].monthly.mid for cluster in (topology, design)
    )
    usd, extra_usd = (
        (after, round(after - before, 6) + 0.0) if after and candidate.is_priced else (None, None)
    )
    errors, warnings = find_drawbacks(topology, design)
    objections = (SHARED_CAUSE_OBJECTION,) if may_share_cause else ()
    drawbacks = Drawbacks((*objections, *errors), (*candidate.caveats, *warnings))
    return [
        replace(effect, usd_per_month=usd, extra_usd_per_month=extra_usd, apply=apply, drawbacks=drawbacks)
        for effect in effects
    ]


def shows_full_disk(rows: Iterable[EvidenceRow]) -> bool:
    """Return whether a log record reports a disk without free space."""
    return any(_FULL_PATTERN.search(f"{row.text} {row.keys.get('error', '')}") for row in rows)


def _vary_design(topology: Topology, changes: Iterable[tuple[str, Change]]) -> Iterator[Candidate]:
    """Yield the changed designs, except for changes that are impossible or already made."""
    for name, change in changes:
        try:
            changed = change(topology)
        except InputError:
            continue
        uses_kms = any(
            workload.role == "vault" and workload.seal == "awskms" for workload in changed.workloads
        )
        if changed != topology and (not uses_kms or can_use_kms(changed)):
            yield Candidate(name, change, changed)


def _compare(
    change: str,
    services: Iterable[str],
    today: Run,
    changed: Run,
    conditions: Conditions,
    min_effect_s: float = MIN_EFFECT_S,
) -> Iterator[Counterfactual]:
    """Yield the effect on each service whose median saving or loss is at least `min_effect_s`."""
    for service in services:
        was, would = _list_downtimes(today, service), _list_downtimes(changed, service)
        requests = None
        if service in today.courses and service in changed.courses:
            unserved = conditions.unserved.get(service)
            requests = _compare_requests(today.courses[service], changed.courses[service], unserved)
            requests = requests._replace(is_failover=_only_fails_over(today, service))
        result = Counterfactual(
            change, service, median(was), median(would), _subtract(was, would), requests=requests
        )
        if max(abs(result.saved[1]), abs(result.gain_s)) >= min_effect_s:
            yield result


def _compare_requests(
    today: RequestCourse, changed: RequestCourse, unserved: Unserved | None
) -> RequestSaving:
    """Count both in seconds of today's traffic, because a design of the user's can have another rate.

    Where the replay fails more than the `unserved` requests of the evidence, a change saves its share of those.
    """
    rate, predicted_s = today.chain.rate, today.median_failed_s
    scale = changed.chain.rate / rate if rate and changed.chain.rate else 1.0
    was_s = min(predicted_s, unserved.total / rate) if rate and unserved else predicted_s
    share = was_s / predicted_s if predicted_s else 1.0
    savings = _subtract(today.failed_seconds, [scale * seconds for seconds in changed.failed_seconds])
    low, mid, high = (share * min(saved_s, predicted_s) if saved_s > 0 else saved_s for saved_s in savings)
    saving = RequestSaving(was_s, was_s - mid, (low, mid, high), rate, is_counted=bool(rate and unserved))
    if unserved and unserved.total:
        return saving._replace(shares=Unserved(*(count / unserved.total for count in unserved)))
    return saving


def _subtract(was: Sequence[float], would: Sequence[float]) -> Quantiles:
    low, mid, high = numpy.quantile(numpy.subtract(was, would), [0.05, 0.5, 0.95]).tolist()
    return low, mid, high
