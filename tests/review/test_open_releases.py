"""An image can leave its release open. A missed fork appears in the answers that it affects, and in no others."""

from __future__ import annotations

from datetime import UTC, datetime

import pytest
from typer.testing import CliRunner

import meshlab
from fakes.chain_objects import deploy, plan_chains
from meshlab.api.analysis.availability import MonthlyAvailability
from meshlab.commands.cli import app
from meshlab.live.target import Target
from meshlab.model.image_names import is_open_release
from meshlab.model.tables.expiry import describe_uncertain_forks
from meshlab.model.tables.fork_readiness import assess_workloads
from meshlab.model.tables.forks import find_latest_release
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.notices import format_approval_notices
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.systems.chains.fork_notices import describe_open_releases, require_releases
from meshlab.review.versions import check_chain_client_too_old
from support.exports import accept_no_backups

HARDENED = (
    meshlab.load("hardened").remove("solana").update("ethereum", consensus_image="sigp/lighthouse:VERSION")
)
OLD = "sigp/lighthouse:v8.3.3"
OUTDATED = HARDENED.update("ethereum", consensus_image=OLD)
FORK = "Amsterdam"


@pytest.fixture
def set_day(monkeypatch):
    def set_day(day):
        seconds = datetime.fromisoformat(day).replace(tzinfo=UTC).timestamp()
        monkeypatch.setenv("SOURCE_DATE_EPOCH", str(int(seconds)))

    return set_day


def list_consensus_images(plan):
    sets = (step.settings["manifest"] for step in plan if step.id.endswith("-statefulset"))
    pods = (item["spec"]["template"]["spec"] for item in sets if "ethereum" in item["metadata"]["name"])
    return [pod["containers"][-1]["image"] for pod in pods]


@pytest.mark.parametrize("design", ["hardened", "reference"])
def test_no_bundled_client_lacks_a_fork_or_is_open(design):
    verdicts = {item.client: item.verdict for _, item in assess_workloads(meshlab.load(design).topology)}
    assert verdicts.pop("agave") == "unknown"  # The release for its next floor does not exist yet.
    assert set(verdicts.values()) == {"ready"}


@pytest.mark.parametrize(
    ("release", "verdict"), [("2.0.0", "lacks"), ("2.1.1", "unknown"), ("2.2.0", "ready")]
)
def test_a_release_between_two_that_were_read_is_unknown(release, verdict):
    cluster = HARDENED.update("ethereum", consensus_image=f"chainsafe/lodestar:v{release}")
    assert [item.verdict for _, item in assess_workloads(cluster.topology) if item.client == "lodestar"] == [
        verdict
    ]


def test_an_open_release_serves_after_the_fork_and_is_reported_once(set_day):
    set_day("2028-01-01")
    cluster = HARDENED.update("tron", image="tronprotocol/java-tron:VERSION")
    assert cluster.fail().states["ethereum"].serving
    findings = [item for item in cluster.review() if item.rule.startswith(("chain-forks", "chain-client"))]
    assert [(item.severity, item.components) for item in findings] == [("info", ("ethereum", "tron"))]


@pytest.mark.parametrize("image", [OLD, "mirror.lab/beacon:v99.0.0"])
def test_an_open_release_keeps_the_running_image(image):
    running = HARDENED.update("ethereum", consensus_image=image).topology
    deployed = deploy(running)
    kept, unchanged = (plan_chains(topology, deployed) for topology in (HARDENED.topology, running))
    assert [step.settings for step in kept] == [step.settings for step in unchanged]


def test_a_new_replica_gets_the_release_of_its_peer():
    deployed = deploy(OUTDATED.update("ethereum", machines=["worker-2"]).topology)
    assert list_consensus_images(plan_chains(HARDENED.topology, deployed)) == [OLD, OLD]


def test_real_nodes_need_a_release():
    plan = plan_chains(HARDENED.topology)
    assert all(map(is_open_release, list_consensus_images(plan)))
    with pytest.raises(CannotPlan, match="lighthouse:VERSION"):
        require_releases(plan, Target.live())
    assert len(list(describe_open_releases(HARDENED.topology))) == 1

    require_releases(plan_chains(OUTDATED.topology), Target.live())
    assert not list(describe_open_releases(OUTDATED.topology))


@pytest.mark.parametrize("name", ["vault-server", "ethereum", "tron"])
def test_a_plan_names_a_workload_without_an_image(name):
    topology = OUTDATED.update(name, image="").topology
    notices = format_approval_notices(plan_bringup(topology, Target.live(), compare_live=False), topology)
    assert [text.split()[1] for text in notices if "no container image" in text] == [name]


def test_an_export_warns_of_missing_and_untagged_images(set_day, tmp_path):
    set_day("2027-01-09")
    cluster = meshlab.load("hardened").update("vault-server", image="")
    cluster = cluster.update("ethereum", image="ethereum/client-go")
    meshlab.load(accept_no_backups(cluster.topology)).save(spec := tmp_path / "cluster.yaml")
    result = CliRunner().invoke(app, ["export", str(spec), "-o", str(tmp_path / "out")])
    warnings = " ".join(result.stderr.split())
    assert result.exit_code == 0
    assert "do not apply these files yet: vault-server has no container image" in warnings
    assert "the tag of ethereum/client-go does not name one release" in warnings


@pytest.mark.parametrize(
    ("day", "service", "options", "is_named"),
    [
        ("2027-01-06", "ethereum", {"objective": 0.999}, True),
        ("2026-12-01", "ethereum", {"objective": 0.999}, False),
        ("2026-12-01", "ethereum", {}, True),
        ("2027-01-06", "tron", {}, False),
        ("2027-02-01", "tron", {}, False),
    ],
)
def test_a_promise_names_a_missed_fork_within_its_period(set_day, day, service, options, is_named):
    set_day(day)
    assert (FORK in OUTDATED.availability(service, **options).title) == is_named


def test_a_mission_extends_the_period(set_day):
    set_day("2026-12-01")
    result = MonthlyAvailability(OUTDATED.topology, "ethereum", 0, mission_s=90 * 86_400, objective=0.999)
    assert FORK in result.title


@pytest.mark.parametrize(("machine", "is_first"), [("worker-2", True), ("worker-3", False)])
def test_a_missed_fork_leads_only_the_failures_of_its_chain(set_day, machine, is_first):
    set_day("2027-02-01")
    for result in (OUTDATED.fail(machine), OUTDATED.simulate(fail=machine, horizon="1h", replicates=1)):
        assert (result.title.index(FORK) < result.title.index(machine)) == is_first


def test_an_answer_says_when_it_assumes_an_unconfirmed_release(set_day):
    set_day("2027-02-01")
    image = "chainsafe/lodestar:v2.1.1"
    cluster = meshlab.load("hardened").update("ethereum", consensus_image=image)
    assert [image in note for note in describe_uncertain_forks(cluster.topology, ["ethereum"])] == [True]
    assert describe_uncertain_forks(cluster.topology, ["tron"]) == []


def test_advice_names_no_release_that_is_itself_in_doubt(set_day):
    set_day("2027-02-01")
    cluster = meshlab.load("hardened").update("solana", image="registry.example/agave:v4.2.0")
    [finding] = check_chain_client_too_old(cluster.topology)
    assert str(find_latest_release("solana", "agave")) not in finding.fix
