"""The user whose access key the account has: who that is, and what they may do."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from meshlab.emulate.aws.faults import refusal
from meshlab.emulate.aws.iam.needs import Hidden, needs
from meshlab.emulate.aws.iam.policies import Request, allows
from meshlab.emulate.aws.log import ACCOUNT
from meshlab.emulate.aws.rules.world import World
from meshlab.emulate.aws.wire import Call

ARN = f"arn:aws:iam::{ACCOUNT}:user/meshlab"


class Caller:
    """The account's one user.

    Attributes
    ----------
    policy
        Their policy, as IAM has it; None: they may do everything.
    judged
        What was held against a policy so far.
    """

    def __init__(self) -> None:
        self.policy: Mapping[str, Any] | None = None
        self.judged: list[Request] = []

    def lacks(self, requests: Iterable[Request]) -> Request | None:
        """Gives the first request that is not allowed."""
        if self.policy is None:
            return None
        for request in requests:
            self.judged.append(request)
            if not allows(self.policy["Statement"], request):
                return request
        return None

    async def insist(self, call: Call, world: World, hidden: Hidden) -> None:
        """Lets a call pass that the policy allows; who one is, everybody may ask.

        Raises
        ------
        AwsFault
            It does not.
        """
        if self.policy is None or call.service == "sts":
            return
        if lacking := self.lacks(await needs(call, world, hidden)):
            raise refusal(call, f"{lacking.action} on resource: {lacking.resource}")

    def identity(self) -> dict[str, Any]:
        """What GetCallerIdentity answers."""
        return {"UserId": "AIDAMESHLABMESHLABMES", "Account": ACCOUNT, "Arn": ARN}

    def simulate(self, params: Mapping[str, Any]) -> dict[str, Any]:
        """What SimulatePrincipalPolicy answers. Source: IAM API reference."""
        given = {one["ContextKeyName"]: one["ContextKeyValues"] for one in params.get("ContextEntries", [])}
        statements = self.policy["Statement"] if self.policy else None
        rows = [
            {
                "EvalActionName": name,
                "EvalResourceName": resource,
                "EvalDecision": "allowed"
                if statements is None or allows(statements, Request(name, resource, given))
                else "implicitDeny",
            }
            for name in params["ActionNames"]
            for resource in params.get("ResourceArns") or ["*"]
        ]
        return {"EvaluationResults": rows, "IsTruncated": False}
