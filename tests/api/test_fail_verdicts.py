"""`fail`, `advise` and the failure panel give a chain the state of its row in the table of losses."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest
from typer.testing import CliRunner

import meshlab
from meshlab.commands.cli import app
from meshlab.model import State
from meshlab.model.states import classify_failed_share
from meshlab.simulate.requests.model import ChainRequests
from support.generated_designs import generate_design

CHAINS = ("solana", "ethereum", "tron")


def load_with_rates(**rates: float) -> meshlab.Cluster:
    """Return `hardened`, whose chains have two replicas. Each gets a limit of 1,000 and by default a peak of 500."""
    cluster = meshlab.load("hardened")
    for chain in CHAINS:
        cluster = cluster.update(
            chain, requests_per_second=rates.get(chain, 500), max_requests_per_second=1000
        )
    return cluster


def test_an_overloaded_survivor_is_down_everywhere() -> None:
    cluster = load_with_rates(ethereum=1500)
    result = cluster.fail("worker-2")
    assert result.requests["ethereum"].failed_fraction > 0.95
    assert result.to_frame().loc["ethereum"].tolist() == ["down", False, 0]
    assert result.workloads().loc["ethereum", ["state", "load"]].tolist() == ["down", pytest.approx(1.5)]
    assert result.widget().states["ethereum"] is State.DOWN
    assert cluster.advise("worker-2").workloads[0].unavailable == ("ethereum",)


def test_a_survivor_that_carries_the_peak_is_up() -> None:
    result = load_with_rates().fail("worker-2")
    assert result.workloads().loc["ethereum", ["state", "ready"]].tolist() == ["up", 1]
    assert "ethereum" in repr(result).partition("\n")[2], "its row is not folded"


def test_a_loss_that_overloads_the_survivor_is_not_tolerated() -> None:
    tolerates = load_with_rates(ethereum=1500).fail().to_frame()["tolerates"]
    assert (tolerates["ethereum"], tolerates["tron"]) == (0, 1)


@pytest.mark.parametrize("lost", ["omni", "etcd", "vault", "us-east-1--dc-1"])
def test_the_headline_says_that_the_chains_keep_serving(lost: str) -> None:
    assert load_with_rates().fail(lost).title.startswith(f"With {lost} down, every chain keeps serving; ")
    assert "the load is unknown" in meshlab.load("hardened").fail(lost).title


def test_a_replica_that_starts_later_does_not_count() -> None:
    hardened = meshlab.load("hardened").topology
    first = replace(hardened.workload("ethereum"), machines=("worker-2",), replicas=1, replica_names=())
    later = replace(first, name="later", machines=("worker-5",))
    cluster = meshlab.load(hardened.with_component(first).with_component(later))
    assert cluster.fail("worker-2").states["ethereum"] is State.UP
    cluster = cluster.update("later", starts="2999-01-01")
    assert cluster.fail("worker-2").states["ethereum"] is State.DOWN
    assert cluster.advise("worker-2").workloads[0].unavailable == ("ethereum",)
    assert cluster.fail("later").states["ethereum"] is State.UP
    assert cluster.fail("worker-2").widget().html()


def test_the_next_step_concerns_the_chain_of_the_headline() -> None:
    advice = load_with_rates(tron=2500).advise("worker-1", "master-1")
    assert advice.title.index("tron") < advice.title.index("solana")
    assert advice.notes[0].startswith("Next: add a replica of tron")


def test_a_failed_proxy_stops_its_chain() -> None:
    states = load_with_rates().update("tron", proxy={"retries": 1}).fail("tron-proxy").states
    assert [chain for chain in CHAINS if not states[chain].serving] == ["tron"]


def test_a_sealed_vault_stops_the_chain_that_needs_it(tmp_path) -> None:
    spec = tmp_path / "cluster.yaml"
    load_with_rates().update("tron", needs=["vault"]).save(spec)
    output = CliRunner().invoke(app, ["advise", str(spec), "--state", "vault=sealed", "--json"]).stdout
    assert [advice["unavailable"] for advice in json.loads(output)["workloads"]] == [["tron"]]


def test_a_collapse_is_settled_once_and_only_for_the_notes(monkeypatch: pytest.MonkeyPatch) -> None:
    calls: list[str] = []
    monkeypatch.setattr(
        ChainRequests, "describe_collapse_risk", lambda chain, _: calls.append(chain.name) or []
    )
    result = load_with_rates().fail("worker-2")
    assert result.title and not calls
    assert repr(result) and result.to_dict()
    assert calls == ["ethereum"]


@pytest.mark.parametrize("seed", range(6))
def test_the_panel_and_advise_agree_with_fail(seed: int) -> None:
    cluster = generate_design(seed)
    lost = cluster.workers[0].name
    result = cluster.fail(lost)
    assert result.widget().describe() == result.title
    down = {name for advice in cluster.advise(lost).workloads for name in advice.unavailable}
    for chain, requests in result.requests.items():
        assert result.states[chain] is classify_failed_share(requests.failed_fraction)
        assert (chain in down) == (result.states[chain] is State.DOWN)


def test_a_standing_problem_is_not_blamed_on_a_loss() -> None:
    cluster = generate_design(9012)
    result, advice = cluster.fail("tron-1"), cluster.advise("tron-1")
    assert result.requests["solana"].bottleneck.resource == "proxy"
    assert "even without a failure" in result.title and "even without a failure" in advice.title
    assert "max-in-flight" in advice.workloads[0].remedy
    assert [contact.at_once for contact in advice.contacts] == [False]
    assert "even without a failure" not in cluster.fail("solana-1").title


def test_a_proxy_that_sheds_an_overload_is_not_the_bottleneck() -> None:
    cluster = load_with_rates(tron=1500).update("tron", proxy={"max-in-flight": 16})
    row = cluster.fail("worker-3").requests["tron"]
    assert "max-in-flight" in row.cause and row.bottleneck.resource == "replicas"


@pytest.mark.parametrize(("rate", "tolerated"), [(790, 1), (850, 0)])
def test_a_loss_beyond_max_load_is_not_tolerated(rate: float, tolerated: int) -> None:
    assert load_with_rates(tron=rate).fail().to_frame()["tolerates"]["tron"] == tolerated


@pytest.mark.parametrize("slow", ["worker-3", "worker-6"])
def test_the_worst_loss_decides_among_replicas_with_one_limit(slow: str) -> None:
    cluster = load_with_rates().update("tron", response_size="250kB")
    assert cluster.fail().to_frame()["tolerates"]["tron"] == 1
    result = cluster.update(slow, network_rate="1Gbps").fail()
    assert result.to_frame().loc["tron", ["state", "tolerates"]].tolist() == ["up", 0]
