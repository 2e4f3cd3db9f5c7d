"""No login of a spec reaches a plan, a manifest or an export. The pods read it from the user's Secret instead."""

from __future__ import annotations

import pytest

import meshlab
from meshlab.model.spec import dump
from meshlab.model.spec.logins import list_logins, mask_chain_logins
from meshlab.provision.manifests.initial_data import read_archive_url
from meshlab.provision.modelled.change import predict_change
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.systems.kubernetes.objects import find_manifest
from support.exports import write_export

CHECKSUM = "sha256:" + "a" * 64
CHECKPOINT = "--checkpoint-sync-url"
URLS = [
    "https://user:canary@h.example/a.tgz",
    "https://canary@h.example/a.tgz",
    "https://h.example/a.tgz?t=canary",
]
ARCHIVE = "https://${secret:login}@h.example/a$b.tgz?${secret:signed-query}"


@pytest.fixture(scope="module")
def design():
    return meshlab.load("reference")


def with_archive(design, url):
    return design.update("tron", initial_data={"url": url, "checksum": CHECKSUM})


@pytest.mark.parametrize("url", URLS)
def test_a_login_is_found_wherever_a_url_is_deployed(design, url):
    edits = {
        "workloads.tron.initial-data.url": with_archive(design, url),
        f"workloads.ethereum.consensus-args.{CHECKPOINT}": design.update(
            "ethereum", consensus_args={CHECKPOINT: url}
        ),
        "networks.endpoint": design.update("networks", endpoint=url),
    }
    for path, edited in edits.items():
        assert list_logins(edited.topology) == [path]


@pytest.mark.parametrize(
    ("option", "value", "is_login"),
    [
        ("--ethstats", "node:canary@stats.example:3000", True),
        ("--nodekeyhex", "7c" * 16 + "09be41d5" * 4, True),
        ("--beacon.api", ["https://a.example", "https://eth-mainnet.g.alchemy.com/v2/canary1Key2Abc"], True),
        ("--ethstats", "node:${secret:stats}@stats.example:3000", False),
        ("--nodekeyhex", "${secret:node-key}", False),
        ("--nodekey", "/config/key", False),
        ("--bootnodes", f"enode://{'d860a01f' * 16}@10.0.0.1:30303?discport=30301", False),
        ("--beacon.checkpoint", "0x" + "d860a01f" * 8, False),
        ("--cache", 4096, False),
    ],
)
def test_only_a_secret_argument_is_a_login(design, option, value, is_login):
    topology = design.update("ethereum", args={option: value}).topology
    assert bool(list_logins(topology)) == is_login
    masked = mask_chain_logins(topology)
    assert (masked != topology, list_logins(masked)) == (is_login, [])
    assert "canary" not in dump(masked)


def test_an_image_with_a_digest_has_no_login(design):
    assert not list_logins(design.update("tron", image=f"java-tron:4@{CHECKSUM}").topology)


@pytest.mark.parametrize("options", [{"mode": "direct"}, {"mode": "omni"}, {"only": "workloads"}])
def test_a_plan_with_a_login_is_refused(design, options):
    with pytest.raises(CannotPlan, match=r"initial-data\.url.*secret:KEY") as caught:
        with_archive(design, URLS[0]).plan(**options)
    assert "canary" not in str(caught.value)


def test_an_export_with_a_login_writes_nothing(design, tmp_path):
    with pytest.raises(CannotPlan, match="checkpoint-sync-url"):
        write_export(design.update("ethereum", consensus_args={CHECKPOINT: URLS[2]}).topology, None, tmp_path)
    assert not [path for path in tmp_path.rglob("*") if path.is_file() and b"canary" in path.read_bytes()]


def test_a_replica_reads_its_logins_from_the_secret_and_waits_for_it(design):
    edited = with_archive(design, ARCHIVE).update(
        "ethereum", consensus_args={CHECKPOINT: "${secret:checkpoint}"}
    )
    plan = edited.plan().plan
    tron, ethereum = (find_manifest(plan[f"kubernetes/{name}-statefulset"]) for name in ("tron", "ethereum"))

    download = next(item for item in tron["spec"]["template"]["spec"]["initContainers"] if "env" in item)
    assert download["env"][:3] == [
        {"name": "LOGIN_LOGIN", "valueFrom": {"secretKeyRef": {"name": "logins", "key": "login"}}},
        {
            "name": "LOGIN_SIGNED_QUERY",
            "valueFrom": {"secretKeyRef": {"name": "logins", "key": "signed-query"}},
        },
        {"name": "ARCHIVE_URL", "value": "https://$(LOGIN_LOGIN)@h.example/a$$b.tgz?$(LOGIN_SIGNED_QUERY)"},
    ]
    assert read_archive_url(tron) == ARCHIVE
    execution, consensus = ethereum["spec"]["template"]["spec"]["containers"]
    assert any(word.endswith("$(LOGIN_CHECKPOINT)") for word in consensus["args"])
    assert "logins" not in str(execution)
    assert plan["chains/tron-logins"].read_operation().keys == ["login", "signed-query"]
    assert "chains/tron-logins" in plan.ancestors("kubernetes/tron-statefulset")


@pytest.mark.long
def test_moving_a_login_to_the_secret_erases_nothing():
    design = meshlab.load("hardened")
    change = predict_change(with_archive(design, URLS[0]).topology, with_archive(design, ARCHIVE).topology)
    assert (change.problems, change.base_refusal, change.losses) == ((), "", [])
    assert change.restarts == ["tron-0", "tron-1"]
