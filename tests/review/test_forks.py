"""Forks have dates: what `review` says before and after one, and how users extend the table."""

from __future__ import annotations

import re
from dataclasses import replace
from datetime import UTC, datetime

import pytest
import yaml

import meshlab
from meshlab.base.errors import InputError
from meshlab.live.target import Target
from meshlab.model.tables.fork_readiness import assess_workloads
from meshlab.model.tables.forks import load_forks
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.notices import format_approval_notices
from meshlab.provision.plan.plan import Action
from meshlab.review.versions import (
    check_chain_client_too_old,
    check_chain_forks_unknown,
    check_image_not_published,
)

REFERENCE = meshlab.reference()
# The tables of a day on which the fork had its date, but no release of Lighthouse had the fork.
UNRELEASED = REFERENCE.update(
    REFERENCE.name,
    forks=[
        {"chain": "ethereum", "network": "mainnet", "fork": "Amsterdam", "date": "2027-01-26 14:40:23"}
        | {"client": "lighthouse", "minimum": ">8.3.3"}
    ],
    facts=[{"what": "latest", "needs": "lighthouse", "lowest": "8.3.3", "checked": "2026-11-30"}],
)
HEADER = "chain,network,fork,date,client,minimum\n"
GETH, LIGHTHOUSE = "ethereum/client-go:", "sigp/lighthouse:"


@pytest.fixture
def set_day(monkeypatch):
    def set_day(day):
        seconds = datetime.fromisoformat(str(day)).replace(tzinfo=UTC).timestamp()
        monkeypatch.setenv("SOURCE_DATE_EPOCH", str(int(seconds)))

    set_day("2027-01-02")
    return set_day


@pytest.fixture
def with_rows(tmp_path):
    def with_rows(text, header=HEADER):
        (tmp_path / "forks.csv").write_text(header + text)
        return meshlab.load(REFERENCE.save(tmp_path / "cluster.yaml"))

    return with_rows


def edit(name="ethereum", cluster=REFERENCE, **fields):
    return cluster.topology.with_component(replace(cluster.workload(name), **fields))


def assess(topology, name="ethereum", key="image"):
    return next(item for w, item in assess_workloads(topology) if (w.name, item.key) == (name, key))


def find_too_old(topology, image):
    return [finding for finding in check_chain_client_too_old(topology) if image in finding.evidence]


@pytest.mark.parametrize(
    ("network", "image", "day", "severities"),
    [
        ("", GETH + "v1.17.11", "2027-01-25", ["warning"]),
        ("", GETH + "v1.17.11", "2027-01-26", ["error"]),
        ("", GETH + "v1.17.12", "2030-01-01", []),
        ("mainnet", GETH + "v1.16.6", "2025-12-02", ["warning"]),
        ("mainnet", GETH + "v1.16.6", "2025-12-03", ["error"]),
        ("hoodi", GETH + "v1.17.10", "2026-12-14", ["warning"]),
        ("hoodi", GETH + "v1.17.10", "2027-01-02", ["error"]),
        ("hoodi", GETH + "v1.17.11", "2027-02-01", []),
        ("sepolia", GETH + "v1.17.5", "2027-01-02", ["error"]),
        ("sepolia", GETH + "v1.17.6", "2027-02-01", []),
        ("private", GETH + "v1.10.0", "2027-02-01", []),
        ("", LIGHTHOUSE + "v7.1.0", "2027-01-02", ["error"]),
        ("", LIGHTHOUSE + "v8.2.3", "2027-01-02", ["warning"]),
        ("", LIGHTHOUSE + "v8.3.3", "2026-12-26", ["info"]),
        ("", LIGHTHOUSE + "v8.3.3", "2026-12-27", ["warning"]),
        ("", LIGHTHOUSE + "v8.3.3", "2027-01-26", ["error"]),
        ("sepolia", LIGHTHOUSE + "v8.3.0-beta.1", "2027-01-02", ["error"]),
        ("sepolia", LIGHTHOUSE + "v8.3.0-rc.0", "2027-01-02", []),
    ],
)
def test_severity_follows_the_network_and_the_date(set_day, network, image, day, severities):
    set_day(day)
    field = "image" if image.startswith(GETH) else "consensus_image"
    findings = find_too_old(edit(cluster=UNRELEASED, chain_network=network, **{field: image}), image)
    assert [finding.severity for finding in findings] == severities


@pytest.mark.parametrize(
    ("image", "verdict"),
    [
        ("mirror.lab:5000/geth:v1.17.12", "ready"),
        (GETH + "v1.17.12@sha256:" + "1" * 64, "ready"),
        (GETH + "alltools-v1.18.0", "ready"),
        (GETH + "v1.18", "ready"),
        (GETH + "v1.16", "lacks"),
        (GETH + "v1.17.12-unstable", "unknown"),
        (GETH + "v1.17", "unknown"),
        (GETH + "latest", "unknown"),
        (GETH + "2026.12.24", "unknown"),
        (GETH + "build-7", "unknown"),
        (GETH + "77", "unknown"),
        ("mirror.lab:5000/geth", "unknown"),
        ("ethereum/client-go@sha256:" + "1" * 64, "unknown"),
        ("acme/our-node:v9.0.0", "unknown"),
        ("hyperledger/besu:26.12.0", "lacks"),
        ("nethermind/nethermind:2.3.0", "unknown"),
    ],
)
def test_only_a_known_name_and_version_can_be_ready(set_day, image, verdict):
    topology = edit(image=image)
    assert assess(topology).verdict == verdict
    unknowns = [finding for finding in check_chain_forks_unknown(topology) if image in finding.evidence]
    assert [finding.severity for finding in unknowns] == ["warning"] * (verdict == "unknown")


@pytest.mark.parametrize(
    ("name", "network"), [("tron", "nile"), ("solana", "testnet"), ("solana", "devnet"), ("tron", "private")]
)
def test_network_without_rows_is_unknown(name, network):
    assert assess(edit(name, chain_network=network), name).verdict == "unknown"


@pytest.mark.parametrize(("tag", "verdict"), [("v4.2.2", "lacks"), ("v4.4.0", "unknown")])
def test_agave_needs_alpenglow_and_a_tentative_floor_stops_no_release(tag, verdict):
    assert assess(edit("solana", image=f"acme/agave:{tag}"), "solana").verdict == verdict


def test_default_consensus_client_counts_unless_the_workload_was_imported():
    assert assess(edit(consensus_image=""), key="consensus-image").client == "lighthouse"
    imported = assess(edit(consensus_image="", object="StatefulSet/geth"), key="consensus-image")
    assert (imported.image, imported.verdict) == ("", "unknown")


def test_release_after_the_last_known_one_is_unknown():
    topology = edit(cluster=UNRELEASED, consensus_image=LIGHTHOUSE + "v8.3.4")
    assert assess(topology, key="consensus-image").verdict == "unknown"


@pytest.mark.parametrize(
    ("image", "day", "severity"),
    [
        (LIGHTHOUSE + "v8.3.4", "2026-12-26", "info"),
        (LIGHTHOUSE + "v8.3.4", "2026-12-27", "warning"),
        (LIGHTHOUSE + "v8.3.4", "2028-01-01", "warning"),
        (LIGHTHOUSE + "latest", "2026-12-26", "warning"),  # It may lack Fusaka.
    ],
)
def test_unknown_release_is_a_warning_near_or_after_a_fork(set_day, image, day, severity):
    set_day(day)
    findings = check_chain_forks_unknown(edit(cluster=UNRELEASED, consensus_image=image))
    assert [finding.severity for finding in findings if image in finding.evidence] == [severity]


def test_advised_row_confirms_a_release():
    cluster = UNRELEASED.update("ethereum", consensus_image=LIGHTHOUSE + "v8.3.4")
    (finding,) = (item for item in check_chain_forks_unknown(cluster.topology) if "8.3.4" in item.evidence)
    row = yaml.safe_load(finding.fix[finding.fix.index("{") :])
    confirmed = cluster.update(cluster.name, forks=[row])
    assert assess(confirmed).verdict == assess(confirmed, key="consensus-image").verdict == "ready"


@pytest.mark.parametrize(
    ("network", "tag", "verdict"),
    [
        ("", "v2.12.1", "lacks"),
        ("hoodi", "v2.11.0", "lacks"),
        ("hoodi", "v2.12.0", "ready"),
        ("sepolia", "v2.5.1", "lacks"),
        ("sepolia", "v2.7.0", "ready"),
    ],
)
def test_release_from_before_the_date_was_set_lacks_the_fork(network, tag, verdict):
    assert assess(edit(chain_network=network, image=f"ghcr.io/paradigmxyz/reth:{tag}")).verdict == verdict


@pytest.mark.parametrize(
    ("day", "severities"), [("2026-12-26", []), ("2026-12-27", ["warning"]), ("2027-01-26", ["error"])]
)
def test_a_plan_repeats_the_warning_even_without_changes(set_day, day, severities):
    set_day(day)
    topology = edit(cluster=UNRELEASED, consensus_image=LIGHTHOUSE + "v8.3.3")
    plan = plan_bringup(topology, Target.live(), fresh=True, compare_live=False)
    unchanged = replace(plan, actions={step.id: Action.UNCHANGED for step in plan})

    def list_severities(plan, topology):
        notices = format_approval_notices(plan, topology)
        return [notice.partition(":")[0] for notice in notices if "Amsterdam" in notice]

    assert list_severities(plan, topology) == list_severities(unchanged, topology) == severities
    assert not list_severities(replace(plan, purpose="destroy"), topology)
    # A plan for an open release keeps the running image, so it has the same warning.
    assert list_severities(plan, edit(consensus_image=LIGHTHOUSE + "VERSION")) == (severities or ["warning"])


@pytest.mark.parametrize(
    ("name", "network", "field", "image"),
    [
        ("ethereum", "", "image", GETH + "v1.15.11@sha256:" + "1" * 64),
        ("ethereum", "hoodi", "image", "mirror.lab:5000/geth:v1.16"),
        ("ethereum", "sepolia", "consensus_image", LIGHTHOUSE + "v8.2.3"),
        ("tron", "", "image", "tronprotocol/java-tron:GreatVoyage-v4.8.1"),
    ],
)
def test_advised_image_has_every_fork(name, network, field, image):
    (finding,) = find_too_old(edit(name, chain_network=network, **{field: image}), image)
    key, advised = re.search(r"`(\S+)` to (\S+)", finding.fix).groups()
    assert "@" not in advised
    fixed = edit(name, chain_network=network, **{key.replace("-", "_"): advised})
    assert assess(fixed, name, key).verdict == "ready"


def test_unpublished_image_is_not_advised():
    (finding,) = find_too_old(edit("solana", image="anzaxyz/agave:v3.1.0"), "agave")
    assert list(check_image_not_published(edit("solana", image="anzaxyz/agave:v4.4.0")))
    assert "anzaxyz" not in finding.fix


def test_row_supplies_a_minimum_under_another_name(with_rows):
    cluster = with_rows("ethereum,mainnet,Gloas,2027-01-26,lighthouse,99.10.0\n")
    (finding,) = find_too_old(edit(cluster=cluster, consensus_image=LIGHTHOUSE + "v8.3.3"), "lighthouse")
    assert finding.severity == "warning"
    assert LIGHTHOUSE + "v99.10.0" in finding.fix
    fixed = edit(cluster=cluster, consensus_image=LIGHTHOUSE + "v99.10.0")
    assert assess(fixed, key="consensus-image").verdict == "ready"


@pytest.mark.parametrize("fork", ["amsterdam", "Bogota"])
def test_moved_or_new_fork_is_unknown_for_the_other_client(with_rows, fork):
    cluster = with_rows(f"ethereum,mainnet,{fork},2027-03-02,lighthouse,9.0.0\n")
    geth = assess(cluster)
    assert (geth.verdict, geth.fork.when) == ("unknown", "2027-03-02")


def test_rows_in_the_spec_override_the_file_and_survive_saving(with_rows, tmp_path):
    with_rows("tron,private,Ours,2027-05-01,java-tron,4.9.0\n")
    spec = tmp_path / "cluster.yaml"
    row = "{chain: tron, network: private, fork: Ours, date: 2027-05-01, client: java-tron, minimum: 4.8.0}"
    spec.write_text(re.sub(r"(?m)^forks:.*\n", "", spec.read_text()) + f"forks:\n  - {row}\n")
    cluster = meshlab.load(meshlab.load(spec).save(tmp_path / "copy.yaml"))
    assert assess(edit("tron", cluster, chain_network="private"), "tron").verdict == "ready"


@pytest.mark.parametrize(
    "text",
    [
        "Chain;Network;Fork;Date;Client;Minimum\nEthereum;Hoodi;Next;23.02.2027 14:40;Geth;v1.18.0\n",
        HEADER + "ethereum,hoodi,Next,1803393600,client-go,>=1.18.0\n",
        HEADER + "ethereum,hoodi,Next,2027-02-23T15:40+01:00,geth,1.18.0\n",
    ],
)
def test_spellings_give_the_same_row(with_rows, text):
    row = load_forks(with_rows(text, header=""))[-1]
    assert (row.fork.network, row.fork.when, row.client) == ("hoodi", "2027-02-23 14:40 UTC", "geth")
    assert (row.minimum.numbers, row.is_exclusive) == ((1, 18, 0), False)


@pytest.mark.parametrize(
    ("row", "cause"),
    [
        ("etherium,mainnet,Next,2027-03-02,geth,1.18.0", "etherium"),
        ("ethereum,nile,Next,2027-03-02,geth,1.18.0", "nile"),
        ("ethereum,,Next,2027-03-02,geth,1.18.0", "network"),
        ("ethereum,mainnet,Next,2027-03-02,agave,1.18.0", "agave"),
        ("ethereum,mainnet,Next,03/02/2027,geth,1.18.0", "ambiguous"),
        ("ethereum,mainnet,Next,24000,geth,1.18.0", "24000"),
        ("ethereum,mainnet,Next,2027-03-02,geth,1.2", "1.2"),
        ("ethereum,mainnet,Next,2027-03-02,geth,17.01.2012", "17.01.2012"),
        ("ethereum,mainnet,Next,2027-03-02,geth,1.18.0 or 1.19.0", "or 1.19.0"),
        ("ethereum,mainnet,First,2027-02-01,geth,1.18.1", "line 2"),
        ("ethereum,mainnet,First,2027-02-02,lighthouse,9.0.0", "line 2"),
    ],
)
def test_bad_row_is_refused_with_its_line(with_rows, row, cause):
    cluster = with_rows(f"ethereum,mainnet,First,2027-02-01,geth,1.18.0\n{row}\n")
    with pytest.raises(InputError, match=rf"forks\.csv:3\b.*{cause}"):
        cluster.review()


def test_bundled_rows_agree_on_each_fork():
    forks = {row.fork for row in load_forks(REFERENCE)}
    assert len({(fork.chain, fork.network, fork.name) for fork in forks}) == len(forks)


def test_a_network_without_rows_is_reported_once_for_both_clients():
    cluster = REFERENCE.update("ethereum", chain_network="private", consensus_image=LIGHTHOUSE + "v8.3.3")
    findings = [item for item in cluster.review() if item.rule == "chain-forks-unknown"]
    assert [item.components for item in findings].count(("ethereum",)) == 1
