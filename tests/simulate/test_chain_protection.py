"""Analyses credit a chain with the budget and the tolerations that its pods have, and with no others."""

from __future__ import annotations

import pytest

import meshlab
from meshlab.simulate.availability.trees.chain_recovery import extend_repairs

CHAINS = ["solana", "ethereum", "tron"]
LOST_LINK = {
    "name": "lost-link",
    "horizon": "4h",
    "faults": [{"at": "1m", "fail": "us-east-1--dc-1", "for": "2h"}],
}


@pytest.fixture(scope="module")
def hardened():
    return meshlab.load("hardened")


@pytest.fixture(scope="module")
def imported(hardened):
    return hardened.update("solana", object="StatefulSet/solana")


@pytest.mark.parametrize("scenario", ["rolling-upgrade", LOST_LINK], ids=["upgrade", "lost-link"])
def test_only_a_chain_with_other_pods_is_stopped(hardened, imported, scenario):
    def list_stopped(cluster):
        downtime = cluster.simulate(scenario, replicates=5).to_frame().loc[CHAINS, "downtime_p95_s"]
        return list(downtime.index[downtime > 0])

    assert list_stopped(hardened) == []
    assert list_stopped(imported) == ["solana"]


def test_availability_counts_no_restart_after_a_lost_uplink(hardened, imported):
    tolerant, evicted = (extend_repairs(c, "solana")["isp-a"].repair.mean for c in (hardened, imported))
    assert tolerant < evicted


@pytest.mark.parametrize(
    ("fields", "rules"),
    [
        ({}, set()),
        ({"volume": "zonal"}, set()),
        ({"disruption_budget": {"max-unavailable": 1}}, set()),
        ({"disruption_budget": {"max-unavailable": 2}}, {"budget-allows-outage"}),
        ({"disruption_budget": {"min-available": "100%"}}, {"budget-blocks-drain"}),
        ({"object": "StatefulSet/tron"}, {"chain-pods-unprotected"}),
    ],
)
def test_review_of_budgets_and_tolerations(hardened, fields, rules):
    checked = {"budget-allows-outage", "budget-blocks-drain", "tolerates-lost-node", "chain-pods-unprotected"}
    findings = hardened.update("tron", **fields).review().findings
    assert {finding.rule for finding in findings} & checked == rules
