"""The plans of a change to a modelled `hardened`, through Omni and in direct mode."""

from __future__ import annotations

import socket
from collections.abc import Callable
from functools import cache, partial
from itertools import pairwise
from unittest.mock import Mock

import pytest

import meshlab
from meshlab.base.single_flight import SingleFlightCache
from meshlab.live.talos.secrets_bundle import SecretsBundle
from meshlab.model import Topology
from meshlab.model.spec import parse
from meshlab.provision.modelled import target
from meshlab.provision.modelled.change import predict_change
from meshlab.provision.modelled.predicted_change import PredictedChange
from meshlab.provision.plan.plan import Plan
from meshlab.provision.run.change_summary import list_writes
from meshlab.provision.run.restart_causes import find_restart_causes
from support.exports import with_versions
from support.fixed_versions import read_with_fixed_versions
from support.spec_edits import apply_edits, draw_edits

HARDENED = read_with_fixed_versions("hardened.yaml")
MASTERS = [f"master-{number}" for number in range(1, 4)]
WORKERS = [f"worker-{number}" for number in range(1, 7)]
Preview = Callable[..., PredictedChange]


def cut(text: str, start: str, end: str) -> str:
    return text[: text.index(start)] + text[text.index(end) :]


def edit(text: str, *replacements: tuple[str, str]) -> Topology:
    for old, new in replacements:
        assert old in text
        text = text.replace(old, new)
    return parse(text)


DIRECT = cut(HARDENED, "orchestrator:", "raft-groups:").replace(
    "  - {name: management, role: management, members: [omni]}\n", ""
)
parse_once = cache(parse)
ONE_TRON = (
    ("replicas: 2\n    machines: [worker-3, worker-6]", "replicas: 1\n    machines: [worker-3]"),
    (", worker-6: tron-1", ""),
)
TRON = HARDENED[HARDENED.index("  - name: tron") : HARDENED.index("groups:\n  - {name: workers")]


def add_patch(patch: str) -> tuple[str, str]:
    return "accepted-risks:", f"patches:\n  - {patch}\naccepted-risks:"


@pytest.fixture(autouse=True)
def no_network(monkeypatch: pytest.MonkeyPatch) -> None:
    """A live plan asks for the route to each machine, and for each `initial-data` archive."""

    def fail(*arguments: object, **options: object) -> None:
        pytest.fail("the prediction used the network")

    monkeypatch.setattr(socket, "socket", fail)
    monkeypatch.setattr(socket, "getaddrinfo", fail)


def summarize(change: PredictedChange) -> dict[str, list[str]]:
    """Return the kinds of effect that a change has."""
    effects = {
        "refusals": change.refusals,
        "operations": change.operations,
        "restarts": change.restarts,
        "reboots": change.reboots,
        "erased": [loss.name for loss in change.losses],
        "last_copies": change.last_copies,
        "syncs": [replica.machine for replica in change.empty_replicas],
    }
    return {kind: sorted(names) for kind, names in effects.items() if names}


def predict(text: str, *replacements: tuple[str, str]) -> PredictedChange:
    return predict_change(parse_once(text), edit(text, *replacements))


@pytest.fixture(params=["omni", "direct"])
def preview(request) -> Preview:
    """For changes that reach the machines. The steps of Vault, the chains and AWS are the same in both modes."""
    return partial(predict, HARDENED if request.param == "omni" else DIRECT)


@cache
def shrink(topology: Topology) -> Topology:
    """Keep only Ethereum's workers. A change of the machine config takes time for each machine."""
    others = ("solana", "tron", "worker-1", "worker-3", "worker-4", "worker-6")
    return meshlab.load(topology).remove(*others).topology


def test_no_change_has_no_effect(preview: Preview) -> None:
    assert preview().is_empty


REFUSED = {
    "vault downgrade": [("vault:2.0.4", "vault:2.0.3")],
    "openbao": [("hashicorp/vault:2.0.4", "openbao/openbao:2.5.0"), ("vault: vault}", "vault: openbao}")],
    "vault volume": [("storage: 10GiB", "storage: 20GiB")],
    "pod network": [("networks:\n", "networks:\n  pods: 10.200.0.0/16\n")],
    "service network": [("networks:\n", "networks:\n  services: 10.112.0.0/16\n")],
    "cluster name": [("name: hardened", "name: production")],
    "vpc": [("10.22.0.0/16", "10.22.0.0/17")],
    "subnet": [("10.22.3.0/24", "10.22.3.0/25")],
    "etcd address": [("10.22.3.11", "10.22.3.12")],
    "architecture": [("m6i.2xlarge", "m7g.2xlarge")],
    "swapped chains": [
        ("[worker-2, worker-5]", "[worker-2, worker-6]"),
        ("worker-5: ethereum-1", "worker-6: ethereum-1"),
        *ONE_TRON,
    ],
    "chain network": [("role: ethereum\n", "role: ethereum\n    chain-network: sepolia\n")],
    "unsupported client": [("ethereum/client-go:v1.17.12", "nethermind/nethermind:1.35.0")],
}
REFUSED_FOR_MACHINES = {
    "kubernetes downgrade": [("v1.36.3", "v1.34.3")],
    "talos downgrade": [("talos: v1.14.7", "talos: v1.14.0")],
    "skipped minor release": [("v1.36.3", "v1.38.0")],
    "renamed holder of vault": [("master-3", "master-c")],
    "partition": [("storage: 5.5TiB", "storage: 7.5TiB")],
    "encryption": [
        add_patch(
            "{apiVersion: v1alpha1, kind: VolumeConfig, name: STATE,"
            " encryption: {provider: luks2, keys: [{slot: 0, nodeID: {}}]}}"
        )
    ],
}


@pytest.mark.parametrize("name", REFUSED)
def test_impossible_change_is_refused(name: str) -> None:
    assert predict(DIRECT, *REFUSED[name]).refusals


@pytest.mark.parametrize("name", REFUSED_FOR_MACHINES)
def test_impossible_change_of_machines_is_refused(preview: Preview, name: str) -> None:
    assert preview(*REFUSED_FOR_MACHINES[name]).refusals


def test_a_shared_setting_changes_one_machine_at_a_time(preview: Preview) -> None:
    predicted = preview(("discovery: discovery}", "discovery: discovery, mtu: 1400}"))
    assert (predicted.refusals, predicted.reconfigured) == ((), [*MASTERS, *WORKERS])
    [plan] = predicted.plans
    for earlier, later in pairwise(predicted.reconfigured):
        turn = next(step for step in plan if step.id.endswith(f"/{later}-config"))
        assert f"kubernetes/workloads-after-{earlier}" in plan.ancestors(turn.id)


def test_mode_cannot_change() -> None:
    assert predict_change(parse_once(HARDENED), parse_once(DIRECT)).refusals


def test_new_images_restart_their_pods() -> None:
    predicted = predict(HARDENED, ("v1.17.12", "v1.17.13"), ("vault:2.0.4", "vault:2.0.5"))
    assert summarize(predicted) == {"restarts": ["ethereum-0", "ethereum-1", "vault-0", "vault-1", "vault-2"]}


def test_a_replica_with_the_name_of_its_machine_restarts_without_a_reboot() -> None:
    renamed = ("worker-2", "ethereum-0")
    predicted = predict_change(edit(HARDENED, renamed), edit(HARDENED, renamed, ("v1.17.12", "v1.17.13")))
    assert summarize(predicted) == {"restarts": ["ethereum-0", "ethereum-1"]}


def test_only_replica_is_down_while_it_restarts() -> None:
    upgraded = edit(HARDENED, *ONE_TRON, ("tronprotocol/", "mirror.lab/"))
    predicted = predict_change(edit(HARDENED, *ONE_TRON), upgraded)
    assert predicted.restarts == ["tron-0"] and len(predicted.outages) == 1 and not predicted.refusals


def test_removed_replica_loses_its_data(preview: Preview) -> None:
    predicted = preview(*ONE_TRON)
    assert [(loss.name, loss.machine) for loss in predicted.losses] == [("chains/data-tron-1-0", "worker-6")]
    assert not (predicted.last_copies or predicted.refusals or predicted.restarts)
    assert [effect.component for effect in predicted.effects if effect.action == "erase"] == [
        predicted.losses[0].label
    ]


def test_removed_chain_loses_its_last_copy() -> None:
    predicted = predict(HARDENED, (TRON, ""))
    assert predicted.last_copies == ["tron"] and len(predicted.losses) == 2


def test_volume_grows_within_its_disk(preview: Preview) -> None:
    predicted = preview(("storage: 5.5TiB", "storage: 6.5TiB"))
    assert not summarize(predicted) and not predicted.is_empty


def test_larger_disks_need_resyncs(preview: Preview) -> None:
    predicted = preview(("7.68TB", "15.36TB"), ("storage: 5.5TiB", "storage: 9TiB"))
    assert not predicted.refusals and sorted(loss.machine for loss in predicted.losses) == WORKERS
    assert "--resync tron@worker-6" in predicted.operations


def test_a_worker_with_a_new_address_is_wiped_and_syncs_again(preview: Preview) -> None:
    assert summarize(preview(("10.42.0.15", "10.42.0.25"))) == {
        "operations": ["--retire worker-5"],
        "erased": ["chains/data-ethereum-1-0"],
        "syncs": ["worker-5"],
    }


def test_a_renamed_worker_is_wiped_and_syncs_again(preview: Preview) -> None:
    assert summarize(preview(("worker-6", "tron-b"))) == {
        "operations": ["--retire worker-6"],
        "erased": ["chains/data-tron-1-0"],
        "syncs": ["tron-b"],
    }


def test_new_addresses_for_both_replicas_lose_the_last_copy(preview: Preview) -> None:
    assert preview(("10.42.0.12", "10.42.0.22"), ("10.42.0.15", "10.42.0.25")).last_copies == ["ethereum"]


@pytest.mark.parametrize(
    ("text", "last_copies"), [(HARDENED, ["tron"]), (DIRECT, [])], ids=["omni", "direct"]
)
def test_only_direct_mode_moves_a_replica_before_its_machine_leaves(
    text: str, last_copies: list[str]
) -> None:
    base = edit(text, *ONE_TRON)
    moved = edit(
        text, *ONE_TRON, ("worker-3", "worker-7"), ("10.42.0.13", "10.42.0.17"), ("7: tron-0", "7: b")
    )
    predicted = predict_change(base, moved)
    assert (predicted.operations, predicted.last_copies) == (("--retire worker-3",), last_copies)
    assert [loss.name for loss in predicted.losses] == ["chains/data-tron-0-0"]


def test_the_archive_of_a_new_replica_is_not_requested() -> None:
    archive = {"url": "https://files.example/a.tgz", "checksum": "md5:" + "0" * 32}
    base = meshlab.load("hardened").update("tron", initial_data=archive)
    machines = ["worker-3", "worker-6", "worker-7"]
    larger = base.add_machine("worker-7", like="worker-6").update("tron", machines=machines)
    assert summarize(predict_change(base.topology, larger.topology)) == {"syncs": ["worker-7"]}


def test_talos_upgrade_reboots_every_machine(preview: Preview) -> None:
    expected = {"operations": ["--upgrade talos"], "reboots": [*MASTERS, *WORKERS]}
    assert summarize(preview(("talos: v1.14.7", "talos: v1.14.8"))) == expected


def test_a_new_machine_and_an_upgrade_need_separate_changes() -> None:
    base = meshlab.load(parse(HARDENED))
    larger = with_versions(base.add_machine("worker-7", like="worker-2"), talos="v1.14.8")
    [refusal] = predict_change(base.topology, larger.topology).refusals
    assert "worker-7: not in the cluster yet" in refusal


def test_an_extension_needs_an_upgrade_of_its_machine(preview: Preview) -> None:
    predicted = preview(("name: worker-5,", "name: worker-5, extensions: [siderolabs/iscsi-tools],"))
    assert summarize(predicted) == {"operations": ["--upgrade talos"], "reboots": ["worker-5"]}


def test_kubernetes_upgrade_restarts_components_before_the_other_edits(preview: Preview) -> None:
    predicted = preview(("v1.36.3", "v1.37.0"), ("v1.17.12", "v1.17.13"))
    assert (predicted.operations, predicted.reboots, predicted.refusals) == (
        ("--upgrade kubernetes",),
        [],
        (),
    )
    assert "kubelets" in predicted.restarts[0] and predicted.restarts[-2:] == ["ethereum-0", "ethereum-1"]


def test_instance_type_reboots_the_control_plane_and_changes_the_bill(preview: Preview) -> None:
    change = ("m6i.2xlarge", "m7i.2xlarge")
    predicted = preview(change)
    assert summarize(predicted) == {"reboots": MASTERS}
    before, after = (
        meshlab.load(spec).plan().plan for spec in (parse_once(HARDENED), edit(HARDENED, change))
    )
    assert predicted.monthly_cost == pytest.approx(after.monthly_cost - before.monthly_cost)
    assert predicted.monthly_cost > 0


def test_patch_reboots_only_if_it_must(preview: Preview) -> None:
    def patch_worker(patch: str) -> PredictedChange:
        return preview(("name: worker-5,", f"name: worker-5, patches: [{patch}],"))

    predicted = patch_worker("{machine: {sysctls: {vm.swappiness: '1'}}}")
    assert not summarize(predicted) and not predicted.is_empty
    files = "{machine: {files: [{path: /var/a, op: create, permissions: 420, content: a}]}}"
    assert patch_worker(files).reboots == ["worker-5"]


def test_concurrent_probes_share_one_set_of_secrets(monkeypatch: pytest.MonkeyPatch) -> None:
    generate = Mock(wraps=SecretsBundle.generate)
    monkeypatch.setattr(SecretsBundle, "generate", generate)
    monkeypatch.setattr(target, "_SECRETS", SingleFlightCache())
    patched = edit(DIRECT, add_patch("{machine: {sysctls: {vm.swappiness: '1'}}}"))
    assert not summarize(predict_change(shrink(parse_once(DIRECT)), shrink(patched)))
    assert generate.call_count == 1


@cache
def plan_unchanged(topology: Topology) -> tuple[Plan, ...]:
    return predict_change(topology, topology).plans


@pytest.mark.parametrize(
    "change",
    [
        ("snapshot-every: 6h", "snapshot-every: 3h"),
        ("m6i.2xlarge", "m7i.2xlarge"),
        add_patch("{machine: {kubelet: {extraArgs: {v: '4'}}}}"),
    ],
)
@pytest.mark.parametrize("text", [HARDENED, DIRECT], ids=["omni", "direct"])
def test_a_turn_of_a_rollout_is_drift_only_if_the_spec_is_unchanged(
    text: str, change: tuple[str, str]
) -> None:
    base, edited = shrink(parse_once(text)), shrink(edit(text, change))
    [plan] = predict_change(base, edited).plans
    for applied, expected in ((base, []), (edited, ["drift"])):
        earlier = plan_unchanged(applied)
        causes = find_restart_causes(plan, earlier, has_spec_edits=applied is base, has_unfinished_run=False)
        assert [cause.kind for cause in causes] == expected


def test_seal_needs_its_migration() -> None:
    expected = {"operations": ["--migrate-seal"], "restarts": ["vault-0", "vault-1", "vault-2"]}
    assert summarize(predict(HARDENED, ("seal: awskms", "seal: shamir"))) == expected


def test_the_shamir_seal_changes_nothing_where_only_the_workloads_were_deployed() -> None:
    """meshlab cannot build a cluster whose Vault has this seal outside EC2, so it has deployed only the workloads."""
    base = meshlab.load("hardened").update("vault-server", machines=["worker-1", "worker-2", "worker-3"])
    corrected = predict_change(base.topology, base.update("vault-server", seal="shamir").topology)
    assert (corrected.refusals, corrected.operations) == ((), ())
    assert all(plan.empty for plan in corrected.plans)


def test_omni_cannot_change_disk_encryption() -> None:
    plain = meshlab.load("hardened").update("omni", disk_encryption=False)
    encrypted = plain.update("omni", disk_encryption=True)
    assert predict_change(encrypted.topology, encrypted.topology).is_empty
    assert predict_change(plain.topology, encrypted.topology).refusals


def test_old_refusal_hides_no_new_one() -> None:
    unplannable = ("6443, sources: [", "6443, sources: [0.0.0.0/0, ")
    base = edit(HARDENED, unplannable)
    assert predict_change(parse_once(HARDENED), base).refusals
    unchanged = predict_change(base, base)
    assert unchanged.old_refusal and not summarize(unchanged)
    assert predict_change(base, edit(HARDENED, unplannable, *REFUSED["vault downgrade"])).refusals
    repaired = predict_change(base, parse_once(HARDENED))
    assert not (repaired.old_refusal or summarize(repaired))


def render(cluster: meshlab.Cluster) -> dict[str, str]:
    """Return what a first bring-up sends: its manifests, machine configs and AWS resources."""
    return {step.id: step.goal.text for step in list_writes(cluster.plan().plan)}


@pytest.mark.long
@pytest.mark.parametrize("text", [HARDENED, DIRECT], ids=["omni", "direct"])
def test_a_change_is_empty_exactly_if_both_specs_render_the_same(text: str) -> None:
    cluster = meshlab.load(parse_once(text)).add_machine("worker-7", like="worker-6", address="10.42.0.17")
    outcomes = set()
    for seed in range(6):
        first, second = draw_edits(seed, 2)
        before = apply_edits(cluster, [first])
        after = apply_edits(before, [second if seed % 3 else "repair time"])
        if seed % 2:
            before, after = after, before
        is_same = render(before) == render(after)
        assert predict_change(before.topology, after.topology).is_empty == is_same, (first, second)
        outcomes.add(is_same)
    assert outcomes == {True, False}
