"""The bundled hardened design keeps its promises, and the tutorial's comparison with the reference is current."""

from __future__ import annotations

import re
from itertools import pairwise

import pytest

import meshlab
from meshlab.api.scaffold import init_project
from support.doc_snippets import ROOT

pytestmark = pytest.mark.long

CHAINS = ["solana", "ethereum", "tron"]
TUTORIAL = (ROOT / "docs" / "tutorial.md").read_text()


@pytest.fixture(scope="module")
def hardened():
    return meshlab.load("hardened")


def test_review_has_no_warning(hardened):
    findings = hardened.review().findings
    assert [finding.rule for finding in findings if finding.severity != "info"] == []
    assert [finding.rule for finding in findings if finding.accepted] == ["shared-fate-vault-etcd"]


def test_no_machine_zone_or_uplink_stops_a_service(hardened):
    names = [component.name for component in (*hardened.machines, *hardened.zones)]
    for name in (*names, "isp-a", "isp-b"):
        assert hardened.fail(name).to_frame().serving[["etcd", "vault", *CHAINS]].all(), name
    assert not hardened.fail("isp-a", "isp-b").to_frame().serving[CHAINS].any()


def test_nothing_must_be_bought_for_two_years(hardened):
    assert not hardened.size_workers("24mo").schedule()["purchase_usd"].any()


@pytest.mark.parametrize("mode", ["omni", "direct"])
def test_project_from_it_has_a_plan(mode, tmp_path):
    init_project(tmp_path, "hardened")
    plan = meshlab.load(tmp_path / "cluster.yaml").plan(mode=mode)
    assert "vault/init" in plan.to_frame().index


def build_stages(hardened):
    """Return the reference after each change in the tutorial's table."""
    stages = [meshlab.reference()]
    uplinks = hardened.to_dict()["sites"][1]["uplinks"]
    stages.append(stages[-1].update("dc-1", uplinks=uplinks).update("us-east-1--dc-1", fails="0.3/y"))
    stages.append(stages[-1].update("worker-1", cores=48, memory="768GiB", monthly_cost=750))
    for number, chain in enumerate(CHAINS, start=1):
        first, second = f"worker-{number}", f"worker-{number + 3}"
        stages.append(
            stages[-1].add_machine(second, like=first).update(chain, replicas=2, machines=[first, second])
        )
    return [*stages, hardened]


def test_tutorial_gives_the_cost_and_gain_of_each_change(hardened):
    totals = [
        (
            stage.cost().total_usd_per_month,
            stage.availability().to_frame().downtime_min_per_year[CHAINS].sum(),
        )
        for stage in build_stages(hardened)
    ]
    changes = [(after[0] - before[0], before[1] - after[1]) for before, after in pairwise(totals)]
    rows = re.findall(r"\| \+(\d+) \| (\d+) \|", TUTORIAL.replace(",", ""))
    assert [(int(cost), int(saved)) for cost, saved in rows] == [
        (pytest.approx(cost, abs=10), pytest.approx(saved, abs=1)) for cost, saved in changes
    ]


def test_vault_survives_a_rolling_reboot_only_with_auto_unseal(hardened):
    before, after = (
        cluster.simulate("rolling-reboot-masters", replicates=20).to_frame().downtime_p50_s["vault"]
        for cluster in (meshlab.reference(), hardened)
    )
    assert before > 1800
    assert after < 10
