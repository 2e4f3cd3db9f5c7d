"""What the credentials may not do, asked of IAM's simulator: for the calls that have no dry run."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from meshlab.live.aws.errors import AwsError, ErrorKind
from meshlab.live.aws.session import AwsSession, Identity


def principal(aws: AwsSession, identity: Identity) -> str:
    """The user or role whose policies count; empty for the root user and federated ones, which IAM cannot simulate.

    Raises
    ------
    AwsError
        DENIED where a role may not read itself: its session does not name its path.
    """
    kind, _, name = identity.arn.split(":", 5)[5].partition("/")
    if kind == "assumed-role":
        return str(aws.call("iam", "get_role", RoleName=name.partition("/")[0])["Role"]["Arn"])
    return identity.arn if kind == "user" else ""


def refused(
    aws: AwsSession, who: str, actions: Sequence[str], resource: str, context: Mapping[str, Sequence[str]]
) -> list[str]:
    """Those of some actions that IAM is sure to refuse on a resource, given these condition keys.

    It is not sure where a policy asks for a key that is not given, nor where the organisation refuses: the simulator
    does not work out the conditions of its policies (IAM user guide, on the policy simulator).

    Raises
    ------
    AwsError
        DENIED where the credentials may not ask.
    """
    entries = [
        {"ContextKeyName": key, "ContextKeyValues": list(values), "ContextKeyType": "string"}
        for key, values in context.items()
    ]
    asked = {"PolicySourceArn": who, "ActionNames": list(actions), "ResourceArns": [resource]}
    rows = aws.rows("iam", "simulate_principal_policy", "EvaluationResults", ContextEntries=entries, **asked)
    return [
        row["EvalActionName"]
        for row in rows
        if row["EvalDecision"] != "allowed"
        and not row.get("MissingContextValues")
        and row.get("OrganizationsDecisionDetail", {}).get("AllowedByOrganizations", True)
    ]


def may_not_ask(error: AwsError) -> bool:
    """Whether an error of these calls says only that IAM will not tell."""
    return error.kind in (ErrorKind.DENIED, ErrorKind.NOT_FOUND, ErrorKind.INVALID)
