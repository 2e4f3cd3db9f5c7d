"""The user whose access key the account has: who that is, and what they may do."""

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
    """The account's one user.

    Attributes
    ----------
    policy
        Their policy, as IAM has it; None: they may do everything.
    organisation
        The statements of the service control policies above the account; None: it is in no organisation.
    judged
        What was held against a policy so far.
    """

    def __init__(self) -> None:
        self.policy: Mapping[str, Any] | None = None
        self.organisation: Sequence[Mapping[str, Any]] | None = None
        self.judged: list[Request] = []

    def lacks(self, requests: Iterable[Request]) -> Request | None:
        """Gives the first request that is not allowed: both the organisation and their own policy have to."""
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
        """Lets a call pass that the policies allow; who one is, everybody may ask.

        Raises
        ------
        AwsFault
            They do not; in the words of the IAM user guide, "Troubleshoot access denied error messages".
        """
        if (self.policy is None and self.organisation is None) or call.service == "sts":
            return
        if lacking := self.lacks(await needs(call, world, hidden)):
            by = " with an explicit deny in a service control policy" if self._barred(lacking) else ""
            raise refusal(call, f"{lacking.action} on resource: {lacking.resource}{by}")

    def identity(self) -> dict[str, Any]:
        """What GetCallerIdentity answers."""
        return {"UserId": "AIDAMESHLABMESHLABMES", "Account": ACCOUNT, "Arn": ARN}

    def simulate(self, params: Mapping[str, Any]) -> dict[str, Any]:
        """What SimulatePrincipalPolicy answers. Source: IAM API reference."""
        given = {one["ContextKeyName"]: one["ContextKeyValues"] for one in params.get("ContextEntries", [])}
        rows = [
            self._simulated(Request(name, resource, given))
            for name in params["ActionNames"]
            for resource in params.get("ResourceArns") or ["*"]
        ]
        return {"EvaluationResults": rows, "IsTruncated": False}

    def _simulated(self, request: Request) -> dict[str, Any]:
        """The simulator does not work out the conditions of an organisation; here it is wrong where that hurts most.

        It takes every denial with a condition for one that applies.
        """
        own = self.policy is None or allows(self.policy["Statement"], request)
        row: dict[str, Any] = {
            "EvalActionName": request.action,
            "EvalResourceName": request.resource,
            "EvalDecision": "allowed" if own else "implicitDeny",
        }
        if self.organisation is not None:
            bare = [
                {key: value for key, value in one.items() if key != "Condition"} for one in self.organisation
            ]
            allowed = allows(bare, request)
            row["OrganizationsDecisionDetail"] = {"AllowedByOrganizations": allowed}
            row |= {} if allowed else {"EvalDecision": "explicitDeny"}
        # IAM lists the missing keys of all statements, including those about other actions.
        conditions = [one.get("Condition", {}) for one in (self.policy["Statement"] if self.policy else ())]
        used = {key for condition in conditions for keys in condition.values() for key in keys}
        missing = {"MissingContextValues": sorted(used - set(request.context))}
        if request.resource == "*":
            return row | missing
        specific = {"EvalResourceName": request.resource, "EvalResourceDecision": row["EvalDecision"]}
        return row | {"ResourceSpecificResults": [specific | missing]}
