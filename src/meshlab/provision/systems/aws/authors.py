"""Who changed what a step had made on AWS, as far as CloudTrail tells us."""

from __future__ import annotations

import json
from datetime import UTC, datetime

from meshlab.provision.state.records import SETTLED
from meshlab.provision.systems.context import Context


def last_change(context: Context, step: str) -> str:
    """Says who changed a step's object last since we looked, with which call and when.

    Empty where nobody did, where CloudTrail has not heard of it yet (which takes about 15 minutes), or where it is not
    for us to read.
    """
    from meshlab.live.aws.errors import AwsError
    from meshlab.live.aws.trail import changes_of

    rows = context.journal.records() if context.journal else []
    last = next((row for row in reversed(rows) if row.step == step and row.kind in SETTLED), None)
    if last is None or not last.data.get("id"):
        return ""
    ours = {one for row in rows for one in str(row.data.get("request_id", "")).split()}
    since = datetime.fromtimestamp(int(last.time), UTC)  # the trail has whole seconds
    is_global = step in ("aws/endpoint", "aws/vault-role")
    try:
        for event in changes_of(context.connections.aws, str(last.data["id"]), since, is_global=is_global):
            record = json.loads(event.get("CloudTrailEvent") or "{}")
            # Of a call whose reply was lost we never heard the id; it has our client token.
            repeated = bool(last.token) and last.token in (record.get("requestParameters") or {}).values()
            if record.get("requestID") not in ours and not repeated:
                who = event.get("Username") or "somebody"
                return f"{who} called {event['EventName']} at {event['EventTime'].astimezone(UTC):%Y-%m-%d %H:%M} UTC"
    except AwsError:
        pass  # the right may be lacking, and the difference is told without it
    return ""
