"""Identity and authorization of the emulated account's IAM user."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from meshlab.emulate.aws.faults import build_access_denied_error
from meshlab.emulate.aws.iam.policies import IamRequest, allows
from meshlab.emulate.aws.iam.required_permissions import HiddenPredicate, list_required_permissions
from meshlab.emulate.aws.log import ACCOUNT
from meshlab.emulate.aws.rules.context import RuleContext
from meshlab.emulate.aws.wire import AwsRequest

USER_ARN = f"arn:aws:iam::{ACCOUNT}:user/meshlab"


class IamUser:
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
        self.evaluated: list[IamRequest] = []

    def find_denied(self, requests: Iterable[IamRequest]) -> IamRequest | None:
        """Return the first request that the SCPs or the user's policy do not allow."""
        for request in requests:
            if self.policy is not None:
                self.evaluated.append(request)
            if self._is_denied_by_scp(request) or (
                self.policy is not None and not allows(self.policy["Statement"], request)
            ):
                return request
        return None

    def _is_denied_by_scp(self, request: IamRequest) -> bool:
        return self.organisation is not None and not allows(self.organisation, request)

    async def authorize(self, call: AwsRequest, context: RuleContext, is_hidden: HiddenPredicate) -> None:
        """Check that the policies allow a call. STS calls are always allowed.

        Raises
        ------
        AwsFault
            Access is denied. The wording follows the IAM user guide, "Troubleshoot access denied error messages".
        """
        if (self.policy is None and self.organisation is None) or call.service == "sts":
            return
        if denied := self.find_denied(await list_required_permissions(call, context, is_hidden)):
            scp_suffix = (
                " with an explicit deny in a service control policy" if self._is_denied_by_scp(denied) else ""
            )
            raise build_access_denied_error(
                call, f"{denied.action} on resource: {denied.resource}{scp_suffix}"
            )

    def identity(self) -> dict[str, Any]:
        """Implement GetCallerIdentity."""
        return {"UserId": "AIDAMESHLABMESHLABMES", "Account": ACCOUNT, "Arn": USER_ARN}

    def simulate(self, params: Mapping[str, Any]) -> dict[str, Any]:
        """Implement SimulatePrincipalPolicy. Source: IAM API reference."""
        context_values = {
            entry["ContextKeyName"]: entry["ContextKeyValues"] for entry in params.get("ContextEntries", [])
        }
        rows = [
            self._simulate_request(IamRequest(name, resource, context_values))
            for name in params["ActionNames"]
            for resource in params.get("ResourceArns") or ["*"]
        ]
        return {"EvaluationResults": rows, "IsTruncated": False}

    def _simulate_request(self, request: IamRequest) -> dict[str, Any]:
        """Return one evaluation result. SCP conditions are evaluated, but their missing keys are not reported."""
        allowed_by_user_policy = self.policy is None or allows(self.policy["Statement"], request)
        row: dict[str, Any] = {
            "EvalActionName": request.action,
            "EvalResourceName": request.resource,
            "EvalDecision": "allowed" if allowed_by_user_policy else "implicitDeny",
        }
        if self.organisation is not None:
            allowed_by_scp = not self._is_denied_by_scp(request)
            row["OrganizationsDecisionDetail"] = {"AllowedByOrganizations": allowed_by_scp}
            row |= {} if allowed_by_scp else {"EvalDecision": "explicitDeny"}
        # IAM lists the missing keys of all statements, including those about other actions.
        conditions = [
            statement.get("Condition", {}) for statement in (self.policy["Statement"] if self.policy else ())
        ]
        condition_keys = {key for condition in conditions for keys in condition.values() for key in keys}
        missing_context = {"MissingContextValues": sorted(condition_keys - set(request.context))}
        if request.resource == "*":
            return row | missing_context
        resource_result = {"EvalResourceName": request.resource, "EvalResourceDecision": row["EvalDecision"]}
        return row | {"ResourceSpecificResults": [resource_result | missing_context]}
