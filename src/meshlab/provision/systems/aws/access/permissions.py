"""Check IAM permissions without changing anything: EC2 dry runs and the IAM policy simulator."""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence

from meshlab.live.aws import policy_simulator
from meshlab.live.aws.compute import LaunchSpec, build_launch_tags
from meshlab.live.aws.errors import AwsError
from meshlab.live.aws.objects import build_tag_specifications
from meshlab.live.aws.session import AwsSession, CallerIdentity
from meshlab.live.checks import CheckResult
from meshlab.provision.systems.aws.access.policy import LINKED_ROLE_ACTION, IamStatement, list_condition_keys
from meshlab.provision.systems.aws.calls import build_resource_tags

ATTACH_POLICY = "attach the policies from `meshlab plan --policy` and `meshlab plan --destroy --policy`"
_DRY_RUNS = {
    "ec2:CreateVpc": ("create_vpc", "vpc", {"CidrBlock": "10.0.0.0/16"}),
    "ec2:CreateInternetGateway": ("create_internet_gateway", "internet-gateway", {}),
    "ec2:AllocateAddress": ("allocate_address", "elastic-ip", {"Domain": "vpc"}),
}
"""Calls that can be dry-run before any resource exists: (method, resource type, parameters) by action."""
_LAUNCH_ACTION = "ec2:RunInstances"
_NON_NETWORK_DENIAL_PATTERN = re.compile(r"on resource: \S+:(?:instance|volume|image)/")
_MAX_LISTED_ACTIONS = 5


def check_permissions(
    aws: AwsSession,
    identity: CallerIdentity,
    cluster: str,
    statements: Sequence[IamStatement],
    launch: LaunchSpec | None,
) -> CheckResult:
    """Return the ``aws.rights`` check.

    A dry run overrules the simulator, which does not report the keys that a service control policy lacks.
    """
    actions = {action for statement in statements for action in statement.actions}
    allowed_by_action = _dry_run(aws, cluster, actions, launch)
    simulated = _simulate(aws, identity, statements)
    for action, allowed in (simulated or {}).items():
        allowed_by_action.setdefault(action, allowed)
    denied = [
        action
        for action, allowed in allowed_by_action.items()
        if not allowed and action != LINKED_ROLE_ACTION
    ]
    if denied:
        detail = f"missing IAM permissions: {', '.join(denied)}"
        fix = (
            f"{ATTACH_POLICY}, and check your organization's service control policies; if both allow these actions,"
            " apply with `--skip-check aws.rights`"
        )
        return CheckResult("aws.rights", "fail", detail, fix)
    if allowed_by_action.get(LINKED_ROLE_ACTION) is False:
        detail = f"{LINKED_ROLE_ACTION} is denied, which only the account's first Auto Scaling group needs"
        return CheckResult(
            "aws.rights", "unknown", detail, "check that the role AWSServiceRoleForAutoScaling exists"
        )
    if undecided := sorted(actions - set(allowed_by_action)):
        examples = ", ".join(undecided[:_MAX_LISTED_ACTIONS])
        if len(undecided) > _MAX_LISTED_ACTIONS:
            examples += ", ..."
        fix = (
            "use an IAM user or role that is allowed iam:SimulatePrincipalPolicy and iam:GetRole on itself"
            if simulated is None
            else "compare your policy conditions with `meshlab plan --policy`"
        )
        detail = f"{len(undecided)} of {len(actions)} IAM permissions could not be checked ({examples})"
        return CheckResult("aws.rights", "unknown", detail, fix)
    return CheckResult(
        "aws.rights", "pass", f"dry runs and the IAM simulator allow all {len(actions)} actions"
    )


def _dry_run(
    aws: AwsSession, cluster: str, actions: Collection[str], launch: LaunchSpec | None
) -> dict[str, bool]:
    """Return whether each action is allowed, for those of the `actions` that a dry run can decide."""
    allowed_by_action = {}
    for action, (call, kind, params) in _DRY_RUNS.items():
        if action in actions:
            tags = build_tag_specifications(kind, build_resource_tags(cluster, kind))
            allowed_by_action[action] = aws.is_allowed("ec2", call, TagSpecifications=tags, **params)
    if launch and _LAUNCH_ACTION in actions:
        may_launch = _may_launch(aws, cluster, launch)
        if may_launch is not None:
            allowed_by_action[_LAUNCH_ACTION] = may_launch
    return allowed_by_action


def _may_launch(aws: AwsSession, cluster: str, launch: LaunchSpec) -> bool | None:
    """Dry-run a launch. It goes to the default VPC, so errors that may concern the network decide nothing."""
    params = launch.to_template_data() | {
        "TagSpecifications": build_launch_tags(build_resource_tags(cluster, "instance"))
    }
    try:
        aws.call("ec2", "run_instances", DryRun=True, MinCount=1, MaxCount=1, **params)
    except AwsError as error:
        if error.code == "DryRunOperation":
            return True
        if error.code == "UnauthorizedOperation" and _NON_NETWORK_DENIAL_PATTERN.search(error.message):
            return False
    return None


def _simulate(
    aws: AwsSession, identity: CallerIdentity, statements: Sequence[IamStatement]
) -> dict[str, bool] | None:
    """Return the actions that the simulator can decide; None if these credentials cannot use it."""
    decisions_by_action: dict[str, list[bool | None]] = {}
    try:
        if not (principal := policy_simulator.resolve_principal(aws, identity)):
            return None
        for statement in statements:
            resources = [arn.replace(":*:", f":{identity.account}:", 1) for arn in statement.resources]
            is_global = statement.actions[0].startswith(("iam:", "route53:"))
            keys = {key: values[0] for key, values in statement.conditions.items()}
            keys["aws:RequestedRegion"] = aws.global_region if is_global else aws.region
            simulated = policy_simulator.simulate(
                aws,
                principal,
                statement.actions,
                resources,
                context=keys,
                unrelated_keys=list_condition_keys(),
            )
            for action, allowed in simulated.items():
                decisions_by_action.setdefault(action, []).append(allowed)
    except AwsError as error:
        if policy_simulator.is_simulation_unavailable(error):
            return None
        raise
    # None is undecided. One denial decides an action, but to allow it, every statement must be decided.
    return {
        action: all(decisions)
        for action, decisions in decisions_by_action.items()
        if False in decisions or all(decisions)
    }
