"""Bad changes, DNS and providers: the outages that no replica, site or client prevents."""

from __future__ import annotations

import csv
import math
from datetime import date

import numpy as np
import pytest
from scipy.stats import chi2

import meshlab
from meshlab.capacity.evaluated_design import Conditions, EvaluatedDesign
from meshlab.capacity.regressions import answer_questions
from meshlab.model import InputError
from meshlab.model.data_files import read_bundled_csv
from meshlab.model.resolved_design import resolve
from meshlab.simulate.availability import availability, structure
from meshlab.simulate.availability.exact.services import MINUTES_PER_YEAR
from meshlab.simulate.availability.trees.common_causes import BAD_CHANGE, DNS_OUTAGE, PROVIDER_OUTAGE
from meshlab.simulate.availability.trees.formula import holds
from meshlab.simulate.parameters import Parameters
from meshlab.simulate.scenario.scenario import Fault, Scenario
from support.workload_clusters import YEAR_S

HARDENED = meshlab.load("hardened")
EXPOSE = {"type": "NodePort", "sources": ["0.0.0.0/0"]}


def spread(cluster, **site):
    """Move the second Ethereum replica to a second site."""
    cluster = cluster.add_site("dc-2", like="dc-1", network="10.43.0.0/24", **site)
    return cluster.update("worker-5", site="dc-2")


def diversify(cluster):
    cluster = cluster.update("ethereum", machines=["worker-2"])
    return cluster.add_workload(
        "second", like="ethereum", machines=["worker-5"], client="reth", consensus_client="prysm"
    )


def compute(cluster, service: str = "ethereum"):
    return availability(cluster, service, samples=200)[service]


def get_default_minutes(cause) -> float:
    defaults = Parameters.defaults()
    return defaults.value(cause.rate_parameter) * defaults.value(cause.duration_parameter) / 60


@pytest.mark.parametrize(
    ("name", "cause", "operators"),
    [("change", BAD_CHANGE, 2), ("dns", DNS_OUTAGE, 6), ("provider", PROVIDER_OUTAGE, 5)],
)
def test_the_defaults_follow_from_the_counted_incidents(name, cause, operators) -> None:
    """The 90 % Poisson interval is widened by two on each side."""
    since, until, *rows = csv.DictReader(read_bundled_csv("common-causes.csv").splitlines())
    rows = [row for row in rows if row["cause"] == name]
    assert all(since["date"] <= row["date"] < until["date"] and row["source"] for row in rows)
    years = operators * (int(until["date"][:4]) - int(since["date"][:4]))
    low, high = chi2.ppf([0.05, 0.95], [2 * len(rows), 2 * len(rows) + 2]) / 2
    rate = Parameters.defaults()[cause.rate_parameter]
    expected = np.array([low / 2, len(rows), high * 2]) / years
    assert [rate.low, rate.value.mean, rate.high] == pytest.approx(expected, rel=0.02)
    logs = np.log([3600 * float(row["hours"]) for row in rows if row["hours"]])
    duration = Parameters.defaults().distribution(cause.duration_parameter)
    assert (duration.a, duration.b) == pytest.approx((math.exp(logs.mean()), logs.std(ddof=1)), rel=0.02)


def test_no_site_or_client_gets_below_the_common_causes() -> None:
    exposed = HARDENED.update("ethereum", expose=EXPOSE)
    results = [compute(design) for design in (exposed, spread(exposed), diversify(spread(exposed)))]
    floor = get_default_minutes(BAD_CHANGE) + get_default_minutes(DNS_OUTAGE)
    assert [r.common_cause_unavailability * MINUTES_PER_YEAR for r in results] == pytest.approx(
        [floor] * 3, rel=0.01
    )
    assert results[-1].downtime_minutes_per_year == pytest.approx(floor, rel=0.02)
    assert results[-1].interval[1] > 5 * results[-1].interval[0]


def test_the_spec_overrides_the_rates_and_saves_them(tmp_path) -> None:
    cluster = HARDENED.update("ethereum", expose=EXPOSE, bad_changes="2/y", dns_outages="0/y")
    result = compute(meshlab.load(cluster.save(tmp_path / "cluster.yaml")))
    expected = 2 * Parameters.defaults().value(BAD_CHANGE.duration_parameter) / YEAR_S
    assert (result.bad_change_unavailability, result.dns_unavailability) == pytest.approx(
        (expected, 0), rel=0.01
    )


def test_the_hardware_only_figure_has_only_stated_common_causes() -> None:
    cluster = HARDENED.update("ethereum", expose=EXPOSE, software_faults="0/y")
    assert not compute(cluster).common_cause_unavailability
    assert compute(cluster.update("ethereum", dns_outages="1/y")).dns_unavailability


def test_a_workload_that_needs_a_chain_has_its_bad_changes_but_not_its_dns() -> None:
    cluster = HARDENED.update("ethereum", expose=EXPOSE).add_workload("indexer", needs=["ethereum"], cores=1)
    result = compute(cluster, "indexer")
    assert result.bad_change_unavailability
    assert not result.dns_unavailability


def test_exposing_a_chain_is_no_regression() -> None:
    designs = (HARDENED, HARDENED.update("ethereum", expose=EXPOSE))
    before, after = (
        EvaluatedDesign(resolve(design, date(2026, 12, 1)), Conditions(0.0)) for design in designs
    )
    assert after.services["ethereum"].dns_unavailability
    answers = answer_questions(before, after, None)
    assert not [
        answer.problems
        for answer in answers
        if answer.question in ("downtime", "requests") and answer.problems
    ]


def test_sites_of_one_provider_fail_together() -> None:
    one_site = HARDENED.update("dc-1", provider="acme")
    together, apart = (spread(one_site, provider=name) for name in ("acme", "other"))
    added = compute(together).downtime_minutes_per_year - compute(apart).downtime_minutes_per_year
    assert added == pytest.approx(get_default_minutes(PROVIDER_OUTAGE), rel=0.01)
    assert compute(together, "tron").unavailability == compute(HARDENED, "tron").unavailability
    assert not compute(together.update("dc-2", provider_outages="0/y")).provider_unavailability

    formulas = structure(together)
    states = together.fail("acme").to_frame()["serving"]
    event = PROVIDER_OUTAGE.name_event("acme")
    assert not states["ethereum"] and not holds(formulas["ethereum"], {event: False})
    assert states["etcd"] and holds(formulas["etcd"], {event: False})
    assert apart.fail("acme").to_frame().loc["ethereum", "serving"]


def test_a_second_hosted_site_adds_no_cause() -> None:
    hosted = HARDENED.update("dc-1", place="hosted", provider="acme")
    assert compute(spread(hosted)).provider_unavailability == pytest.approx(
        compute(hosted).provider_unavailability, rel=0.01
    )


def test_a_scenario_fails_a_provider_as_it_fails_its_sites() -> None:
    cluster = spread(HARDENED.update("dc-1", provider="acme"))
    provider, sites = (
        cluster.simulate(fail=names, duration="10m", replicates=2).to_frame().select_dtypes("number")
        for names in ("acme", ["dc-1", "dc-2"])
    )
    assert provider.equals(sites)
    with pytest.raises(InputError, match="can only fail"):
        cluster.simulate(Scenario(name="restart", faults=(Fault.restart("acme", 1.0),), horizon=60.0))
