"""Changes to existing resources are shown as diffs that never reveal secrets."""

from __future__ import annotations

import json
import pickle
from dataclasses import fields, replace
from types import SimpleNamespace
from typing import Any

import pytest

from fakes.fake_world import World, operation, plan_of, step
from fakes.talos_site import shared_bundle
from meshlab.commands.bringup import shown
from meshlab.live import yaml_text
from meshlab.live.secret import MASK, Secret
from meshlab.live.talos.machine_config import machine_config
from meshlab.live.talos.secrets_bundle import SecretsBundle, encode
from meshlab.live.talos.settings import ClusterSettings, NodeSettings
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.compare import compare
from meshlab.provision.plan.field_diff import Edit
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.plan.preview import diff, preview, rows
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Operation
from meshlab.provision.systems.kubernetes.objects import differences
from meshlab.provision.systems.operations import operation_for
from meshlab.provision.systems.outcome import Found, Probe, Result
from meshlab.provision.systems.talos.config_drift import config_drift
from meshlab.views.panels.components.step_preview import Consequences, preview_html
from support.message_values import values
from support.provision.operation_context import context

CANARY = "canary-41c6-must-never-be-seen"


@operation("fake.changed")
class Changed(Operation):
    """An existing resource that differs in one public and one secret field."""

    def probe(self, context: Context) -> Probe:
        hidden = Secret(CANARY, name="a password")
        edits = Edit("size", 2, 3), Edit("login", hidden, {"user": "ann", "password": hidden})
        return Found({}, edits)

    def perform(self, context: Context) -> Result:
        return {}


@pytest.fixture
def plan(world: World, target: Target) -> Plan:
    return compare(
        plan_of(step(world.path, "disk", "changed"), step(world.path, "vpc", "named")), context(target)
    )


def test_only_what_changes_a_thing_that_is_there_has_a_diff(plan: Plan) -> None:
    assert plan.actions == {"disk": Action.CHANGE, "vpc": Action.CREATE}
    assert diff(plan, plan["vpc"]) == []
    assert diff(plan, plan["disk"]) == [
        "--- disk (current)",
        "+++ disk (planned)",
        "- size: 2",
        "+ size: 3",
        f"- login: {MASK}",
        f'+ login: {{"password": "{MASK}", "user": "ann"}}',
    ]


def test_every_view_of_a_plan_has_the_diff_and_none_its_secrets(plan: Plan, cluster: Topology) -> None:
    views = {
        "terminal": "\n".join(shown.diffs(plan, rows(plan), every=False)),
        "JSON": json.dumps([plan.to_dict(), rows(plan)]),
        "text": preview(plan, "disk"),
        "panel": preview_html(plan, plan["disk"], Consequences(plan, cluster), cluster),
        "repr": repr(plan),
        "pickle": repr(pickle.dumps(plan)),
    }
    assert [name for name, view in views.items() if "login" not in view] == []
    assert [name for name, view in views.items() if CANARY in view] == []
    assert Plan.from_dict(json.loads(json.dumps(plan.to_dict()))) == plan


def test_a_long_diff_is_cut_and_says_so(plan: Plan) -> None:
    long = replace(plan, edits={"disk": tuple(Edit(f"place {n}", 1, 2) for n in range(20))})
    cut = shown.diffs(long, rows(long), every=False)
    assert (len(cut), values(cut[-1])) == (13, ["30"]) and "--all" in cut[-1]
    assert len(shown.diffs(long, rows(long), every=True)) == 42


def lines(edits: Any) -> list[str]:
    return [line for edit in edits for line in edit.lines()]


def test_a_kubernetes_object_shows_what_its_manifest_changes() -> None:
    desired = {
        "kind": "StatefulSet",
        "spec": {"replicas": 3, "image": "agave:2", "args": ["--full"], "paused": True},
    }
    current = {"spec": {"replicas": 2, "image": "agave:1", "args": [f"--password={CANARY}"]}}
    assert lines(differences(desired, current)) == [
        "- spec.replicas: 2",
        "+ spec.replicas: 3",
        "- spec.image: agave:1",
        "+ spec.image: agave:2",
        f"- spec.args[0]: {MASK}",
        "+ spec.args[0]: --full",
        "+ spec.paused: true",
    ]


def test_of_a_text_only_the_lines_that_come_are_shown() -> None:
    """A manually added line may contain a token."""
    desired = {"kind": "ConfigMap", "data": {"vault.hcl": "ui = false\nlog = 1\n"}}
    current = {"data": {"vault.hcl": f"ui = false\ntoken = {CANARY}\n"}}
    assert lines(differences(desired, current)) == [f"- data.vault.hcl: {MASK}", "+ data.vault.hcl: log = 1"]


def test_nothing_of_a_kubernetes_secret_is_shown() -> None:
    desired = {"kind": "Secret", "data": {"tls.key": f"{CANARY}1", "new": f"{CANARY}2"}}
    edits = list(differences(desired, {"data": {"tls.key": f"{CANARY}3"}}))
    assert lines(edits) == [f"- data.tls.key: {MASK}", f"+ data.tls.key: {MASK}", f"+ data.new: {MASK}"]
    assert CANARY not in repr([(edit, str(edit), edit.to_dict()) for edit in edits])


def secrets_of(bundle: SecretsBundle) -> set[str]:
    """Return every secret of a bundle, both raw and encoded as in a machine configuration."""
    entries = [getattr(bundle, field.name) for field in fields(bundle) if field.name != "beside"]
    entries += [entry.authority for entry in bundle.beside.values()]
    keys = [
        entry if isinstance(entry, Secret) else entry.key for entry in entries if not isinstance(entry, str)
    ]
    return {text for secret in keys for text in (secret.reveal_text(), encode(secret))}


def test_no_secret_of_a_machine_configuration_is_shown_whatever_the_machine_has_instead() -> None:
    def config(bundle: SecretsBundle, name: str) -> Secret[str]:
        settings = ClusterSettings("ref", "https://10.20.1.11:6443")
        return machine_config(
            bundle, settings, NodeSettings("controlplane", hostname=name, install_disk="/dev/sda")
        )

    ours = shared_bundle()
    theirs = SecretsBundle.generate()
    desired = config(ours, "master-1")
    documents = yaml_text.load_all(desired.reveal())
    documents[0]["machine"]["env"] = {"PASSWORD": CANARY}
    live_configs = [
        config(theirs, "master-2"),
        Secret("version: v1alpha1\nmachine: {type: controlplane}\n"),
        Secret(yaml_text.dump_all([*documents, {"kind": "Other", "password": CANARY}])),
    ]
    for live in live_configs:
        for edits in (config_drift(desired, live), config_drift(live, live), config_drift(desired, desired)):
            output = "\n".join(
                [
                    *lines(edits),
                    *map(str, edits),
                    *map(repr, edits),
                    json.dumps([edit.to_dict() for edit in edits]),
                ]
            )
            assert [
                secret for secret in (CANARY, *secrets_of(ours), *secrets_of(theirs)) if secret in output
            ] == []
    assert "+ HostnameConfig:hostname: master-1" in lines(config_drift(desired, live_configs[0]))


def test_vaults_autopilot_is_changed_and_not_made(cluster: Topology, target: Target) -> None:
    autopilot: Any = operation_for(plan_bringup(cluster, target, looked=False)["vault/autopilot"])
    client = SimpleNamespace(read=lambda path: {"min_quorum": 0, "cleanup_dead_servers": False})
    assert lines(autopilot.differences(client, None)) == ["- min_quorum: 0", "+ min_quorum: 3"]
