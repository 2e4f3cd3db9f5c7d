"""Importing meshlab's own chain manifests gives the limits, volumes, budgets and tolerations that analyses use."""

from __future__ import annotations

import copy
import random

import pytest
import yaml

import meshlab
from fakes.fake_operations import make_fast_target
from meshlab.importers import import_design
from meshlab.model.chains.replicas import get_pod_limit, list_containers, list_replicas
from meshlab.model.platform.budgets import find_budget
from meshlab.model.spec import dump, parse
from meshlab.provision.export.files import KUBERNETES_FILE
from meshlab.provision.systems.omni.exporting import OMNI_TEMPLATE_FILE
from support.exports import export_files

BUDGETS = [None, None, {"max-unavailable": 1}, {"min-available": "50%"}, {"max-unavailable": "67%"}]
TOLERATIONS = [[], ["dedicated=chains:NoSchedule"], ["gpu", "slow:NoExecute"]]


def draw_design(rng):
    design = meshlab.load("hardened").to_dict()
    workers = [machine for machine in design["machines"] if machine["role"] == "worker"]
    for machine in workers:
        machine["disks"] = [
            machine["disks"][0],
            *({"name": f"nvme{n}n1", "size": "7.68TB"} for n in range(2)),
        ]
    free = rng.sample([machine["name"] for machine in workers], len(workers))
    for workload, count in zip(design["workloads"][1:], rng.sample([1, 2, 3], 3), strict=True):
        del workload["replica-names"]
        workload |= {
            "name": rng.choice([workload["role"], f"{workload['role']}-rpc"]),
            "replicas": count,
            "machines": [free.pop() for _ in range(count)],
            "cores": rng.randrange(10, 150) / 10,
            "memory": f"{rng.randrange(1_000, 60_000)}MiB",
            "storage": f"{rng.randrange(100, 4_000)}GiB",
            "tolerations": rng.choice(TOLERATIONS),
        }
        if budget := rng.choice(BUDGETS):
            workload["disruption-budget"] = budget
        if workload["role"] == "solana":
            names = rng.sample(["accounts", "snapshots"], rng.randrange(3))
            workload["extra-volumes"] = [
                {"name": n, "size": f"{rng.randrange(100, 2_000)}GiB"} for n in names
            ]
    return meshlab.load(design)


def export_objects(design, folder):
    files = export_files(design, make_fast_target(folder), "omni")
    (folder / OMNI_TEMPLATE_FILE).write_text(files[OMNI_TEMPLATE_FILE])
    return list(yaml.load_all(files[KUBERNETES_FILE], yaml.CSafeLoader))


def import_objects(objects, folder, *other_files):
    (folder / KUBERNETES_FILE).write_text(yaml.dump_all(objects, Dumper=yaml.CSafeDumper))
    return parse(dump(import_design(*other_files, folder / KUBERNETES_FILE).topology))


def add_running_pods(design, objects):
    """Return the objects with the nodes and the pods that Kubernetes would have."""
    running = [{"apiVersion": "v1", "kind": "Node", "metadata": {"name": m.name}} for m in design.machines]
    sets = {item["metadata"]["name"]: item for item in objects if item["kind"] == "StatefulSet"}
    for workload in (w for w in design.workloads if w.is_blockchain):
        for replica in list_replicas(design, workload):
            pod = copy.deepcopy(sets[replica.name]["spec"]["template"])
            owner = {"kind": "StatefulSet", "name": replica.name}
            pod["metadata"] |= {"name": replica.pod, "namespace": "chains", "ownerReferences": [owner]}
            pod["spec"]["nodeName"] = replica.machine
            claim = {"claimName": f"data-{replica.pod}"}
            pod["spec"]["volumes"].append({"name": "data", "persistentVolumeClaim": claim})
            running.append({"apiVersion": "v1", "kind": "Pod", **pod, "status": {"phase": "Running"}})
    return [*objects, *running]


def describe(topology, workload):
    budget = find_budget(topology.platform, workload)
    return {
        "replicas": {(replica.machine, replica.name) for replica in list_replicas(topology, workload)},
        "limits": [get_pod_limit(workload, resource) for resource in ("cores", "memory")],
        "volumes": {(claim.name, claim.size, claim.type, claim.shared) for claim in workload.claims},
        "budget": budget and (budget.name, budget.count_desired_pods(lambda w: w.replicas)),
        "evicts_unhealthy": budget and budget.limit.evicts_unhealthy,
        "tolerations": set(workload.pod_tolerations),
    }


@pytest.mark.parametrize("seed", range(4))
def test_exported_chains_import_as_they_were_analysed(seed, tmp_path):
    design = draw_design(random.Random(seed))
    objects = export_objects(design, tmp_path)
    if seed % 2:
        imported = import_objects(add_running_pods(design, objects), tmp_path)
    else:
        imported = import_objects(objects, tmp_path, tmp_path / OMNI_TEMPLATE_FILE)
    chains = [workload for workload in design.workloads if workload.is_blockchain]
    assert {w.name for w in imported.workloads if w.is_blockchain} == {chain.name for chain in chains}
    for chain in chains:
        found = imported.workload(chain.name)
        assert not found.is_designed_chain
        assert describe(imported, found) == describe(design, chain)
        assert tuple(item for item in found.containers if item.type != "init") == list_containers(chain)


def test_a_cluster_of_an_earlier_release_is_imported_without_protection(tmp_path):
    design = meshlab.load("hardened")
    objects = [item for item in export_objects(design, tmp_path) if item["kind"] != "PodDisruptionBudget"]
    for item in objects:
        if item["kind"] == "StatefulSet" and item["metadata"]["namespace"] == "chains":
            del item["spec"]["template"]["spec"]["tolerations"]
            del item["spec"]["template"]["metadata"]["labels"]["meshlab/workload"]
    tron = import_objects(add_running_pods(design, objects), tmp_path).workload("tron")
    assert (tron.machines, tron.disruption_budget, tron.evictable) == (("worker-3", "worker-6"), None, True)
