"""Changes to existing resources are shown as diffs that never reveal secrets."""

from __future__ import annotations

import json
import pickle
from dataclasses import fields, replace
from types import SimpleNamespace
from typing import Any

import pytest

from fakes.fake_operations import FakeCloud, make_plan, make_step, register_operation
from fakes.talos_site import shared_bundle
from meshlab.live import yaml_text
from meshlab.live.secret import MASK, Secret
from meshlab.live.talos.machine_config import generate_machine_config
from meshlab.live.talos.secrets_bundle import SecretsBundle, encode
from meshlab.live.talos.settings import ClusterSettings, NodeSettings
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.compare import compare
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.outcome import Found, Probe, Result
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.plan.preview import build_step_rows, format_diff, preview
from meshlab.provision.run.approval_summary import format_approval_summary
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import Operation
from meshlab.provision.systems.kubernetes.objects import diff_manifest
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.talos.config_drift import diff_machine_config
from meshlab.views.panels.components.step_preview import StepImpacts, render_step_preview
from support.message_values import extract_values
from support.provision.operation_context import make_context

CANARY = "canary-41c6-must-never-be-seen"


@register_operation("fake.changed")
class DriftedOperation(Operation):
    """An existing resource that differs in one public and one secret field."""

    def probe(self, context: OperationContext) -> Probe:
        hidden = Secret(CANARY, name="a password")
        edits = FieldDiff("size", 2, 3), FieldDiff("login", hidden, {"user": "ann", "password": hidden})
        return Found(differs=edits)

    def perform(self, context: OperationContext) -> Result:
        return Result()


@pytest.fixture
def plan(fake_cloud: FakeCloud, target: Target) -> Plan:
    return compare(
        make_plan(make_step(fake_cloud.path, "disk", "changed"), make_step(fake_cloud.path, "vpc", "named")),
        make_context(target),
    )


def test_only_changed_resources_have_diffs(plan: Plan) -> None:
    assert plan.actions == {"disk": Action.CHANGE, "vpc": Action.CREATE}
    assert format_diff(plan, plan["vpc"]) == []
    assert format_diff(plan, plan["disk"]) == [
        "--- disk (current)",
        "+++ disk (planned)",
        "- size: 2",
        "+ size: 3",
        f"- login: {MASK}",
        f'+ login: {{"password": "{MASK}", "user": "ann"}}',
    ]


def test_every_view_shows_diff_without_secrets(plan: Plan, cluster: Topology) -> None:
    views = {
        "terminal": format_approval_summary(plan),
        "JSON": json.dumps([plan.to_dict(), build_step_rows(plan)]),
        "text": preview(plan, "disk"),
        "panel": render_step_preview(plan, plan["disk"], StepImpacts(plan, cluster), cluster),
        "repr": repr(plan),
        "pickle": repr(pickle.dumps(plan)),
    }
    assert [name for name, view in views.items() if "login" not in view] == []
    assert [name for name, view in views.items() if CANARY in view] == []
    assert Plan.from_dict(json.loads(json.dumps(plan.to_dict()))) == plan


def test_long_diff_is_truncated_with_notice(plan: Plan) -> None:
    long = replace(plan, edits={"disk": tuple(FieldDiff(f"place {n}", 1, 2) for n in range(20))})
    cut, full = (
        [line for line in format_approval_summary(long, show_all=show_all).splitlines() if line[0] == " "]
        for show_all in (False, True)
    )
    assert (len(cut), extract_values(cut[-1])) == (11, ["30"]) and "--all" in cut[-1]
    assert len(full) == 40


def format_lines(edits: Any) -> list[str]:
    return [line for edit in edits for line in edit.lines()]


def test_kubernetes_diff_lists_changed_fields() -> None:
    desired = {
        "kind": "StatefulSet",
        "spec": {"replicas": 3, "image": "agave:2", "args": ["--full"], "paused": True},
    }
    current = {"spec": {"replicas": 2, "image": "agave:1", "args": [f"--password={CANARY}"]}}
    assert format_lines(diff_manifest(desired, current)) == [
        "- spec.replicas: 2",
        "+ spec.replicas: 3",
        "- spec.image: agave:1",
        "+ spec.image: agave:2",
        f"- spec.args[--password]: {MASK}",
        "+ spec.args[--full]: true",
        "+ spec.paused: true",
    ]


def test_text_diff_masks_removed_lines() -> None:
    """A manually added line may contain a token."""
    desired = {"kind": "ConfigMap", "data": {"vault.hcl": "ui = false\nlog = 1\n"}}
    current = {"data": {"vault.hcl": f"ui = false\ntoken = {CANARY}\n"}}
    assert format_lines(diff_manifest(desired, current)) == [
        f"- data.vault.hcl: {MASK}",
        "+ data.vault.hcl: log = 1",
    ]


def test_deleted_false_is_drift_only_where_unset_means_true() -> None:
    pod = {"hostNetwork": False, "automountServiceAccountToken": False, "securityContext": {"runAsUser": 0}}
    desired = {"spec": pod}
    assert not list(diff_manifest(desired, desired))
    assert [diff.path for diff in diff_manifest(desired, {"spec": {"securityContext": {}}})] == [
        "spec.automountServiceAccountToken",
        "spec.securityContext.runAsUser",
    ]


def test_deleted_limit_on_ephemeral_growth_is_drift() -> None:
    def build_config(setting: str) -> Secret[str]:
        text = f"kind: VolumeConfig\nname: EPHEMERAL\nprovisioning: {{maxSize: 9GiB, {setting}}}\n"
        return Secret(text, name="config")

    (diff,) = diff_machine_config(build_config("grow: false"), build_config(""))
    assert (diff.current, diff.desired) == (None, False)
    assert not diff_machine_config(build_config(""), build_config("grow: true"))


def test_kubernetes_secret_values_are_masked() -> None:
    desired = {"kind": "Secret", "data": {"tls.key": f"{CANARY}1", "new": f"{CANARY}2"}}
    edits = list(diff_manifest(desired, {"data": {"tls.key": f"{CANARY}3"}}))
    assert format_lines(edits) == [
        f"- data.tls.key: {MASK}",
        f"+ data.tls.key: {MASK}",
        f"+ data.new: {MASK}",
    ]
    assert CANARY not in repr([(edit, str(edit), edit.to_dict()) for edit in edits])


def collect_secrets(bundle: SecretsBundle) -> set[str]:
    """Return every secret of a bundle, both raw and encoded as in a machine configuration."""
    entries = [getattr(bundle, field.name) for field in fields(bundle) if field.name != "secondary_cas"]
    entries += [entry.authority for entry in bundle.secondary_cas.values()]
    keys = [
        entry if isinstance(entry, Secret) else entry.key for entry in entries if not isinstance(entry, str)
    ]
    return {text for secret in keys for text in (secret.reveal_text(), encode(secret))}


def test_machine_config_diff_never_reveals_secrets() -> None:
    def config(bundle: SecretsBundle, name: str) -> Secret[str]:
        settings = ClusterSettings("ref", "https://10.20.1.11:6443")
        return generate_machine_config(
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
        for edits in (
            diff_machine_config(desired, live),
            diff_machine_config(live, live),
            diff_machine_config(desired, desired),
        ):
            output = "\n".join(
                [
                    *format_lines(edits),
                    *map(str, edits),
                    *map(repr, edits),
                    json.dumps([edit.to_dict() for edit in edits]),
                ]
            )
            assert [
                secret
                for secret in (CANARY, *collect_secrets(ours), *collect_secrets(theirs))
                if secret in output
            ] == []
    assert "+ HostnameConfig:hostname: master-1" in format_lines(
        diff_machine_config(desired, live_configs[0])
    )


def test_vault_autopilot_drift_has_diff(cluster: Topology, target: Target) -> None:
    autopilot: Any = create_operation(plan_bringup(cluster, target, compare_live=False)["vault/autopilot"])
    client = SimpleNamespace(read=lambda path: {"min_quorum": 0, "cleanup_dead_servers": False})
    assert format_lines(autopilot.find_differences(client, None)) == ["- min_quorum: 0", "+ min_quorum: 3"]
