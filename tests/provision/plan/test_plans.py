"""The content, order and validation of bring-up and destroy plans."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path

import pytest

from meshlab.commands.bringup.plans import plan as plan_command
from meshlab.live.target import DialRule, NoTarget, Target
from meshlab.model import State, Topology
from meshlab.model.components import LoadBalancer
from meshlab.model.spec import data_file
from meshlab.provision.bringup import destroy, plan_bringup
from meshlab.provision.guard.guard import Guard
from meshlab.provision.maintenance.reboot import plan_reboot
from meshlab.provision.notices import format_approval_notices
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.plan import BadPlan, Plan, sort_topologically
from meshlab.provision.plan.preview import build_step_rows, preview, summarize_plan
from meshlab.provision.run.attempt import client_token
from meshlab.provision.state.records import find_open_intent
from meshlab.provision.systems.aws.steps import build_plan_policy
from meshlab.provision.systems.kubernetes.objects import diff_manifest
from meshlab.provision.systems.operations import create_operation
from support.exports import save_without_backups
from support.provision.planned_timeline import build_planned_timeline


@pytest.fixture
def plan(cluster: Topology, target: Target) -> Plan:
    return plan_bringup(cluster, target, compare_live=False)


def test_every_step_names_an_operation_that_exists(plan: Plan, cluster: Topology, target: Target) -> None:
    for step in (*plan, *destroy(cluster, target, compare_live=False)):
        assert create_operation(step).step is step


def test_bootstrap_and_init_are_the_irreversible_steps(plan: Plan) -> None:
    assert [step.id for step in plan if step.irreversible] == ["talos/bootstrap", "vault/init"]


def test_bootstrap_and_verification_wait_for_voters(plan: Plan) -> None:
    before = {f"talos/master-{n}-config" for n in (1, 2, 3)}
    assert before <= {s.id for s in plan if "talos/bootstrap" in plan.descendants(s.id)}
    assert "vault/voters" in plan["verify/claims"].needs


def test_direct_plan_warns_that_it_bypasses_omni(plan: Plan, cluster: Topology, target: Target) -> None:
    assert "--mode omni" in format_approval_notices(plan, cluster)[0]
    assert format_approval_notices(destroy(cluster, target, compare_live=False), cluster) == []


def test_plan_warns_about_omitted_load_balancer(plan: Plan, cluster: Topology) -> None:
    front = replace(cluster, components=(*cluster.components, LoadBalancer(name="front")))
    assert format_approval_notices(plan, front)[0].startswith("this plan does not create load balancer front")


def test_the_same_topology_gives_the_same_plan(plan: Plan, cluster: Topology, target: Target) -> None:
    assert plan_bringup(cluster, target, compare_live=False).hash == plan.hash


def test_no_key_is_in_a_plan(plan: Plan) -> None:
    text = json.dumps(plan.to_dict())
    for word in ("PRIVATE KEY", "BEGIN CERTIFICATE", "root_token", "bootstraptoken"):
        assert word not in text


def test_every_step_has_readable_preview(plan: Plan) -> None:
    for step in plan:
        text = preview(plan, step)
        assert step.why in text and "Duration:" in text
        assert len(step.why) > 20 and step.why.endswith("."), step.id
    assert len(build_step_rows(plan)) == len(plan)
    assert summarize_plan(plan).startswith(f"{len(plan)} steps")


def test_the_planned_history_ends_with_everything_up(plan: Plan, cluster: Topology) -> None:
    history = build_planned_timeline(plan, cluster)
    ends = {name: history.get_intervals(name)[-1].state for name in history.components}
    assert {"etcd", "vault", "kubernetes-api", "solana", "master-1"} <= set(ends)
    assert set(ends.values()) == {State.UP}


def test_skipped_machine_does_not_block_aws_destroy(cluster: Topology, target: Target) -> None:
    plan = destroy(cluster, target, leave_out=("worker-2",), compare_live=False)
    assert "remove/talos/worker-2" not in [step.id for step in plan]
    assert "remove/talos/worker-1" in plan["remove/aws/master-1"].needs
    assert plan.hash != destroy(cluster, target, compare_live=False).hash, (
        "it has words of its own to be approved by"
    )


@pytest.mark.parametrize("name", ["master-1", "worker-9"])
def test_leave_out_rejects_ec2_and_unknown_machines(name: str, cluster: Topology, target: Target) -> None:
    with pytest.raises(CannotPlan, match="only to non-EC2"):
        destroy(cluster, target, leave_out=(name,), compare_live=False)


def test_destroy_follows_aws_dependency_order(cluster: Topology, target: Target) -> None:
    order = [step.id.removeprefix("remove/") for step in destroy(cluster, target, compare_live=False)]
    expected = [
        "aws/master-1",
        "aws/launch-template",
        "aws/security-group",
        "aws/routes",
        "aws/gateway",
        "aws/vpc",
    ]
    assert [step for step in order if step in expected] == expected
    assert order[-1] == "verify/nothing-left"


def test_a_machine_without_an_address_cannot_be_planned(cluster: Topology, target: Target) -> None:
    without = cluster.with_component(replace(cluster.machine("worker-2"), address=""))
    with pytest.raises(CannotPlan, match="worker-2: set `address`"):
        plan_bringup(without, target, compare_live=False)


def test_dependency_cycle_is_reported(plan: Plan) -> None:
    vpc = replace(plan["aws/vpc"], needs=("aws/gateway",))
    with pytest.raises(BadPlan, match="cycle between steps: aws/vpc, aws/gateway"):
        sort_topologically((vpc, plan["aws/gateway"]))


def test_control_plane_reboots_must_be_sequential(cluster: Topology, target: Target) -> None:
    masters = ["master-1", "master-2"]
    plan = plan_reboot(cluster, target, masters)
    assert Guard(cluster).refusals(plan) == ()
    reboots = tuple(replace(plan[f"talos/reboot-{name}"], needs=()) for name in masters)
    refused = Guard(cluster).refusals(replace(plan, steps=reboots))
    assert "no quorum" in refused[0].reason and "vault" in refused[0].reason


def test_client_tokens_are_short_ascii_and_distinct() -> None:
    tokens = {client_token(*parts) for parts in (("a", "b", 0), ("a", "b", 1), ("a", "c", 0), ("d", "b", 0))}
    assert len(tokens) == 4
    assert all(token.isascii() and len(token) <= 64 for token in tokens)
    assert client_token("a", "b", 0) in tokens


def test_server_defaults_are_not_drift() -> None:
    desired = {"spec": {"replicas": 1, "limits": {"memory": "1Gi"}, "list": [{"a": 1}], "empty": {}}}
    current = {
        "metadata": {"uid": "1"},
        "spec": {"replicas": 1, "limits": {"memory": "1024Mi"}, "list": [{"a": 1, "b": 2}], "more": 1},
        "status": {},
    }
    assert list(diff_manifest(desired, current)) == []
    current["spec"]["replicas"] = 2
    assert list(map(str, diff_manifest(desired, current))) == ["spec.replicas is 2, not 1"]


def test_unavailable_target_has_no_fallback(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("MESHLAB_STATE", str(tmp_path))
    with pytest.raises(NoTarget, match="emulate up"):
        Target.named("embedded")
    with pytest.raises(NoTarget, match="unknown target"):
        Target.named("production")
    assert Target.live().real


def test_target_file_round_trips(tmp_path: Path) -> None:
    target = Target.for_loopback(tmp_path, aws_endpoint="http://127.0.0.1:1")
    target.save(tmp_path / "target.json")
    assert Target.load(tmp_path / "target.json") == target
    assert target.dial("10.20.1.11") == "127.20.1.11"
    assert DialRule("10.0.0.0/8", "127.0.0.0/8").apply("192.0.2.1") is None


def test_without_records_no_intent_is_open() -> None:
    assert find_open_intent([]) is None


def test_real_target_can_be_planned_without_credentials(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """The output explains the unchecked steps, and suggests a command for the same target."""
    monkeypatch.setenv("MESHLAB_STATE", str(tmp_path))
    for name in ("AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE"):
        monkeypatch.setenv(name, str(tmp_path / "none"))
    for name in ("ACCESS_KEY_ID", "SECRET_ACCESS_KEY", "SESSION_TOKEN", "PROFILE", "DEFAULT_PROFILE"):
        monkeypatch.delenv(f"AWS_{name}", raising=False)
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setattr("meshlab.live.access.router.AccessRouter.dial", lambda self, machine: "127.0.0.1")
    plan_command(save_without_backups("reference", tmp_path / "reference.yaml"), "live")
    output = " ".join(capsys.readouterr().out.split())
    assert "(no AWS credentials found: run `aws sso login`" in output
    assert "+0.00 USD per month, and up to 456" in output
    assert "--target live --approve" in output


def test_policy_generation_makes_no_live_calls(
    cluster: Topology,
    target: Target,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    def fail_live_call(*_: object, **__: object) -> None:
        raise AssertionError("a policy follows from the steps alone")

    monkeypatch.setattr("meshlab.provision.planner.compare", fail_live_call)
    monkeypatch.setattr("meshlab.provision.guard.live_membership.evaluate_plan", fail_live_call)
    target_file = tmp_path / "target.json"
    output_dir = tmp_path / "policies"
    target.save(target_file)
    plan_command(data_file("reference.yaml"), str(target_file), policy=True, output=output_dir, as_json=True)
    files = {file.name: file.read_text() for file in output_dir.glob("[!.]*")}
    assert files == json.loads(capsys.readouterr().out) and set(files) == {
        "iam.json",
        "rbac.yaml",
        "vault.hcl",
    }
    *step_statements, lease_statement = json.loads(files["iam.json"])["Statement"]
    assert (
        step_statements
        == build_plan_policy(plan_bringup(cluster, target, compare_live=False), target.region)["Statement"]
    )
    assert lease_statement["Resource"] == [f"arn:aws:ssm:{target.region}:*:parameter/meshlab/hybrid/turn"]
    assert "kind: Namespace" not in files["rbac.yaml"], "`kubectl delete -f` would take Vault with it"
    assert "*" not in files["rbac.yaml"] + files["vault.hcl"]


def test_a_destroy_with_an_unknown_final_check_can_be_read(cluster: Topology, target: Target) -> None:
    plan = destroy(cluster, target, compare_live=False)
    *steps, check = plan
    assert check.id == "verify/nothing-left"
    stored = replace(plan, steps=(*steps, replace(check, operation="aws.of-another-release")))
    assert stored.remains == () and not stored.aws_only
