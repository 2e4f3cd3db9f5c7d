"""Check permissions with the IAM policy simulator, for calls that have no dry run."""

from collections.abc import Collection, Mapping, Sequence
from typing import Any

from meshlab.live.aws.errors import AwsError, ErrorKind
from meshlab.live.aws.session import AwsSession, CallerIdentity


def resolve_principal(aws: AwsSession, identity: CallerIdentity) -> str:
    """Return the caller's user or role ARN. Empty for root and federated users, which IAM cannot simulate.

    Raises
    ------
    AwsError
        DENIED without iam:GetRole, which is needed because a session ARN omits the role's path.
    """
    # The resource part of arn:partition:service:region:account:resource.
    kind, _, name = identity.arn.split(":", 5)[5].partition("/")
    if kind == "assumed-role":
        return str(aws.call("iam", "get_role", RoleName=name.partition("/")[0])["Role"]["Arn"])
    return identity.arn if kind == "user" else ""


def simulate(
    aws: AwsSession,
    principal_arn: str,
    actions: Sequence[str],
    resources: Sequence[str],
    context: Mapping[str, str],
    unrelated_keys: Collection[str] = (),
) -> dict[str, bool | None]:
    """Return whether each action is allowed on any of the resources, given these condition keys.

    The answer is None if an identity policy needs a key that is not given. IAM also reports the missing keys of
    statements about other actions, so `unrelated_keys` are ignored. A denial by the organization counts: the simulator
    evaluates the conditions of service control policies (IAM API reference in botocore 1.44.5).

    Raises
    ------
    AwsError
        DENIED if the credentials may not use the simulator.
    """
    entries = [
        {"ContextKeyName": key, "ContextKeyValues": [value], "ContextKeyType": "string"}
        for key, value in context.items()
    ]
    results: dict[str, bool | None] = dict.fromkeys(actions, False)
    for resource in resources:
        if pending_actions := [action for action, allowed in results.items() if not allowed]:
            decisions = _simulate_batch(
                aws,
                pending_actions,
                unrelated_keys,
                PolicySourceArn=principal_arn,
                ResourceArns=[resource],
                ContextEntries=entries,
            )
            results |= {
                action: decisions.get(action)
                for action in pending_actions
                if decisions.get(action) is not False
            }
    return results


def _simulate_batch(
    aws: AwsSession, actions: list[str], unrelated_keys: Collection[str], **params: Any
) -> dict[str, bool]:
    """Return whether each action is allowed, omitting those that the simulator cannot decide."""
    try:
        rows = aws.rows(
            "iam", "simulate_principal_policy", "EvaluationResults", ActionNames=actions, **params
        )
    except AwsError as error:
        if error.code != "InvalidInput":
            raise
        # IAM rejects a batch whose actions "require different authorization information".
        if not (half := len(actions) // 2):
            return {}
        first_half_decisions = _simulate_batch(aws, actions[:half], unrelated_keys, **params)
        return first_half_decisions | _simulate_batch(aws, actions[half:], unrelated_keys, **params)
    ignored_keys = {key.lower() for key in unrelated_keys}
    decisions = {}
    for row in rows:
        resource_results = row.get("ResourceSpecificResults", ())
        missing_keys = {
            key.lower()
            for result in (row, *resource_results)
            for key in result.get("MissingContextValues", ())
        }
        allowed = "allowed" in (
            row["EvalDecision"],
            *(result.get("EvalResourceDecision") for result in resource_results),
        )
        allowed_by_organization = row.get("OrganizationsDecisionDetail", {}).get(
            "AllowedByOrganizations", True
        )
        if not allowed_by_organization:
            decisions[row["EvalActionName"]] = False
        elif allowed or missing_keys <= ignored_keys:
            decisions[row["EvalActionName"]] = allowed
    return decisions


def is_simulation_unavailable(error: AwsError) -> bool:
    """Return whether an error means only that the permissions cannot be simulated."""
    return error.kind in (ErrorKind.DENIED, ErrorKind.NOT_FOUND, ErrorKind.INVALID)
