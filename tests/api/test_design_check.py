"""`Cluster.check` fails on what a change makes worse, and only on that."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

import meshlab
from meshlab.model.components.settings import AcceptedRisk
from meshlab.model.spec import data_file, parse

pytestmark = [pytest.mark.long, pytest.mark.filterwarnings("ignore::UserWarning")]


def find_problems(cluster: meshlab.Cluster, base: Any = None, **options: Any) -> dict[str, str]:
    result = cluster.check(against=base, on="2027-01-01", **options)
    frame = result.to_frame()
    assert result.passed == bool(result) == frame["passed"].all()
    assert len(result.to_markdown().split()) < 200
    return frame.loc[~frame["passed"], "problems"].to_dict()


def with_data_disk(cluster: meshlab.Cluster, machine: str, size: str) -> meshlab.Cluster:
    disks = [{"name": "sda", "size": "480GB", "system": True}, {"name": "nvme0n1", "size": size}]
    return cluster.update(machine, disks=disks)


def test_known_flaws_fail_only_without_a_base() -> None:
    cluster = meshlab.reference().add_machine("worker-4", like="worker-3")
    assert find_problems(cluster, "reference") == {}
    assert "asg-around-etcd" in find_problems(cluster)["review"]


def test_undoing_the_hardening_fails() -> None:
    assert {"review", "downtime"} <= set(find_problems(meshlab.reference(), "hardened"))


def test_prices_beside_only_one_spec_are_pointed_out(tmp_path) -> None:
    spec = tmp_path / "cluster.yaml"
    spec.write_text(data_file("hardened.yaml").read_text(encoding="utf-8"), encoding="utf-8")
    (tmp_path / "prices.csv").write_text("item,price,unit\nm6i.2xlarge,0.2,USD/h\n")
    for base, count in (("hardened", 1), (spec, 0)):
        notes = meshlab.load(spec).check(against=base, on="2027-01-01").notes
        assert sum("price tables" in note for note in notes) == count


def test_a_full_disk_does_not_hide_another() -> None:
    base = with_data_disk(meshlab.reference(), "worker-2", "500GB")
    problems = find_problems(with_data_disk(base, "worker-3", "4.5TB"), base)["capacity"]
    assert "worker-3" in problems
    assert "worker-2" not in problems


def test_a_slow_network_card_is_one_problem() -> None:
    result = meshlab.reference().update("worker-1", network_rate="100Mbps").check(against="reference")
    [problems] = [row["problems"] for row in result.to_dict()["questions"] if row["question"] == "capacity"]
    assert len(problems) == 1 and "worker-1" in problems[0]


def test_a_passed_check_names_new_services_and_single_replicas() -> None:
    cluster = meshlab.reference().add_workload("indexer", replicas=2, cores=0.1, memory="1GiB")
    document = cluster.check(against="reference").to_dict()
    assert any("indexer" in note for note in document["notes"])
    assert all(name in document["answer"] for name in ("solana", "ethereum", "tron"))


def test_an_earlier_date_counts_only_within_the_horizon() -> None:
    cluster = meshlab.starter().update("web", replicas=5)
    assert list(find_problems(cluster, "starter")) == ["N+1"]
    assert find_problems(cluster, "starter", horizon="3mo") == {}


def test_voters_in_one_zone_lose_quorum() -> None:
    cluster = meshlab.starter().update("cp-2", zone="us-east-1a", address="10.21.1.12")
    result = cluster.check(against="starter", on="2027-01-01")
    quorum = result.to_frame().loc["quorum"]
    assert "us-east-1a" in quorum["problems"] and "zone" in quorum["after"] and "zone" not in quorum["before"]
    limits = tuple(result.to_dict()["notes"])
    assert result.notes[-len(limits) :] == limits


def test_a_small_request_limits_only_a_volume_without_its_own_disk() -> None:
    cluster = meshlab.load("hardened").update("tron", storage="300GiB")
    result = cluster.check(on="2027-01-01")
    assert result.passed and "fills the data disk" in result.to_markdown()
    disk = {"name": "nvme0n1", "size": "8TB", "medium": "nvme", "system": True}
    capped = cluster.update("worker-3", disks=[disk])
    assert "volume" in find_problems(capped)["capacity"]
    assert "capacity" not in find_problems(capped.update("tron", storage="5.5TiB"))


@pytest.mark.parametrize(
    ("design", "old", "new", "rule"),
    [
        ("hardened", "m6i.2xlarge", "t3.micro", "instance-smaller-than-stated"),
        ("starter", "    snapshot-storage: 4GiB\n    snapshot-every: 6h\n", "", "vault-without-snapshots"),
    ],
)
def test_an_edit_that_changes_no_number_can_fail(
    design: str, old: str, new: str, rule: str, tmp_path
) -> None:
    (tmp_path / "cluster.yaml").write_text(data_file(f"{design}.yaml").read_text().replace(old, new))
    assert rule in find_problems(meshlab.load(tmp_path / "cluster.yaml"), design)["review"]


def test_fewer_replicas_do_not_hide_behind_the_listed_machines() -> None:
    spec = meshlab.starter().to_dict()
    [db] = [application for application in spec["applications"] if application["name"] == "db"]
    db["replicas"] = 1
    assert "`machines`" in find_problems(meshlab.load(spec), "starter")["downtime"]
    db["machines"] = ["worker-1"]
    problems = find_problems(meshlab.load(spec), "starter")
    assert "min/year" in problems["downtime"] and "`machines`" not in problems["downtime"]


def test_prices_beside_the_spec_let_a_budget_pass(tmp_path) -> None:
    small = (
        meshlab.starter().update("worker-1", cores=12).update("worker-2", cores=12)
    )  # no colocation estimate
    small.update("omni", monthly_cost=10).save(tmp_path / "cluster.yaml")
    result = meshlab.load(tmp_path / "cluster.yaml").check(budget=5000)
    assert not result.passed and "prices.csv" in result.to_markdown()
    (tmp_path / "prices.csv").write_text("item,price,unit\nuplink-1g,100,USD/month\n")
    assert meshlab.load(tmp_path / "cluster.yaml").check(budget=5000).passed


def test_deleting_an_input_is_no_improvement() -> None:
    cluster = meshlab.starter().update("omni", fails=None, repair=None).update("worker-2", memory=None)
    assert {"downtime", "capacity", "N+1"} <= set(find_problems(cluster, "starter"))


def test_the_comment_names_the_size_that_a_new_machine_lacks() -> None:
    cluster = meshlab.starter().add_machine("spare", like="worker-2").update("spare", memory=None)
    assert "Capacity is unknown for spare: " in cluster.check(against="starter").to_markdown()


def test_a_budget_needs_every_price_and_agrees_with_cost() -> None:
    assert "orchestrator.monthly-cost" in find_problems(meshlab.reference(), budget=1e6)["cost"]
    cluster = meshlab.reference().update("omni", monthly_cost=100)
    total = cluster.cost().to_dict()["total"]["mid"]
    assert "cost" not in find_problems(cluster, budget=total + 1)
    assert "cost" in find_problems(cluster, budget=total - 1)


def test_a_budget_check_names_a_derived_price() -> None:
    cluster = meshlab.starter().update("cp-1", instance_type="m6i.8xlarge")
    assert "m6i.8xlarge" in cluster.check(budget=1500).to_markdown()


def test_the_comment_names_restarts_and_erased_data() -> None:
    base = meshlab.load("hardened")
    cluster = base.update("ethereum", image="ethereum/client-go:v1.17.13").add_machine(
        "worker-7", like="worker-6"
    )
    moved = cluster.update("tron", machines=["worker-3", "worker-7"], replica_names={"worker-3": "tron-0"})
    result = moved.check(against=base, on="2027-01-01")
    document = result.to_dict()
    assert result.passed and document["restarts"] == ["ethereum-0", "ethereum-1"]
    assert document["erased"] == [{"name": "chains/data-tron-1-0", "machine": "worker-6"}]
    assert all(name in result.to_markdown() for name in ("ethereum-0", "ethereum-1", "chains/data-tron-1-0"))


@pytest.mark.parametrize("max_words", [200, 20])
def test_problems_do_not_push_erased_data_out_of_the_comment(monkeypatch, max_words: int) -> None:
    monkeypatch.setattr("meshlab.api.analysis.check.MAX_COMMENT_WORDS", max_words)
    fewer = {"replicas": 1, "machines": ["worker-3"], "replica_names": {"worker-3": "tron-0"}}
    result = meshlab.load("hardened").update("tron", **fewer).check(against="hardened", on="2027-01-01")
    assert not result.passed
    for text in (result.to_markdown(), repr(result)):
        assert "Erases chains/data-tron-1-0 on worker-6." in text


def test_a_new_replica_gets_its_sync_time() -> None:
    base = meshlab.load("hardened")
    machines = ["worker-3", "worker-6", "worker-7"]
    result = (
        base.add_machine("worker-7", like="worker-6").update("tron", machines=machines).check(against=base)
    )
    [sync] = result.to_dict()["syncs"]
    assert sync["machine"] == "worker-7" and sync["seconds"] > 30 * 86_400
    assert (
        sync["duration"] in result.to_markdown()
        and sync["duration"] in result._repr_html_().split("<details")[0]
    )


def test_a_renamed_worker_without_a_chain_is_listed_as_erased() -> None:
    document = meshlab.starter().update("worker-2", name="web-2").check(against="starter").to_dict()
    assert [entry["machine"] for entry in document["erased"]] == ["worker-2"]


def test_a_setting_that_is_not_deployed_is_named() -> None:
    result = meshlab.load("hardened").update("tron", priority=10).check(against="hardened")
    assert any("priority" in note for note in result.to_dict()["notes"])


def test_a_changed_client_names_the_data_that_is_erased_and_kept() -> None:
    cluster = meshlab.load("hardened").update("ethereum", consensus_image="chainsafe/lodestar:v1.51.0")
    text = cluster.check(against="hardened").to_markdown()
    assert "erases the data of lighthouse, and keeps that of geth" in text


def test_an_option_in_the_comment_can_be_pasted() -> None:
    cluster = with_data_disk(meshlab.load("hardened"), "worker-6", "15TB")
    assert "`--resync tron@worker-6`" in cluster.check(against="hardened").to_markdown(verbose=True)


@pytest.mark.parametrize("has_base", [False, True])
def test_a_spec_that_plan_refuses_fails_unless_another_tool_builds_the_cluster(has_base: bool) -> None:
    text = data_file("starter.yaml").read_text().replace("6443, sources: [", "6443, sources: [0.0.0.0/0, ")
    refused = meshlab.load(parse(text))
    base = refused if has_base else None
    result = refused.check(against=base)
    assert not (result.passed or result.to_dict()["passed"] or result.to_frame().loc["plan", "passed"])
    risk = AcceptedRisk(rule="no-bring-up", reason="Terraform builds it.")
    accepted = replace(refused.topology, accepted_risks=(*refused.topology.accepted_risks, risk))
    assert meshlab.load(accepted).check(against=base).to_frame().loc["plan", "passed"]


def test_a_refused_transition_fails_although_both_designs_are_good() -> None:
    base = meshlab.load("hardened")
    older = base.update("vault-server", image="hashicorp/vault:2.0.3")
    assert list(find_problems(older, base)) == ["plan"]
    assert find_problems(base, older) == {}


@pytest.mark.parametrize("names", [("tron",), ("vault-server", "vault")])
def test_removing_a_service_is_no_gain_and_needs_consent(names: tuple[str, ...]) -> None:
    spec = meshlab.load("hardened").to_dict()
    for section in ("workloads", "raft-groups"):
        spec[section] = [item for item in spec[section] if item["name"] not in names]
    frame = meshlab.load(spec).check(against="hardened", on="2027-01-01").to_frame()
    assert list(frame.index[~frame["passed"]]) == ["plan"]
    assert frame.loc["downtime", "before"] == frame.loc["downtime", "after"]
    spec["accepted-risks"].append({"rule": "data-loss", "reason": "No longer needed."})
    accepted = meshlab.load(spec)
    assert find_problems(accepted, "hardened") == {}
    spec["workloads"] = [item for item in spec["workloads"] if item["name"] != "solana"]
    assert "solana" in find_problems(meshlab.load(spec), accepted)["plan"]


def test_an_internal_service_does_not_outweigh_the_workloads() -> None:
    base = meshlab.load("hardened")
    uplinks = [{"name": name, "bandwidth": "10Gbps", "fails": "3/y", "repair": "1h"} for name in ("c", "d")]
    cluster = base.add_site(
        "dc-2", place="datacentre", network="10.41.0.0/24", fails="0.3/y", repair="3h", uplinks=uplinks
    )
    for site in ("us-east-1", "dc-1", "dc-2"):
        cluster = cluster.add_link(
            site, "dc-2", latency="4ms", bandwidth="10Gbps", fails="0.3/y", repair="1h"
        )
    for number in (4, 5, 6):
        cluster = cluster.update(f"worker-{number}", site="dc-2", address=f"10.41.0.1{number}")
    result = cluster.check(against=base, on="2027-01-01")
    assert result.passed and any("mesh" in note for note in result.to_dict()["notes"])
    assert "management" in find_problems(base.update("omni", fails="4/y"), base)["downtime"]


@pytest.mark.parametrize(
    ("settings", "passed"),
    [
        ({"kubelet": {"extraConfig": {"maxPods": 2}}}, False),
        ({"kubelet": {"extraConfig": {"maxPods": 200}}}, True),
        ({"kubelet": {"extraConfig": {"systemReserved": {"memory": "32Gi"}}}}, False),
        ({"nodeTaints": {"maintenance": "true:NoExecute"}}, False),
    ],
)
def test_a_patch_counts_in_the_analyses(settings: dict[str, Any], passed: bool) -> None:
    cluster = meshlab.load("hardened").update("worker-3", patches=[{"machine": settings}])
    result = cluster.check(against="hardened", on="2027-01-01")
    assert result.passed == passed and result.to_dict()["reconfigured"] == ["worker-3"]
