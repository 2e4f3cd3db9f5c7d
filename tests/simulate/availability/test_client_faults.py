"""Faults of chain clients, missed forks and halts of a network, in each analysis."""

from __future__ import annotations

import math
from datetime import UTC, date, datetime

import numpy as np
import pytest
from scipy.stats import chi2

import meshlab
from meshlab.api.analysis.downtime_causes import describe_main_cause
from meshlab.capacity.evaluated_design import Conditions, EvaluatedDesign
from meshlab.capacity.regressions import answer_questions
from meshlab.model import InputError, Interval, State, Timeline, UnknownComponent
from meshlab.model.chains.halts import load_public_outages
from meshlab.model.chains.replicas import list_replicas
from meshlab.model.chains.settings import UnsupportedClient
from meshlab.model.health.forks import apply_observed_forks, find_missed_forks
from meshlab.model.resolved_design import resolve
from meshlab.model.tables.chain_clients import list_clients
from meshlab.model.tables.loading import load_clients
from meshlab.simulate.availability import availability
from meshlab.simulate.availability.exact.services import MINUTES_PER_YEAR, DowntimeSolver
from meshlab.simulate.parameters import Parameters
from meshlab.simulate.run.run import simulate
from meshlab.simulate.scenario.scenario import Fault, Scenario
from support.workload_clusters import YEAR_S

HARDENED = meshlab.load("hardened")
OLD_GETH = "ethereum/client-go:v1.15.11"
AFTER_THE_FORK = datetime(2027, 2, 1, tzinfo=UTC).timestamp()


def split(**second):
    """Return `hardened` with its second Ethereum replica as a workload of its own."""
    cluster = HARDENED.update("ethereum", machines=["worker-2"])
    return cluster.add_workload("second", like="ethereum", machines=["worker-5"], **second)


def compute(cluster, service: str = "ethereum"):
    return availability(cluster, service, samples=200)[service]


@pytest.mark.parametrize(("role", "clients_per_node"), [("ethereum", 2), ("solana", 1), ("tron", 1)])
def test_the_default_rate_follows_from_the_counted_faults(role: str, clients_per_node: int) -> None:
    """Only Ethereum had several clients throughout. The 90 % Poisson interval is widened by two on each side."""
    rows, years = load_public_outages()
    count = sum((row["chain"], row["kind"]) == (role, "fault") for row in rows)
    clients = (
        sum(client.part.startswith("ethereum/") for client in load_clients()) if role == "ethereum" else 1
    )
    node_years = years * clients / clients_per_node
    low, high = chi2.ppf([0.05, 0.95], [2 * count, 2 * count + 2]) / 2
    default = Parameters.defaults()[f"{role}.software-faults"]
    expected = np.array([low / 2, count, high * 2]) / node_years
    assert [default.low, default.value.mean, default.high] == pytest.approx(expected, rel=0.02)


def test_the_default_duration_follows_from_the_counted_faults() -> None:
    rows, _ = load_public_outages()
    logs = np.log([3600 * float(row["hours"]) for row in rows if row["kind"] == "fault" and row["hours"]])
    duration = Parameters.defaults().distribution("chain.software-repair")
    assert (duration.a, duration.b) == pytest.approx((math.exp(logs.mean()), logs.std(ddof=1)), rel=0.02)
    since, until, *outages = rows
    assert all(since["date"] <= row["date"] < until["date"] and row["source"] for row in outages)


@pytest.mark.parametrize(
    ("stated", "clients"),
    [
        ({"image": "ghcr.io/paradigmxyz/reth:v2.1.0"}, ("reth", "lighthouse")),
        ({"image": "nethermind/nethermind"}, ("nethermind", "lighthouse")),
        ({"image": "registry.example:5000/reth-team/geth@sha256:" + "0" * 64}, ("geth", "lighthouse")),
        ({"image": "registry.example/node:7"}, ("geth", "lighthouse")),
        ({"consensus_image": "gcr.io/prysmaticlabs/prysm/beacon-chain:v7.1.0"}, ("geth", "prysm")),
        ({"client": "besu", "consensus_client": "teku"}, ("besu", "teku")),
    ],
)
def test_clients_are_stated_or_inferred(stated, clients) -> None:
    assert list_clients(HARDENED.update("ethereum", **stated)["ethereum"]) == clients


@pytest.mark.parametrize("stated", [{"client": "gteh"}, {"client": "agave"}, {"consensus_client": "geth"}])
def test_an_unknown_client_is_refused(stated) -> None:
    with pytest.raises(InputError, match="unknown"):
        HARDENED.update("ethereum", **stated)


@pytest.mark.parametrize("stated", [{"client": "reth"}, {"consensus_client": "prysm"}])
def test_another_client_is_not_deployed(stated) -> None:
    cluster = HARDENED.update("ethereum", **stated)
    with pytest.raises(UnsupportedClient, match=next(iter(stated.values()))):
        _ = list_replicas(cluster, cluster["ethereum"])[0].configuration


@pytest.mark.parametrize("chain", ["ethereum", "tron"])
def test_a_stated_rate_is_that_of_the_node_and_zero_leaves_the_hardware(chain: str) -> None:
    none = compute(HARDENED.update(chain, software_faults="0/y"), chain)
    some = compute(HARDENED.update(chain, software_faults="0.25/y", bad_changes="0/y"), chain)
    assert not none.software_unavailability
    assert some.outages_per_year - none.outages_per_year == pytest.approx(0.25, rel=0.01)
    assert some.unavailability - some.software_unavailability == pytest.approx(none.unavailability)
    assert some.single_points_of_failure == none.single_points_of_failure


def test_only_another_client_lowers_the_risk() -> None:
    one = compute(HARDENED).software_unavailability
    seconds = ({"image": "mirror.example/geth:v1.17.11"}, {"client": "reth"})
    version, execution = (compute(split(**stated)).software_unavailability for stated in seconds)
    both = split(client="reth", consensus_client="prysm")
    assert (version, execution) == pytest.approx((one, one / 2), rel=0.01)
    assert 0 < compute(both).software_unavailability < one / 100
    assert compute(both, "second").unavailability == compute(both).unavailability


def test_every_method_has_the_same_faults() -> None:
    cluster = split(client="reth").add_workload("indexer", needs=["ethereum"])
    exact = availability(cluster, samples=20)
    compared = DowntimeSolver()(cluster)
    assert compared == pytest.approx({name: result.unavailability for name, result in exact.items()})
    assert exact["indexer"].software_unavailability == pytest.approx(
        exact["ethereum"].software_unavailability, rel=1e-3
    )


def test_simulated_faults_add_up_to_the_yearly_downtime() -> None:
    """The repair times are evenly spaced quantiles. The two replicas race to catch up, which the formula omits."""
    repair = Parameters.defaults().distribution("chain.software-repair")
    count = 100
    spacing_s = 10 * 86_400
    faults = [
        Fault.fail("geth", i * spacing_s + 60, repair.quantile((i + 0.5) / count)) for i in range(count)
    ]
    outlook = simulate(HARDENED, Scenario("faults", count * spacing_s, faults), replicates=1).services
    simulated = 0.3 * outlook["ethereum"].mean / count / YEAR_S
    assert compute(HARDENED).software_unavailability == pytest.approx(simulated, rel=0.03)


@pytest.mark.parametrize(("client", "survivors"), [("geth", 1), ("reth", 1), ("lighthouse", 0)])
def test_a_fault_stops_exactly_the_replicas_of_its_client(client: str, survivors: int) -> None:
    cluster = split(client="reth")
    left = {name: len(row.survivors) for name, row in cluster.fail(client).requests.items()}
    assert left == {"solana": 2, "ethereum": survivors, "tron": 2}
    scenario = {"horizon": "8h", "faults": [{"at": "1m", "fail": client, "for": "5h"}]}
    row = cluster.simulate(scenario, replicates=1).to_frame().loc["ethereum"]
    assert (row.downtime_p50_s > 5 * 3600, row.degraded_p50_s > 0) == (not survivors, bool(survivors))


def test_a_client_that_no_replica_runs_cannot_fail() -> None:
    with pytest.raises(UnknownComponent):
        HARDENED.fail("reth")
    with pytest.raises(InputError, match="geth"):
        HARDENED.simulate({"horizon": "1h", "faults": [{"at": "1m", "restart": "geth"}]})


def test_the_main_cause_says_whose_value_decides_it() -> None:
    [event] = compute(HARDENED).main_cause.events
    assert event == "geth or lighthouse fault (ethereum)"
    stated = HARDENED.update("ethereum", software_faults="1/y").update("dc-1", fails="1/y")
    for cause, key in ((event, "`software-faults`"), ("dc-1", "`fails`")):
        default, own = (describe_main_cause(cluster, [cause]) for cluster in (HARDENED, stated))
        assert key in default and key in own
        assert "estimate" in default and "estimate" not in own


def test_halts_are_reported_beside_the_downtime() -> None:
    frame = HARDENED.update("tron", chain_network="nile").availability().to_frame()
    assert frame.loc["solana", "network_halt_min_per_year"] == pytest.approx(60 * 72.15 / 6, rel=0.01)
    assert frame.loc[["tron", "etcd"], "network_halt_min_per_year"].isna().all()
    result = HARDENED.simulate("solana-halt", replicates=1)
    assert tuple(result.to_frame().loc["solana", ["downtime_p50_s", "network_halt_s"]]) == (0, 7 * 3600)
    assert "halted" in result.title


def test_after_the_fork_an_old_client_is_down_and_shows_the_upgraded_figures(monkeypatch) -> None:
    outdated = HARDENED.update("ethereum", consensus_image="sigp/lighthouse:v8.3.3")
    before = compute(HARDENED).downtime_minutes_per_year
    monkeypatch.setenv("SOURCE_DATE_EPOCH", str(int(AFTER_THE_FORK)))
    columns = ["downtime_min_per_year", "upgraded_downtime_min_per_year"]
    for result in (outdated.availability(), outdated.chains()):
        assert list(result.to_frame().loc["ethereum", columns]) == pytest.approx([MINUTES_PER_YEAR, before])
        assert "chain-client-too-old" in result.title
    assert f"{before:.0f}" in outdated.availability().title
    assert outdated.fail().workloads().loc["ethereum", "cause"] == "missed-fork"
    row = outdated.simulate(fail="worker-2", horizon="1h", replicates=1).to_frame().loc["ethereum"]
    assert (row.downtime_p50_s, row.upgraded_downtime_p50_s) == (3600, 0)


def test_a_current_replica_serves_beside_one_that_lacks_a_fork() -> None:
    cluster = split(image=OLD_GETH)
    assert len(cluster.fail().requests["ethereum"].survivors) == 1
    assert "worker-2" in compute(cluster).single_points_of_failure
    assert cluster.fail("worker-2").states["ethereum"] is State.DOWN
    assert not find_missed_forks(split(image=OLD_GETH, client="reth"))


def test_a_check_allows_the_upgrade_and_still_finds_other_regressions() -> None:
    outdated = HARDENED.update("ethereum", image=OLD_GETH)
    current, old, fragile = (
        EvaluatedDesign(resolve(design, date(2026, 12, 1)), Conditions(86_400))
        for design in (HARDENED, outdated, outdated.update("ethereum", software_faults="3/y"))
    )

    def list_failed(before, after):
        return [answer.question for answer in answer_questions(before, after, None) if answer.problems]

    assert list_failed(old, current) == []
    assert list_failed(current, old) == ["review", "downtime", "requests"]
    assert list_failed(old, fragile) == ["downtime", "requests"]


def test_an_incident_is_judged_at_its_date_and_by_its_evidence(monkeypatch) -> None:
    monkeypatch.setenv("SOURCE_DATE_EPOCH", str(int(AFTER_THE_FORK + YEAR_S)))
    outdated = HARDENED.update("ethereum", consensus_image="sigp/lighthouse:v8.3.3")

    def lacks_fork(epoch: float | None, state: State) -> bool:
        observed = Timeline("observed", 60, (Interval("ethereum", state, 0, 60),), epoch=epoch)
        return bool(find_missed_forks(apply_observed_forks(outdated, observed)))

    assert lacks_fork(AFTER_THE_FORK, State.DOWN)
    assert not lacks_fork(AFTER_THE_FORK, State.UP)
    assert not lacks_fork(AFTER_THE_FORK - YEAR_S / 12, State.DOWN)
    assert not lacks_fork(None, State.DOWN)
