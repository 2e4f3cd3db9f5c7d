"""Ownership in Omni: name collisions, locks, settings that others added, and secrets in diffs."""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from typer.testing import CliRunner

from fakes.omni_site import list_valid_token_ids, wait_for_cleanup
from fakes.ownership_checks import make_single_step_plan
from fakes.racks import HOSTS, BareMetalSite, start_bare_metal_site
from meshlab.commands.cli import app
from meshlab.live.kubeconfig import Kubeconfig
from meshlab.live.omni import clusters, machine_labels
from meshlab.live.omni import resources as types
from meshlab.live.omni.client import OmniError
from meshlab.live.secret import Secret
from meshlab.model import Orchestrator
from meshlab.provision.bringup import destroy, detect_drift, plan_adoption, plan_bringup
from meshlab.provision.maintenance.reboot import plan_reboot
from meshlab.provision.ownership import NotOwned, check_plan, check_step, find_unowned
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.state.connections import KUBECONFIG, TALOSCONFIG
from meshlab.provision.state.records import Outcome, RecordKind
from meshlab.provision.systems.omni.clusters import SyncOmniCluster
from meshlab.provision.systems.omni.differences import diff_resource
from meshlab.provision.systems.omni.ownership import OWNED_TYPES
from meshlab.provision.systems.omni.rendering import build_extra_resources, render_template
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.session import open_context
from support.omni_templates import diff_template
from support.provision.omni_designs import NO_MACHINES


@pytest.fixture
def site(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[BareMetalSite]:
    with start_bare_metal_site(tmp_path, getattr(request, "param", "omni")) as rack_site:
        yield rack_site


def create_foreign_cluster(site: BareMetalSite) -> None:
    clusters.sync(
        site.client,
        diff_template(site.client, NO_MACHINES.replace("hybrid", "lab")),
        wait_for_cleanup,
    )


def get_resource_versions(site: BareMetalSite) -> dict[tuple[str, str], str]:
    return {
        (item.type, item.id): item.version for item in clusters.list_cluster_resources(site.client, "lab")
    }


def set_lock(site: BareMetalSite, kind: Any, id: str, locked: bool) -> None:
    key = types.ANNOTATION_CLUSTER_LOCKED if kind is types.CLUSTER else types.ANNOTATION_LOCKED
    live = site.client.get(kind, id)
    others = {name: value for name, value in live.annotations.items() if name != key}
    site.client.update(live, live.spec, annotations=others | ({key: ""} if locked else {}))


def relabel(site: BareMetalSite, machine: str, rack: str) -> Plan:
    site.topology = site.topology.with_component(
        replace(site.topology.machine(machine), labels=(("rack", rack),))
    )
    return site.plan_installation()


def test_foreign_cluster_is_destroyed_only_once_adopted(site: BareMetalSite, tmp_path: Path) -> None:
    approved_earlier = destroy(site.topology, site.target)
    create_foreign_cluster(site)
    before = get_resource_versions(site)
    for plan in (plan_bringup, destroy):
        with pytest.raises(NotOwned, match="cluster lab"):
            plan(site.topology, site.target)
    assert "unowned" in {item.action for item in detect_drift(site.topology, site.target).differences}
    assert site.run(approved_earlier) is Outcome.NEEDS_YOU

    site.target.save(tmp_path / "target.json")
    result = CliRunner().invoke(
        app, ["plan", str(site.spec), "--target", str(tmp_path / "target.json"), "--adopt", "--json"]
    )
    assert site.run(Plan.from_dict(json.loads(result.stdout))) is Outcome.DONE
    assert get_resource_versions(site) == before

    clusters.delete(site.client, "lab", wait_for_cleanup)
    create_foreign_cluster(site)
    with pytest.raises(NotOwned):
        destroy(site.topology, site.target)
    assert site.run(plan_adoption(site.topology, site.target)) is Outcome.DONE
    assert site.run(destroy(site.topology, site.target)) is Outcome.DONE, site.text
    assert get_resource_versions(site) == {}


@pytest.mark.parametrize("site", ["class"], indirect=True)
def test_ownership_is_checked_per_template_resource(site: BareMetalSite) -> None:
    site.omni.set_version("v1.11.0")
    omni = Orchestrator(name="omni", extensions=("siderolabs/iscsi-tools",))
    site.topology = site.topology.with_component(omni)
    uuids = {name: site.boot(name).hardware.uuid for name in HOSTS}
    plan = site.plan_installation()
    template = SyncOmniCluster.from_step(plan["omni/cluster"]).template
    changes = diff_template(
        site.client, render_template(template, uuids), build_extra_resources(template, uuids)
    )
    assert {item.kind.name for item in changes} == {
        *OWNED_TYPES,
        types.MACHINE_SET_NODE.name,
        types.MACHINE_LABELS.name,
    }
    with open_context(site.target, "lab") as context:
        for change in (item for item in changes if item.kind.name in OWNED_TYPES):
            if change.kind is types.INSTALL_DISK:
                change.desired.spec.disk = "/dev/nvme0n1"
            clusters.sync(site.client, [change], wait_for_cleanup)
            (unowned,) = find_unowned(plan, context).distinct
            assert unowned.uid.startswith(f"{change.kind.name}/{change.id}@")
            with pytest.raises(StepFailed, match=unowned.description):
                for step in plan:
                    check_step(create_operation(step), context, writing=False)
            context.ownership.record([unowned.uid])


def test_cluster_in_legacy_journal_is_owned(site: BareMetalSite) -> None:
    create_foreign_cluster(site)
    with open_context(site.target, "lab") as context:
        context.journal.add("released", "omni/cluster", RecordKind.RESULT, data={"cluster": "lab"})
    assert plan_bringup(site.topology, site.target)["omni/cluster"].title.startswith("Update")
    assert site.run(destroy(site.topology, site.target)) is Outcome.DONE, site.text
    assert get_resource_versions(site) == {}


def test_second_state_keeps_other_token_and_labels(site: BareMetalSite, tmp_path: Path) -> None:
    labels = machine_labels.build_labels("lab", site.boot("worker-1").hardware.uuid, "worker-1")
    site.client.update(site.client.get(labels.kind, labels.id), labels.spec, labels.labels)
    first = list_valid_token_ids(site.client, "lab")
    shutil.copytree(site.target.directory, tmp_path / "second", ignore=shutil.ignore_patterns("clusters"))
    site.target = replace(site.target, directory=tmp_path / "second")
    assert site.run(site.plan("omni/join-token")) is Outcome.DONE
    assert len(list_valid_token_ids(site.client, "lab")) == 2
    assert site.run(destroy(site.topology, site.target)) is Outcome.DONE
    assert list_valid_token_ids(site.client, "lab") == first
    assert site.client.get(labels.kind, labels.id).labels == labels.labels


@pytest.mark.long
def test_update_respects_locks_and_foreign_settings(site: BareMetalSite) -> None:
    worker = [site.boot(name) for name in HOSTS][1].hardware.uuid
    assert site.run(relabel(site, "worker-1", "a")) is Outcome.DONE, site.text
    client = site.client
    patch = types.CONFIG_PATCH.spec_class(data="cluster: {proxy: {disabled: true}}")
    client.create(types.CONFIG_PATCH, "500-no-proxy", patch, {types.LABEL_CLUSTER: "lab"})
    client.create(
        types.MACHINE_SET,
        "lab-gpu",
        types.MACHINE_SET.spec_class(),
        {types.LABEL_CLUSTER: "lab", types.LABEL_WORKER: ""},
    )
    for item in clusters.list_cluster_resources(client, "lab"):
        if item.type == types.CLUSTER.name:
            item.spec.features.enable_workload_proxy = True
        client.update(item, item.spec, {**item.labels, "team": "a"}, {**item.annotations, "ticket": "7"})

    update = relabel(site, "worker-1", "b")
    plan = plan_bringup(site.topology, site.target)
    (edit,) = plan.edits["omni/cluster"]
    assert (edit.path.split()[-1], edit.current, edit.desired) == ("machine.nodeLabels.rack", "a", "b")
    assert plan["omni/cluster"].title.startswith("Update")

    for kind, id in ((types.CLUSTER, "lab"), (types.MACHINE_SET_NODE, worker)):
        set_lock(site, kind, id, True)
        for planner in (plan_bringup, destroy):
            with pytest.raises(CannotPlan, match=f"unlock {id}"):
                planner(site.topology, site.target, fresh=True)
        assert site.run(update) is Outcome.NEEDS_YOU and f"unlock {id}" in site.text
        with pytest.raises(OmniError, match="locked"):
            client.remove(kind, id)
        set_lock(site, kind, id, False)
    assert site.run(update) is Outcome.DONE, site.text

    set_lock(site, types.MACHINE_SET_NODE, worker, True)
    assert site.run(relabel(site, "master-1", "c")) is Outcome.DONE, site.text
    parts = {item.id: item for item in clusters.list_cluster_resources(client, "lab")}
    assert {"500-no-proxy", "lab-gpu"} <= parts.keys()
    assert all((item.labels["team"], item.annotations["ticket"]) == ("a", "7") for item in parts.values())
    assert (
        parts["lab"].spec.features.enable_workload_proxy
        and types.ANNOTATION_LOCKED in parts[worker].annotations
    )
    with open_context(site.target, "lab") as context:
        create_operation(plan["omni/talosconfig"]).perform(context)
        reboot = replace(
            plan["omni/cluster"], operation="talos.reboot", settings={"address": site.site.address(11)}
        )
        check_plan(make_single_step_plan(reboot), context)
        with pytest.raises(CannotPlan, match=f"unlock {worker}"):
            check_plan(
                make_single_step_plan(replace(reboot, settings={"address": site.site.address(21)})), context
            )


def test_stored_talosconfig_does_not_prove_ownership(site: BareMetalSite) -> None:
    create_foreign_cluster(site)
    with open_context(site.target, "lab") as context:
        context.secret_store.put(TALOSCONFIG, Secret(site.client.talosconfig("lab")))
    with pytest.raises(NotOwned):
        plan_reboot(site.topology, site.target, ["worker-1"])


def test_a_revoked_kubeconfig_is_reissued(site: BareMetalSite) -> None:
    create_foreign_cluster(site)
    assert site.run(plan_adoption(site.topology, site.target)) is Outcome.DONE
    step = site.plan()["omni/kubeconfig"]
    with open_context(site.target, "lab") as context:
        create_operation(step).perform(context)
        stored = context.secret_store.require(KUBECONFIG)
        signature = Kubeconfig.read(stored).token.reveal().rpartition(".")[2]
        context.secret_store.update(
            {KUBECONFIG: Secret(stored.reveal_text().replace(signature, signature[::-1]))}
        )

        plan = plan_bringup(site.topology, site.target)

        assert plan.actions[step.id] is Action.CHANGE
        assert plan.actions["kubernetes/storage-class"] is Action.UNREACHABLE
        create_operation(step).perform(context)
        assert not create_operation(step).probe(context).differs


@pytest.mark.parametrize(
    "text",
    [
        "{kind: RegistryAuthConfig, name: ghcr.io, password: hunter2}",
        "machine: {env: {ANY: hunter2}}",
        "machine: {files: [{path: /var/a, content: hunter2}]}",
        "machine: {network: {interfaces: [{wireguard: {privateKey: hunter2}}]}}",
        "machine: {logging: {destinations: [{endpoint: 'tcp://me:hunter2@logs'}]}}",
        "cluster: {apiServer: {extraArgs: {oidc-client-secret: hunter2}}}",
        "[{op: add, path: /machine/token, value: hunter2}]",
    ],
)
def test_a_diff_hides_secrets_on_both_sides(text: str) -> None:
    secret = machine_labels.build_patch("lab", "a", text)
    plain = machine_labels.build_patch("lab", "a", "machine: {}")
    for desired, live in ((secret, plain), (plain, secret), (secret, None), (None, secret)):
        edits = diff_resource(clusters.TemplateChange(types.CONFIG_PATCH, secret.id, desired, live))
        assert edits and "hunter2" not in str([(edit.to_dict(), edit.lines()) for edit in edits])
