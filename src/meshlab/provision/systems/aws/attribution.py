"""Find out from CloudTrail who changed an AWS resource outside meshlab."""

import json
from datetime import UTC, datetime

from meshlab.live.aws.errors import AwsError
from meshlab.live.aws.trail import iter_resource_changes
from meshlab.provision.state.records import COMPLETION_KINDS
from meshlab.provision.systems.context import OperationContext


def describe_last_change(context: OperationContext, step: str) -> str:
    """Return the user, API call and time of the latest external change since the step last completed.

    Return an empty string if there was none, CloudTrail has not delivered it yet (about 15 minutes), or access
    is denied.
    """
    rows = context.journal.records() if context.journal else []
    last_settled = next(
        (row for row in reversed(rows) if row.step == step and row.kind in COMPLETION_KINDS), None
    )
    if last_settled is None or not last_settled.data.get("id"):
        return ""
    meshlab_request_ids = {
        request_id for row in rows for request_id in str(row.data.get("request_id", "")).split()
    }
    since = datetime.fromtimestamp(int(last_settled.time), UTC)  # CloudTrail has one-second resolution
    is_global = step in ("aws/endpoint", "aws/vault-role")
    try:
        for event in iter_resource_changes(
            context.connections.aws, str(last_settled.data["id"]), since, is_global=is_global
        ):
            record = json.loads(event.get("CloudTrailEvent") or "{}")
            # If a reply was lost, its request id is unknown, but the call has our client token.
            has_our_token = (
                bool(last_settled.token)
                and last_settled.token in (record.get("requestParameters") or {}).values()
            )
            if record.get("requestID") not in meshlab_request_ids and not has_our_token:
                user = event.get("Username") or "somebody"
                return f"{user} called {event['EventName']} at {event['EventTime'].astimezone(UTC):%Y-%m-%d %H:%M} UTC"
    except AwsError:
        pass  # permission may be missing; the drift is then reported without an author
    return ""
