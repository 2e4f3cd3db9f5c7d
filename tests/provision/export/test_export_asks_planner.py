"""An export refuses what `check` refuses, and needs the consent that `apply` needs."""

from __future__ import annotations

import random
import re
import shutil

import pytest

import meshlab
from meshlab.live.omni import template
from meshlab.model import InputError
from meshlab.provision.export.change import RefusedChange
from meshlab.provision.state.approval import NotApproved
from support.chain_designs import EXPOSED, add_replica, build_pair
from support.exports import export, read_files, read_objects, unpack_released, with_versions

SECRET = "hunter2SECRET"
NEW_IMAGE = "ethereum/client-go:v1.17.99"


def with_keys(cluster, **keys):
    return meshlab.load(cluster.to_dict() | {key.replace("_", "-"): value for key, value in keys.items()})


def accept_loss(cluster):
    risk = {"rule": "data-loss", "reason": f"Loss {len(cluster.accepted_risks)} is intended."}
    return with_keys(cluster, accepted_risks=[*cluster.to_dict().get("accepted-risks", ()), risk])


def move_replica(cluster):
    name = f"extra-{len(cluster.machines)}"
    first, *others = cluster["ethereum"].machines
    return cluster.add_machine(name, like=first).update("ethereum", machines=[*others, name])


def limit_history(cluster, blocks):
    return cluster.update("ethereum", args={"--history.state": blocks})


def limit_ledger(cluster):
    return cluster.update("solana", args={"--limit-blockstore-size": 60_000_000})


EDITS = {
    "image": lambda cluster: cluster.update("ethereum", image=NEW_IMAGE),
    "larger volume": lambda cluster: cluster.update("ethereum", storage="5TiB"),
    "smaller volume": lambda cluster: cluster.update("tron", storage="3TiB"),
    "extra volume": lambda cluster: cluster.update("solana", extra_volumes=[{"name": "x", "size": "9GiB"}]),
    "no extra volume": lambda cluster: cluster.update("solana", extra_volumes=[]),
    "exposure": lambda cluster: cluster.update("ethereum", expose=EXPOSED),
    "less history": lambda cluster: limit_history(cluster, 1000),
    "less history, accepted": lambda cluster: accept_loss(limit_history(cluster, 500)),
    "shorter ledger": limit_ledger,
    "shorter ledger, accepted": lambda cluster: accept_loss(limit_ledger(cluster)),
    "full, accepted": lambda cluster: accept_loss(cluster.update("ethereum", mode="full", args={})),
    "archive": lambda cluster: cluster.update("ethereum", mode="archive"),
    "network": lambda cluster: cluster.update("ethereum", chain_network="sepolia"),
    "client": lambda cluster: cluster.update("ethereum", client="reth", image="example/reth:v2.5.1", args={}),
    "move": move_replica,
    "no Tron": lambda cluster: cluster.remove("tron"),
    "no Tron, accepted": lambda cluster: accept_loss(cluster.remove("tron")),
    "retired worker": lambda cluster: cluster.remove("worker-6"),
    "worker's address": lambda cluster: cluster.update("worker-4", address="10.42.0.99"),
    "older Talos": lambda cluster: with_versions(cluster, talos="v1.13.9"),
    "older Kubernetes": lambda cluster: with_versions(cluster, kubernetes="v1.35.1"),
    "newer Kubernetes": lambda cluster: with_versions(cluster, kubernetes="v1.36.9"),
    "pod network": lambda cluster: with_keys(
        cluster, networks=cluster.to_dict()["networks"] | {"pods": "10.200.0.0/16"}
    ),
    "name": lambda cluster: with_keys(cluster, name="renamed"),
    "encryption": lambda cluster: cluster.update(cluster.orchestrator.name, disk_encryption=True),
    "secret patch": lambda cluster: with_keys(cluster, patches=[{"machine": {"env": {"TOKEN": SECRET}}}]),
    "older Vault": lambda cluster: cluster.update("vault-server", image="hashicorp/vault:2.0.2"),
    "Vault's volume": lambda cluster: cluster.update("vault-server", storage="20GiB"),
    "one Vault voter": lambda cluster: cluster.update("vault-server", replicas=1, machines=["master-1"]),
}


@pytest.fixture(scope="module")
def archive():
    return meshlab.load("hardened").update("ethereum", mode="archive")


@pytest.fixture(scope="module")
def pair():
    """The archive without the other chains, which exports in half the time."""
    return build_pair().update("ethereum", mode="archive")


@pytest.fixture(scope="module")
def exported_pair(tmp_path_factory, pair):
    export(pair, folder := tmp_path_factory.mktemp("pair") / "out")
    return folder


@pytest.fixture
def folder(tmp_path, exported_pair):
    """A folder with the export of the pair."""
    return shutil.copytree(exported_pair, tmp_path / "out")


def export_with_consent(cluster, folder, *options):
    """Follow the advice of a first attempt. Return the names that it asks for, and the erased data."""
    before = read_files(folder)
    try:
        return [], export(cluster, folder, *options)["erased"]
    except NotApproved as error:
        assert read_files(folder) == before
        [phrase] = re.findall(r"--approve '(.*)'", str(error))
    with pytest.raises(NotApproved):
        export(cluster, folder, *options, "--approve", " ".join(phrase.split()[2:]))
    return phrase.split()[1::2], export(cluster, folder, *options, "--approve", phrase)["erased"]


def compare_with_check(base, cluster, folder):
    """Export to the folder of the base, assert that `check` agrees, and return whether the export was written."""
    answer = cluster.check(against=base).to_dict()
    [refusals] = [row["problems"] for row in answer["questions"] if row["question"] == "plan"]
    if refusals:
        before = read_files(folder)
        with pytest.raises(RefusedChange) as refused:
            export(cluster, folder)
        assert list(refused.value.refusals) == refusals
        assert read_files(folder) == before
        return False
    names, erased = export_with_consent(cluster, folder)
    assert erased == answer["erased"]
    assert {item["name"] for item in erased} <= set(names)
    assert not any(SECRET.encode() in content for content in read_files(folder).values())
    return True


@pytest.mark.long
@pytest.mark.parametrize(
    "seed", [1, *(pytest.param(seed, marks=pytest.mark.nightly) for seed in range(2, 13))]
)
def test_export_and_check_name_the_same_refusals_and_erasures(tmp_path, archive, seed):
    """Each accepted spec is the base of the next. A change has one or two edits."""
    draw = random.Random(seed)
    export(base := archive, folder := tmp_path / "out")
    names = draw.sample(sorted(EDITS), 9)
    while names:
        cluster = base
        for name in (names.pop() for _ in range(min(len(names), draw.randint(1, 2)))):
            if not (name.startswith(("no Tron", "smaller")) and "tron" not in cluster):
                cluster = EDITS[name](cluster)
        if compare_with_check(base, cluster, folder):
            base = cluster


@pytest.mark.nightly
@pytest.mark.parametrize("name", EDITS)
def test_export_and_check_agree_on_each_edit(tmp_path, archive, name):
    export(archive, folder := tmp_path / "out")
    compare_with_check(archive, EDITS[name](archive), folder)


@pytest.mark.parametrize(
    ("name", "reason"),
    [("less history", "last copy"), ("pod network", "networks.pods"), ("one Vault voter", "no quorum")],
)
def test_an_unsafe_edit_is_refused(folder, pair, name, reason):
    with pytest.raises(RefusedChange, match=reason):
        export(EDITS[name](pair), folder)


def test_pruning_needs_consent_once(folder, pair):
    pruned = EDITS["less history, accepted"](pair)
    names, _ = export_with_consent(pruned, folder)
    assert set(names) == {"chains/data-ethereum-0-0", "chains/data-ethereum-1-0", "ethereum:last-copy"}
    assert export_with_consent(pruned, folder) == ([], [])


def test_the_base_keeps_the_content_that_its_files_had(tmp_path, pair):
    """The spec does not change here, and its folder is gone."""
    (project := tmp_path / "project").mkdir()
    (config := project / "geth.toml").write_text("[Eth]\nStateHistory = 0\n")
    settings = {"files": [str(config)], "args": {"--config": "/config/geth.toml", "--history.state": False}}
    cluster = pair.update("ethereum", **settings)
    export(cluster, folder := tmp_path / "out")
    export(cluster, folder)
    config.write_text("[Eth]\nStateHistory = 1000\n")
    with pytest.raises(RefusedChange, match="last copy"):
        export(cluster, folder)
    shutil.rmtree(project)
    assert export_with_consent(pair, folder) == ([], [])


def test_a_machine_without_a_replica_leaves_only_with_consent(tmp_path, pair):
    export(pair.add_machine("spare", like="worker-2"), folder := tmp_path / "out")
    assert export_with_consent(pair, folder)[0] == ["spare:unlisted-data"]


def test_another_disk_passphrase_is_refused_although_the_folder_has_none(tmp_path, pair):
    def encrypt(passphrase, **settings):
        volume = {"provider": "luks2", "keys": [{"slot": 0, "static": {"passphrase": passphrase}}]}
        return with_keys(
            pair, patches=[{"machine": {"systemDiskEncryption": {"ephemeral": volume}, **settings}}]
        )

    export(encrypt(SECRET), folder := tmp_path / "out")
    export(encrypt(SECRET, sysctls={"vm.swappiness": "1"}), folder)
    assert not any(SECRET.encode() in content for content in read_files(folder).values())
    with pytest.raises(RefusedChange, match="encryption keys"):
        export(encrypt("another", sysctls={"vm.swappiness": "1"}), folder)


def test_an_export_that_was_never_applied_can_be_taken_back(tmp_path, folder, pair):
    pair.save(running := tmp_path / "running.yaml")
    before = read_objects(folder)
    export(pair.update("vault-server", image="hashicorp/vault:2.99.0"), folder)
    with pytest.raises(RefusedChange, match="--against"):
        export(pair, folder)
    export(pair, folder, "--against", running)
    assert read_objects(folder) == before


def test_a_folder_of_an_earlier_release_asks_for_its_base_once(tmp_path):
    cluster = unpack_released(tmp_path)
    folder, base = tmp_path / "omni", tmp_path / "cluster.yaml"
    before, proxy = read_files(folder), (folder / "haproxy.cfg").read_text()
    upgraded = cluster.update("ethereum", image=NEW_IMAGE)
    with pytest.raises(InputError, match="--against"):
        export(upgraded, folder)
    # The folder shows the ledger's limit, even if the user passes the edited spec as the base.
    with pytest.raises(RefusedChange, match="last copy"):
        export(limit_ledger(cluster), folder, "--against", folder.with_suffix(".yaml"))
    assert read_files(folder) == before

    assert export(upgraded, folder, "--against", base)["erased"] == []
    assert export(cluster, folder)["erased"] == []
    addresses = re.compile(r"(?m)^ *(?:listen|bind|server) .*")
    # The backends of the health checks are new, and repeat the servers.
    listeners = re.sub(
        r"(?m)^backend meshlab:checks:.*\n(?: .*\n)*", "", (folder / "haproxy.cfg").read_text()
    )
    assert addresses.findall(listeners) == addresses.findall(proxy) != []


def test_volumes_that_an_earlier_release_left_unencrypted_get_no_key(tmp_path):
    """Talos could not open them with one."""
    cluster = unpack_released(tmp_path)
    cluster = cluster.update(cluster.orchestrator.name, disk_encryption=True)
    cluster.save(base := tmp_path / "base.yaml")
    template = (folder := tmp_path / "omni") / "omni-template.yaml"
    export(cluster, folder, "--against", base)
    assert "kms:" not in template.read_text()
    export(add_replica(cluster), folder)
    assert template.read_text().count("kms:") == 1

    template.unlink()
    with pytest.raises(InputError, match="encrypted"):
        export(add_replica(cluster), folder)


def test_a_folder_without_an_index_is_upgraded_with_backups(tmp_path):
    cluster = unpack_released(tmp_path)
    folder = tmp_path / "omni"
    for name in (".meshlab-export.json", "operate.sh"):  # They were new in 0.7.0.
        (folder / name).unlink()
    (folder / "haproxy.cfg").write_text("edited")
    export(cluster, folder, "--against", tmp_path / "cluster.yaml")
    assert b"edited" in read_files(folder).values()


def test_the_template_has_the_patches_of_each_machine(tmp_path):
    cluster, patches = meshlab.reference(), [{"machine": {"env": {"GOGC": "90"}}}]
    export(cluster, folder := tmp_path / "out")
    spec = cluster.to_dict()
    spec["machines"][-1]["patches"] = patches
    export(meshlab.load(spec), folder)
    # A sync deletes the cluster's patches that the template lacks.
    resources = template.read((folder / "omni-template.yaml").read_text())
    [patch] = (item for item in resources if "GOGC" in getattr(item.spec, "data", ""))
    assert spec["machines"][-1]["name"] in patch.labels.values()


def test_a_shamir_vault_stops_the_upgrade_of_a_talos_that_ignores_budgets(tmp_path):
    cluster = with_versions(meshlab.reference(), talos="v1.12.11", kubernetes="v1.35.4")
    export(cluster, folder := tmp_path / "out")
    with pytest.raises(RefusedChange, match="upgrade-seals-vault"):
        export(with_versions(cluster, talos="v1.13.9"), folder)
