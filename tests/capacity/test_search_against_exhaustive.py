"""The design search against one that builds every design of a small problem, and judges each as a whole cluster.

It shares the models of cost and of requests with `explore`, but neither the generator nor the pruning.
"""

from dataclasses import replace
from functools import cache
from itertools import combinations_with_replacement, product
from typing import NamedTuple

import pytest

import meshlab
from meshlab.capacity.cost.bill import compute_monthly_total
from meshlab.capacity.cost.hardware import count_sync_days
from meshlab.capacity.cost.offers import build_machine, list_offers
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.forecast.fits import fits
from meshlab.model.chains.recovery import estimate_recovery
from meshlab.model.components.workload import Proxy
from meshlab.simulate.availability.long_run import estimate_chain_year
from support.design_problems import GROUPS, build_problem

MARGIN = 0.95
GROUP_MARGIN = 0.75
PROXY = Proxy(max_in_flight=80, retries=1, health_check=2.0)
OTHER_CLIENTS = {"consensus_client": "lodestar", "consensus_image": "chainsafe/lodestar:v2.2.0"}


class Shape(NamedTuple):
    roles: tuple[str, ...]
    sites: int
    offers: int
    max_replicas: int
    max_busy_replicas: float


class Figures(NamedTuple):
    """The last two are the sums of the chains' p99s for each group of users."""

    usd: float
    failed: float
    p99_ms: float
    europe_ms: float
    asia_ms: float


SHAPES = (
    Shape(("tron",), 3, 2, 3, 1.4),
    Shape(("ethereum",), 2, 2, 3, 1.4),
    Shape(("solana", "tron"), 2, 2, 2, 0.75),
    Shape(("solana",), 4, 4, 3, 1.4),
    Shape(("ethereum", "solana"), 2, 1, 2, 0.75),
)
QUICK_SEEDS = (0, 3)


def iter_layouts(topology, role, shape):
    """Yield each choice of (site, offer, has other clients) for a chain's replicas, with each proxy."""
    sites = [f"site-{number + 1}" for number in range(shape.sites)]
    chain = topology.workload(role)
    kinds = [
        (site, offer, has_other_clients)
        for site in sites
        for offer in list_offers(topology, site)
        if offer.cores >= chain.cores and offer.memory >= chain.memory
        for has_other_clients in {False, role == "ethereum"}
    ]
    for count in range(1, shape.max_replicas + 1):
        yield from product(combinations_with_replacement(kinds, count), (None, PROXY))


def build(original, layouts):
    topology = original
    for role, (replicas, proxy) in layouts.items():
        machines = {False: [], True: []}
        for number, (site, offer, has_other_clients) in enumerate(replicas):
            topology = topology.with_component(build_machine(original, offer, site, f"{role}-host-{number}"))
            machines[has_other_clients].append(f"{role}-host-{number}")
        name, rate = role, original.workload(role).requests_per_second
        for has_other_clients, names in machines.items():
            if names:
                fields = {
                    "name": name,
                    "machines": tuple(names),
                    "replicas": len(names),
                    "requests_per_second": rate,
                }
                fields |= OTHER_CLIENTS if has_other_clients else {}
                topology = topology.with_component(replace(original.workload(role), proxy=proxy, **fields))
                name, rate = f"{role}-other", 0.0
    return topology.without(*(worker.name for worker in original.workers))


def price_move(original, design, layouts):
    """Return the setup fees, and the rent of today's servers until their successors have synced."""
    usd = 0.0
    for role, (replicas, _) in layouts.items():
        offers = [offer for _, offer, _ in replicas]
        old = original.machine(original.workload(role).machines[0])
        is_like_old = [
            (site, offer.name, other) == (old.site, "offer-1", False) for site, offer, other in replicas
        ]
        if any(is_like_old):
            del offers[is_like_old.index(True)]
        else:
            members = [workload for workload in design.workloads if workload.role == role]
            syncs = (estimate_recovery(design, w, name).unattended for w in members for name in w.machines)
            usd += old.monthly_cost * max(map(count_sync_days, syncs)) * 12 / 365
        usd += sum(offer.setup_cost for offer in offers)
    return usd


@cache
def solve(seed):
    """Return a problem, and the figures of each of its designs with the price of the move to it."""
    shape = SHAPES[seed % len(SHAPES)]
    cluster = build_problem(seed, shape.roles, shape.sites, shape.offers, shape.max_busy_replicas)
    return cluster, shape, list(search_exhaustively(cluster, shape))


def search_exhaustively(cluster, shape):
    original = cluster.topology
    sampler = PriceSampler(20_000, 0, topology=original)
    for layouts in product(*(iter_layouts(original, role, shape) for role in shape.roles)):
        by_role = dict(zip(shape.roles, layouts, strict=True))
        design = build(original, by_role)
        if all(fit.fits for fit in fits(design)):
            years = [estimate_chain_year(design, role) for role in shape.roles]
            figures = Figures(
                compute_monthly_total(design, sampler).monthly.mid,
                sum(year.rate * year.failed_fraction for year in years) / sum(year.rate for year in years),
                1000 * max(p99_s for year in years for p99_s in year.p99_by_group.values()),
                *(1000 * sum(year.p99_by_group[group] for year in years) for group in GROUPS),
            )
            yield figures, price_move(original, design, by_role)


def beats(design, other):
    """Whether a design is 5 % cheaper at the same quality, or 5 % better at the same price."""
    is_no_worse = all(a <= b * (1 + 1e-9) for a, b in zip(design, other, strict=True))
    return is_no_worse and any(a < MARGIN * b for a, b in zip(design[:3], other[:3], strict=True))


def matches(design, other):
    """Whether the other design is less than 5 % cheaper or better, and less than a quarter faster for each group."""
    margins = (MARGIN, MARGIN, MARGIN, GROUP_MARGIN, GROUP_MARGIN)
    return all(margin * a <= b for margin, a, b in zip(margins, design, other, strict=True))


def read_figures(row, roles):
    prefixes = [f"p99_{role}" for role in roles] if len(roles) > 1 else ["p99"]
    sums = (sum(row[f"{prefix}_{group}_ms"] for prefix in prefixes) for group in GROUPS)
    return Figures(*row[["usd_per_month", "failed_request_fraction", "p99_ms"]], *sums)


def measure_saved(cluster, roles):
    rates = {role: cluster[role].requests_per_second for role in roles}
    failed = cluster.availability().to_frame()["failed_request_fraction"]
    years = [estimate_chain_year(cluster.topology, role) for role in roles]
    return Figures(
        cluster.cost().total_usd_per_month,
        sum(rate * failed[role] for role, rate in rates.items()) / sum(rates.values()),
        1000 * max(year.p99_s for year in years),
        *(1000 * sum(year.p99_by_group[group] for year in years) for group in GROUPS),
    )


@pytest.mark.parametrize(
    "seed",
    [pytest.param(seed, marks=() if seed in QUICK_SEEDS else pytest.mark.nightly) for seed in range(30)],
)
@pytest.mark.long
def test_no_design_is_five_percent_cheaper_or_better(seed, tmp_path):
    cluster, shape, priced = solve(seed)
    designs = [figures for figures, _ in priced]
    budget = sorted(design.usd for design in designs)[len(designs) // 3]
    search = cluster.explore(budget=budget)
    frontier = {name: read_figures(row, shape.roles) for name, row in search.frontier().iterrows()}

    assert not [(name, d) for name, figures in frontier.items() for d in designs if beats(d, figures)]
    # The frontier also leaves out nothing: each design has a match on it.
    assert not [d for d in designs if not any(matches(figures, d) for figures in frontier.values())]
    recommended = frontier[search.recommended]
    assert recommended.usd <= budget
    assert MARGIN * recommended.failed <= min(design.failed for design in designs if design.usd <= budget)

    saved = meshlab.load(search.design(search.recommended).save(tmp_path / "cluster.yaml"))
    assert measure_saved(saved, shape.roles) == pytest.approx(recommended, rel=1e-9)
    assert "error" not in set(saved.review().to_frame()["severity"])
    assert len(saved.plan().to_frame())


ONE_CHAIN_SEEDS = [seed for seed in range(30) if len(SHAPES[seed % len(SHAPES)].roles) == 1]


@pytest.mark.parametrize(
    "seed", [pytest.param(seed, marks=pytest.mark.nightly if seed else ()) for seed in ONE_CHAIN_SEEDS]
)
@pytest.mark.long
def test_no_design_keeps_a_promise_for_less_with_the_price_of_moving(seed):
    cluster, shape, priced = solve(seed)
    months = (3, 12)[seed % 2]
    allowed = 1.05 * sorted(figures.failed for figures, _ in priced)[len(priced) // 2]
    lowest_usd = min(figures.usd + once / months for figures, once in priced if figures.failed <= allowed)

    search = cluster.explore(min_availability={shape.roles[0]: 1 - allowed}, horizon=f"{months}mo")
    chosen = search.frontier().loc[search.recommended]
    assert chosen["failed_request_fraction"] <= allowed
    assert chosen["usd_per_month"] + chosen["usd_once"] / months <= 1.01 * lowest_usd
    assert not any(search.path(search.recommended)["problems"])


@pytest.mark.parametrize("seed", ONE_CHAIN_SEEDS[:6])
@pytest.mark.nightly
def test_neither_a_larger_budget_nor_a_further_offer_makes_the_answer_worse(seed):
    cluster, _, priced = solve(seed)
    prices = sorted(figures.usd for figures, _ in priced)
    small, large = prices[len(prices) // 2], prices[-1]
    fewer_offers = cluster.update(cluster.name, offers=cluster.to_dict()["offers"][:1])

    def read_recommendation(design, **limits):
        search = design.explore(**limits)
        return search.frontier().loc[search.recommended]

    rows = [
        read_recommendation(design, budget=budget)
        for design, budget in ((fewer_offers, large), (cluster, small), (cluster, large))
    ]
    *others, best = (row["failed_request_fraction"] for row in rows)
    assert best <= 1.03 * min(others)

    before, after = map(read_recommendation, (fewer_offers, cluster))
    if before["n_plus_one"]:  # Otherwise, the offer may be what makes N+1 possible.
        usd_before, usd_after = (row["usd_per_month"] + row["usd_once"] / 24 for row in (before, after))
        assert usd_after <= usd_before + 1
