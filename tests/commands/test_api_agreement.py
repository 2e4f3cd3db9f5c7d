"""The commands and the methods of `Cluster` give the same answers and reject the same arguments."""

from __future__ import annotations

import html
import json
import math
import re

import pytest

from meshlab import MeshlabError, load, reference
from meshlab.api.analysis.advice import RecoveryOptions, build_condition

CLUSTER = reference()
TOO_MANY = 10**8


def through_json(value):
    return json.loads(json.dumps(value))


@pytest.fixture
def run(meshlab):
    """A function that runs a command on the reference cluster, with JSON output."""

    def run_command(line):
        command, *options = line.split()
        return meshlab(command, "reference", *options, "--json")

    return run_command


ANSWERS = {
    "review": lambda: CLUSTER.review(),
    "review --to talos=1.14": lambda: CLUSTER.review(upgrade="talos=1.14"),
    "simulate --scenario lose-master --replicates 2 --seed 3 --horizon 20m": lambda: CLUSTER.simulate(
        "lose-master", replicates=2, seed=3, horizon="20m"
    ),
    "cost --samples 100 --seed 3": lambda: CLUSTER.cost(samples=100, seed=3),
    "capacity --samples 100 --horizon 1y": lambda: CLUSTER.capacity(samples=100, horizon="1y"),
    "explore --vary masters=3,5 --samples 100 --budget 9000": lambda: CLUSTER.explore(
        masters=[3, 5], samples=100, budget=9000
    ),
    "advise --down master-1,us-east-1b": lambda: CLUSTER.advise("master-1", "us-east-1b"),
}


@pytest.mark.parametrize("line", ANSWERS)
def test_documents_agree(run, line):
    expected = through_json(ANSWERS[line]().to_dict())
    expected.pop("elapsed_s", None)
    document = run(line).document
    assert {key: document[key] for key in expected} == expected


@pytest.mark.parametrize(("spec", "upgrade"), [("reference", None), ("reference", "talos=1.14")])
def test_review_prints_the_findings_that_its_result_shows(meshlab, spec, upgrade):
    result = load(spec).review(upgrade=upgrade)
    printed = meshlab("review", spec, *(["--to", upgrade] if upgrade else [])).stdout
    findings = result.list_main_findings()[:2]
    assert len(findings) == 2
    for text in (printed, repr(result), html.unescape(re.sub("<[^>]+>", "", result._repr_html_()))):
        assert all(finding.message in text for finding in findings)
        assert findings[0].fix.replace("`", "") in text.replace("`", "")


def test_latency_agrees(run):
    requests = run("latency --without master-1 --load 50 --samples 100 --seed 3").document["requests"]
    for request in requests:
        del request["tunnel"]
    result = CLUSTER.latency(fail="master-1", load=50, samples=100, seed=3)
    assert requests == through_json([request.to_dict() for request in result.requests])


def test_availability_interval_uses_the_seed(run):
    etcd = run("availability --service etcd --seed 3").document["services"]["etcd"]
    assert etcd == through_json(CLUSTER.availability("etcd", seed=3).services["etcd"].to_dict())
    assert etcd != run("availability --service etcd").document["services"]["etcd"]


def test_report_agrees(run, tmp_path):
    rows = run(f"report -o {tmp_path}/plan.md --samples 100").document["answer"]
    assert rows == CLUSTER.report(samples=100).to_frame().reset_index().to_numpy().tolist()


def test_advice_for_a_stopped_member_agrees(run):
    condition = build_condition(CLUSTER, (), {"etcd": ["master-2"]})
    result = RecoveryOptions(CLUSTER, condition, CLUSTER.fail().notes)
    assert run("advise --state master-2=idle-etcd").document == through_json(result.to_dict())
    assert any("etcd on master-2" in note for note in result.notes)


# The last option of each line is the invalid one.
REFUSALS = {
    "latency --without control-plane-firewall": lambda: CLUSTER.latency(fail="control-plane-firewall"),
    "latency --without mastr-1": lambda: CLUSTER.latency(fail="mastr-1"),
    "latency --request api-wirte": lambda: CLUSTER.latency(request="api-wirte"),
    "latency --load inf": lambda: CLUSTER.latency(load=math.inf),
    f"latency --samples {TOO_MANY}": lambda: CLUSTER.latency(samples=TOO_MANY),
    f"cost --samples {TOO_MANY}": lambda: CLUSTER.cost(samples=TOO_MANY),
    f"capacity --samples {TOO_MANY}": lambda: CLUSTER.capacity(samples=TOO_MANY),
    f"explore --samples {TOO_MANY}": lambda: CLUSTER.explore(samples=TOO_MANY),
    f"report -o plan.md --samples {TOO_MANY}": lambda: CLUSTER.report(samples=TOO_MANY),
    "capacity --horizon 0s": lambda: CLUSTER.capacity(horizon="0s"),
    "availability --service etdc": lambda: CLUSTER.availability("etdc"),
    f"availability --seed {2**63}": lambda: CLUSTER.availability(seed=2**63),
    f"simulate --scenario lose-master --replicates {TOO_MANY}": lambda: CLUSTER.simulate(
        "lose-master", replicates=TOO_MANY
    ),
    "review --to talos=0.1": lambda: CLUSTER.review(upgrade="talos=0.1"),
    "advise --down control-plane-firewall": lambda: CLUSTER.advise("control-plane-firewall"),
}


@pytest.mark.parametrize("line", REFUSALS)
def test_refusals_agree(run, line, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(MeshlabError) as raised:
        REFUSALS[line]()
    result = run(line)
    assert result.returncode == 2
    if "problems" in result.document:
        [problem] = result.document["problems"]
        assert problem["message"] == raised.value.problems[0].message
        assert problem["file"] == line.split()[-2]
    else:
        assert result.document["error"] == str(raised.value)
