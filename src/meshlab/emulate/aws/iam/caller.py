"""Identity and authorization of the emulated account's IAM user."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from meshlab.emulate.aws.faults import refusal
from meshlab.emulate.aws.iam.needs import Hidden, needs
from meshlab.emulate.aws.iam.policies import Request, allows
from meshlab.emulate.aws.log import ACCOUNT
from meshlab.emulate.aws.rules.context import World
from meshlab.emulate.aws.wire import Call

ARN = f"arn:aws:iam::{ACCOUNT}:user/meshlab"


class Caller:
    """The account's only user.

    Attributes
    ----------
    policy
        The user's IAM policy document. None allows everything.
    organisation
        Service control policy (SCP) statements. None if the account is not in an organization.
    evaluated
        The requests evaluated against the user's policy so far.
    """

    def __init__(self) -> None:
        self.policy: Mapping[str, Any] | None = None
        self.organisation: Sequence[Mapping[str, Any]] | None = None
        self.judged: list[Request] = []

    def lacks(self, requests: Iterable[Request]) -> Request | None:
        """Return the first request that the SCPs or the user's policy do not allow."""
        for request in requests:
            if self.policy is not None:
                self.judged.append(request)
            if self._barred(request) or (
                self.policy is not None and not allows(self.policy["Statement"], request)
            ):
                return request
        return None

    def _barred(self, request: Request) -> bool:
        return self.organisation is not None and not allows(self.organisation, request)

    async def insist(self, call: Call, world: World, hidden: Hidden) -> None:
        """Check that the policies allow a call. STS calls are always allowed.

        Raises
        ------
        AwsFault
            Access is denied. The wording follows the IAM user guide, "Troubleshoot access denied error messages".
        """
        if (self.policy is None and self.organisation is None) or call.service == "sts":
            return
        if denied := self.lacks(await needs(call, world, hidden)):
            scp_suffix = " with an explicit deny in a service control policy" if self._barred(denied) else ""
            raise refusal(call, f"{denied.action} on resource: {denied.resource}{scp_suffix}")

    def identity(self) -> dict[str, Any]:
        """Implement GetCallerIdentity."""
        return {"UserId": "AIDAMESHLABMESHLABMES", "Account": ACCOUNT, "Arn": ARN}

    def simulate(self, params: Mapping[str, Any]) -> dict[str, Any]:
        """Implement SimulatePrincipalPolicy. Source: IAM API reference."""
        context_values = {
            entry["ContextKeyName"]: entry["ContextKeyValues"] for entry in params.get("ContextEntries", [])
        }
        rows = [
            self._simulated(Request(name, resource, context_values))
            for name in params["ActionNames"]
            for resource in params.get("ResourceArns") or ["*"]
        ]
        return {"EvaluationResults": rows, "IsTruncated": False}

    def _simulated(self, request: Request) -> dict[str, Any]:
        """Return one evaluation result.

        The IAM simulator does not evaluate SCP conditions. This emulates the worst case, in which every
        conditional denial applies.
        """
        allowed_by_user_policy = self.policy is None or allows(self.policy["Statement"], request)
        row: dict[str, Any] = {
            "EvalActionName": request.action,
            "EvalResourceName": request.resource,
            "EvalDecision": "allowed" if allowed_by_user_policy else "implicitDeny",
        }
        if self.organisation is not None:
            unconditional = [
                {key: value for key, value in statement.items() if key != "Condition"}
                for statement in self.organisation
            ]
            allowed = allows(unconditional, request)
            row["OrganizationsDecisionDetail"] = {"AllowedByOrganizations": allowed}
            row |= {} if allowed else {"EvalDecision": "explicitDeny"}
        # IAM lists the missing keys of all statements, including those about other actions.
        conditions = [
            statement.get("Condition", {}) for statement in (self.policy["Statement"] if self.policy else ())
        ]
        condition_keys = {key for condition in conditions for keys in condition.values() for key in keys}
        missing = {"MissingContextValues": sorted(condition_keys - set(request.context))}
        if request.resource == "*":
            return row | missing
        specific = {"EvalResourceName": request.resource, "EvalResourceDecision": row["EvalDecision"]}
        return row | {"ResourceSpecificResults": [specific | missing]}
