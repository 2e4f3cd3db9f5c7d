"""What an edit of options, files or volumes does to a replica's data, as `check` and a plan see it."""

from __future__ import annotations

import pytest

import meshlab
from fakes.chain_objects import deploy, list_objects, own, plan_chains, plan_resync
from meshlab.model.platform.chain_data import read_client_storage
from meshlab.model.profiles import CHAINS
from meshlab.provision.modelled.change import predict_change
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.systems.chains.running import EARLIER_LIMITS_ANNOTATION

ARCHIVE = {"mode": "archive"}
RETH = {"image": "ghcr.io/paradigmxyz/reth:v2.12.1"}
LODESTAR = {"consensus_client": "lodestar", "consensus_image": "chainsafe/lodestar:v1.51.0"}
ANCIENT_VOLUME = {"extra_volumes": [{"name": "ancient", "size": "1GiB"}]}
ON_ANCIENT_VOLUME = ANCIENT_VOLUME | {"args": {"--datadir.ancient": "/volumes/ancient"}}
ONLY = {
    name: meshlab.load("hardened").remove(others[0]).remove(others[1])
    for name, others in {
        "ethereum": ("solana", "tron"),
        "solana": ("ethereum", "tron"),
        "tron": ("ethereum", "solana"),
    }.items()
}


def args(options):
    return {"args": options}


def consensus_args(options):
    return {"consensus_args": options}


def toml(text, **options):
    return {"files": {"client.toml": text}, "args": {"--config": "/config/client.toml", **options}}


def conf(text):
    return {"files": {"node.conf": text}}


@pytest.fixture
def build(tmp_path_factory):
    """Return a function that gives a design with one chain. Its `files` are given by name, with their text."""

    def build(chain, fields):
        paths = []
        for name, text in fields.get("files", {}).items():
            paths.append(tmp_path_factory.mktemp("files") / name)
            paths[-1].write_text(text)
        files = {"files": list(map(str, paths))} if paths else {}
        return ONLY[chain].update(chain, **fields | files) if fields else ONLY[chain]

    return build


def list_consent(before, after):
    return set(plan_chains(after.topology, deploy(before.topology)).last_copies)


PRUNING_EDITS = {
    "geth-states": ("ethereum", ARCHIVE, ARCHIVE | args({"--history.state": "90000"})),
    "geth-one-dash": ("ethereum", ARCHIVE, ARCHIVE | args({"-history.state": "90000"})),
    "geth-default-removed": ("ethereum", ARCHIVE, ARCHIVE | args({"--history.state": False})),
    "geth-last-repeat": ("ethereum", ARCHIVE, ARCHIVE | args({"--history.state": ["0", "5"]})),
    "geth-gcmode": ("ethereum", ARCHIVE, ARCHIVE | args({"--gcmode": "full"})),
    "geth-mode": ("ethereum", ARCHIVE, {"mode": "full"}),
    "geth-full-node": ("ethereum", args({"--history.state": "0"}), {}),
    "geth-trie-nodes": ("ethereum", args({"--history.trienode": "0"}), {}),
    "geth-file": (
        "ethereum",
        toml("[Eth]\nNoPruning = true\nStateHistory = 0\n"),
        toml("[Eth]\nNoPruning = true\n"),
    ),
    "geth-compressed-file": ("ethereum", toml("#\n" * 70_000 + "[Eth]\nStateHistory = 0\n"), {}),
    "reth-mode": ("ethereum", RETH | ARCHIVE, RETH),
    "reth-states": (
        "ethereum",
        RETH | ARCHIVE,
        RETH | ARCHIVE | toml("[prune.segments]\naccount_history = { distance = 20000 }\n"),
    ),
    "reth-receipts": ("ethereum", RETH, RETH | toml("[prune.segments.receipts]\nbefore = 100\n")),
    "lighthouse-blobs": ("ethereum", consensus_args({"--prune-blobs": "false"}), {}),
    "lodestar-blocks": ("ethereum", LODESTAR, LODESTAR | consensus_args({"--chain.pruneHistory": True})),
    "lodestar-blobs": (
        "ethereum",
        LODESTAR | consensus_args({"--chain.archiveDataEpochs": "Infinity"}),
        LODESTAR,
    ),
    "agave-ledger": ("solana", {}, args({"--limit-ledger-size": "50000000"})),
    "agave-unlimited": ("solana", args({"--limit-blockstore-size": False}), {}),
    "agave-transactions": ("solana", {}, args({"--enable-rpc-transaction-history": False})),
    "tron-results": ("tron", {}, conf('storage { transHistory.switch = "off" }\n')),
    "tron-balances": ("tron", args({"--history-balance-lookup": True}), {}),
}


@pytest.mark.parametrize("edit", PRUNING_EDITS)
def test_pruning_both_replicas_needs_consent_for_each_and_for_the_last_copy(build, edit):
    chain, before, after = PRUNING_EDITS[edit]
    assert list_consent(build(chain, before), build(chain, after)) == {
        f"chains/data-{chain}-0-0",
        f"chains/data-{chain}-1-0",
        f"{chain}:last-copy",
    }


HARMLESS_EDITS = {
    "cache": ("ethereum", ARCHIVE, ARCHIVE | args({"--cache": "8192"})),
    "same-limit": ("ethereum", ARCHIVE, ARCHIVE | args({"--history.state": "0"})),
    "more-history": ("ethereum", {}, args({"--history.state": "200000", "--history.transactions": "0"})),
    "default-folder": ("ethereum", {}, args({"--datadir.ancient": "/data/geth/geth/chaindata/ancient/"})),
    "option-over-file": ("ethereum", ARCHIVE, ARCHIVE | toml("[Eth]\nStateHistory = 5\n")),
    "file-to-option": (
        "ethereum",
        toml('[Eth]\nDatabaseFreezer = "old"\n'),
        args({"--datadir.ancient": "old"}),
    ),
    "hash-scheme": (
        "ethereum",
        ARCHIVE | args({"--state.scheme": "hash"}),
        ARCHIVE | args({"--state.scheme": "hash", "--history.state": "5"}),
    ),
    "log-file": ("ethereum", {}, args({"--log.file": "/data/geth.log"})),
    "unused-volume": ("ethereum", {}, ANCIENT_VOLUME),
    "renamed-limit": ("solana", args({"--limit-ledger-size": True}), {}),
    "tron-setting": ("tron", {}, conf("storage.db.engine = leveldb\nvm.saveInternalTx = true\n")),
}


@pytest.mark.parametrize("edit", HARMLESS_EDITS)
def test_an_edit_that_keeps_the_data_needs_no_consent(build, edit):
    chain, before, after = HARMLESS_EDITS[edit]
    assert not list_consent(build(chain, before), build(chain, after))


RESYNC_EDITS = {
    "geth-ancient": ("ethereum", ANCIENT_VOLUME, ON_ANCIENT_VOLUME, "geth"),
    "geth-file": ("ethereum", {}, toml('[Eth]\nDatabaseFreezer = "/data/old"\n'), "geth"),
    "geth-engine": ("ethereum", {}, args({"--db.engine": "leveldb"}), "geth"),
    "geth-old-blocks": ("ethereum", ARCHIVE, ARCHIVE | args({"--history.chain": "postmerge"}), "geth"),
    "geth-limit-removed": ("ethereum", ARCHIVE | args({"--history.state": "90000"}), ARCHIVE, ""),
    "reth": ("ethereum", RETH, RETH | args({"--datadir.static-files": "/data/static"}), "reth"),
    "lighthouse": ("ethereum", {}, consensus_args({"--freezer-dir": "/data/lighthouse/cold"}), "lighthouse"),
    "tron-engine": ("tron", {}, conf("storage.db.engine = ROCKSDB\n"), ""),
    "tron-folder": ("tron", {}, conf('storage.properties = [{name = account, path = "fast"}]\n'), ""),
}


@pytest.mark.parametrize("edit", RESYNC_EDITS)
def test_data_that_a_client_cannot_use_needs_the_advised_resyncs(build, edit):
    chain, before, after, client = RESYNC_EDITS[edit]
    objects, after = list_objects(build(chain, before).topology), build(chain, after)
    for machine in after[chain].machines:
        subject = f"{chain}@{machine}:{client}".removesuffix(":")
        with pytest.raises(CannotPlan, match=f"--resync {subject}`"):
            plan_chains(after.topology, own(objects))
        plan = plan_resync(after, own(objects), machine, client)
        objects += [step.settings["manifest"] for step in plan if "manifest" in step.settings]
    assert not plan_chains(after.topology, own(objects)).last_copies


def test_check_fails_for_a_pruned_archive_and_lists_what_the_plan_erases(build):
    before = build("ethereum", ARCHIVE)
    after = before.update("ethereum", args={"--history.state": "90000"})
    predicted = predict_change(before.topology, after.topology)
    assert predicted.last_copies == ["ethereum"]
    assert {loss.name for loss in predicted.losses} == list_consent(before, after) - {"ethereum:last-copy"}


def test_a_volume_cannot_be_dropped_while_an_option_uses_it(build):
    before = build("ethereum", ON_ANCIENT_VOLUME)
    with pytest.raises(CannotPlan, match="/volumes/ancient"):
        list_consent(before, before.update("ethereum", extra_volumes=[]))


def test_the_volume_of_the_old_blocks_is_dropped_only_after_the_resyncs(build):
    before, after = build("ethereum", ON_ANCIENT_VOLUME), build("ethereum", {})
    with pytest.raises(CannotPlan, match="--resync"):
        list_consent(before, after)
    with pytest.raises(CannotPlan, match="extra-volumes"):
        plan_resync(after, deploy(before.topology), "worker-2")
    resynced = build("ethereum", ANCIENT_VOLUME)
    assert plan_resync(resynced, deploy(before.topology), "worker-2")
    assert list_consent(resynced, after) == {"chains/ancient-ethereum-0-0", "chains/ancient-ethereum-1-0"}


def test_a_volume_cannot_be_renamed_in_one_apply(build):
    renamed = build("ethereum", {"extra_volumes": [{"name": "cold", "size": "1GiB"}]})
    with pytest.raises(CannotPlan, match="two applies"):
        list_consent(build("ethereum", ANCIENT_VOLUME), renamed)


def test_an_unready_replica_takes_another_folder_with_consent(build):
    after = build("ethereum", args({"--datadir.ancient": "/data/old"}))
    running = deploy(ONLY["ethereum"].topology, unready=after["ethereum"].machines)
    assert "chains/data-ethereum-0-0" in plan_chains(after.topology, running).last_copies


@pytest.mark.parametrize(
    ("chain", "edit"),
    [
        ("solana", {"extra_volumes": [{"name": "snapshots", "size": "1GiB"}]}),
        ("ethereum", args({"--history.transactions": "1000"})),
    ],
)
def test_data_that_a_client_restores_needs_consent_but_keeps_a_copy(build, chain, edit):
    plan = plan_chains(build(chain, edit).topology, deploy(ONLY[chain].topology))
    assert set(plan.last_copies) == {f"chains/data-{chain}-0-0", f"chains/data-{chain}-1-0"}
    assert plan[f"kubernetes/{chain}-0-statefulset"].declaration.replica.guard.copies == (f"{chain}-1",)


def split(cluster, chain, **fields):
    """Give the chain's second machine to a workload named `other`."""
    first, second = cluster[chain].machines
    cluster = cluster.update(chain, machines=[first], replicas=1)
    return cluster.add_workload("other", like=chain, machines=[second], replica_names={}, **fields)


@pytest.mark.parametrize(
    ("chain", "complete", "pruned", "is_spare"),
    [
        ("ethereum", ARCHIVE, args({"--history.state": "90000"}), False),
        ("ethereum", consensus_args({"--prune-blobs": "false"}), consensus_args({}), True),
        ("solana", {}, args({"--limit-ledger-size": "50000000"}), True),
    ],
)
def test_a_pruned_node_is_no_copy_of_a_complete_one(build, chain, complete, pruned, is_spare):
    cluster = split(build(chain, complete), chain, **pruned)
    running = deploy(cluster.topology)
    resync = plan_resync(cluster, running, cluster[chain].machines[0])
    assert f"{chain}:last-copy" in resync.last_copies
    assert bool(resync.steps[0].declaration.replica.guard.spares) == is_spare
    assert f"{chain}:last-copy" in plan_chains(cluster.remove(chain).topology, running).last_copies
    assert "other:last-copy" not in plan_resync(cluster, running, cluster["other"].machines[0]).last_copies


def test_a_higher_limit_does_not_make_a_pruned_node_a_copy(build):
    before = split(ONLY["solana"], "solana", args={"--limit-ledger-size": "50000000"})
    after = before.update("other", args={}).remove("solana")
    assert any(name.endswith(":last-copy") for name in list_consent(before, after))


def test_a_raised_limit_makes_no_copy_until_a_resync():
    before = split(ONLY["tron"], "tron", args={"--history-balance-lookup": True})
    after = before.update("tron", args={"--history-balance-lookup": True})
    [machine], [complete_machine] = after["tron"].machines, after["other"].machines
    applied = {
        step.settings["manifest"]["metadata"]["name"]: step.settings["manifest"]["spec"]["template"]
        for step in plan_chains(after.topology, deploy(before.topology))
        if step.natural_key.startswith("StatefulSet") and "manifest" in step.settings
    }
    objects = list_objects(after.topology)
    for item in (item for item in objects if item["kind"] == "StatefulSet"):
        item["spec"]["template"] = applied[item["metadata"]["name"]]
    running = own(objects)

    assert any(
        name.endswith(":last-copy") for name in plan_resync(after, running, complete_machine).last_copies
    )
    resync = plan_resync(after, running, machine)
    assert not any(name.endswith(":last-copy") for name in resync.last_copies)
    name = running.find("tron", machine).name
    restarted = resync[f"kubernetes/{name}-statefulset"].settings["manifest"]["spec"]["template"]
    assert EARLIER_LIMITS_ANNOTATION not in restarted["metadata"]["annotations"]
    again = plan_chains(after.topology, running)[f"kubernetes/{name}-statefulset"].settings["manifest"]
    assert again["spec"]["template"] == applied[name]


def test_the_arguments_of_a_running_replica_count_before_its_annotation(build):
    objects = list_objects(build("ethereum", ARCHIVE).topology)
    edited = next(item for item in objects if item["kind"] == "StatefulSet")
    edited["spec"]["template"]["spec"]["containers"][0]["args"].append("--history.state=90000")
    running = own(objects)
    assert running.list_copies(running.get("ethereum-1")) == []


def test_a_resync_of_one_client_is_refused_if_the_other_loses_data(build):
    after = build("ethereum", args({"--history.state": "128"}))
    with pytest.raises(CannotPlan, match="only lighthouse"):
        plan_resync(after, deploy(ONLY["ethereum"].topology), "worker-2", "consensus")


def test_a_configuration_file_that_cannot_be_read_is_refused(build):
    with pytest.raises(CannotPlan, match=r"client\.toml.*line 2"):
        plan_chains(build("ethereum", toml("[Eth]\nStateHistory 5\n")).topology)


def test_each_path_on_a_volume_is_a_folder_of_a_client_without_a_reader():
    client = CHAINS["ethereum"].deployment.client._replace(read_storage=None)
    options = {"--db": "/volumes/fast/db/", "--data": "/data", "--key": "/jwt/jwt.hex", "--sync": True}
    assert set(read_client_storage(client, options, {}).folders.values()) == {"/volumes/fast/db", "/data"}
