"""An exported Service keeps its name and its pods, whichever other workloads come and go."""

from __future__ import annotations

import os
import shutil
import subprocess
from functools import cache

import pytest

import meshlab
from meshlab.live.target import Target
from meshlab.provision.export.files import ExportContent, build_export
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.systems.chains.running import parse_chains
from support.chain_designs import build_pair
from support.exports import read_objects, write_export

ALL = ("ethereum", "canary", "sepolia", "archive")
KUBECTL = """#!/bin/sh
case "$*" in
  "get statefulsets --namespace=chains "*) echo "$STATEFUL_SETS" ;;
  *" secret/"* | *" namespace/"*) echo found ;;
esac
"""
"""A cluster with all its Secrets. A variable has the name and the digest of each chain's StatefulSet."""


def build_design(names):
    cluster = build_pair()
    others = {"canary": {}, "sepolia": {"chain_network": "sepolia"}, "archive": {"mode": "archive"}}
    for number, (name, settings) in enumerate(others.items(), 7):
        cluster = cluster.add_machine(machine := f"worker-{number}", like="worker-2")
        cluster = cluster.add_workload(name, like="ethereum", machines=[machine], **settings)
    design = cluster.to_dict()
    design["workloads"] = [item for item in design["workloads"] if item["name"] not in set(ALL) - set(names)]
    return meshlab.load(design).topology


@cache
def export(names, earlier_names=()):
    earlier = export(earlier_names) if earlier_names else ExportContent()
    return build_export(build_design(names), Target.live(), earlier=earlier)


def list_objects(names, earlier_names=()):
    return export(names, earlier_names).objects


@pytest.mark.parametrize("names", [("ethereum",), ("ethereum", "sepolia"), ("canary", "sepolia")])
def test_removing_workloads_changes_no_selector_and_keeps_the_names_of_the_others(names):
    before, after = parse_chains(list_objects(ALL)), parse_chains(list_objects(names, ALL))
    for name in ("ethereum", *names):
        assert after.get_selector(name) == before.get_selector(name) != {}
        assert len({replica.data for replica in before.list_members(name)}) == 1
    assert parse_chains(list_objects(names)).get_selector("ethereum") == before.get_selector("ethereum")


def test_the_name_of_mainnet_never_leads_to_a_test_network():
    without_mainnet = export(("sepolia",), ALL)
    design = build_design(("sepolia",))
    for content in (without_mainnet, build_export(design, Target.live(), earlier=without_mainnet)):
        chains = parse_chains(content.objects)
        assert chains.list_members("sepolia") and not chains.get_service("ethereum")


def test_the_last_workload_keeps_its_name():
    before, after = parse_chains(list_objects(ALL)), parse_chains(list_objects(("sepolia",), ALL))
    assert after.get_selector("sepolia") == before.get_selector("sepolia")


def test_a_service_keeps_its_pods_when_their_mode_changes():
    archive = build_pair().update("ethereum", mode="archive")
    earlier = build_export(archive.topology, Target.live())
    later = build_export(archive.update("ethereum", mode="full").topology, Target.live(), earlier=earlier)
    selectors = [parse_chains(item.objects).get_selector("ethereum") for item in (earlier, later)]
    assert selectors[0] == selectors[1]


def test_a_workload_cannot_leave_a_service_that_it_shares():
    pair = build_pair().update("ethereum", mode="archive", machines=["worker-2"])
    pair = pair.add_workload("canary", like="ethereum", machines=["worker-5"])
    earlier = build_export(pair.topology, Target.live())
    with pytest.raises(CannotPlan, match="Service ethereum would select none"):
        build_export(pair.update("ethereum", mode="full").topology, Target.live(), earlier=earlier)


def test_prepare_refuses_a_cluster_that_runs_an_export_of_another_folder(tmp_path):
    def prepare(folder, running, *options):
        stateful_sets = [item["metadata"] for item in read_objects(running) if item["kind"] == "StatefulSet"]
        rows = " ".join(f"{item['name']}={item['annotations']['meshlab/export']}" for item in stateful_sets)
        environment = {"PATH": f"{tmp_path}{os.pathsep}{os.environ['PATH']}", "STATEFUL_SETS": rows}
        command = ["sh", "operate.sh", "prepare", *options]
        return subprocess.run(
            command, cwd=folder, env=environment, capture_output=True, check=False
        ).returncode

    (tmp_path / "kubectl").write_text(KUBECTL)
    (tmp_path / "kubectl").chmod(0o755)
    first = build_pair().update("hardened", monitoring=None)  # This kubectl has no certificate.
    second = first.update("ethereum", image="ethereum/client-go:v1.17.99")
    running, same, other, stated = (tmp_path / name for name in ("running", "same", "other", "stated"))
    write_export(first.topology, None, running)
    shutil.copytree(running, same)
    for folder in (same, other, other):
        write_export(second.topology, None, folder)
    write_export(second.topology, None, stated, base=first.topology)

    assert [prepare(folder, running) for folder in (running, same, stated, other)] == [0, 0, 0, 1]
    assert prepare(other, running, "--allow-outage") == 0
    write_export(second.topology, None, other, base=first.topology)
    assert prepare(other, running) == 0
