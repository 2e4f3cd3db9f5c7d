"""Find who last changed each resource from Omni's audit log. Requires the Admin or Auditor role."""

import json
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

from meshlab.live.omni.client import OmniClient, OmniError

LOOKBACK = timedelta(days=30)
_WRITE_EVENT_TYPES = frozenset(("create", "update", "update_with_conflicts", "teardown", "destroy"))


@dataclass(frozen=True)
class Author:
    """Who changed a resource, and when."""

    user: str
    time: datetime

    def __str__(self) -> str:
        return f"the resource was last written by {self.user} at {self.time:%Y-%m-%d %H:%M} UTC"


def read_authors(client: OmniClient) -> dict[tuple[str, str], Author]:
    """Return who last changed each resource within `LOOKBACK`, keyed by type and ID.

    The result is empty if the log cannot be read in full.
    """
    last_authors: dict[tuple[str, str], Author] = {}
    try:
        for line in client.audit_log((datetime.now(UTC) - LOOKBACK).date()):
            event = json.loads(line)
            if event.get("event_type") not in _WRITE_EVENT_TYPES:
                continue
            session = event.get("event_data", {}).get("session", {})
            user = session.get("email") or session.get("user_id") or "Omni itself"
            time = datetime.fromtimestamp(event["event_ts"] / 1000, UTC)
            last_authors[event.get("resource_type", ""), event.get("resource_id", "")] = Author(user, time)
    except OmniError:  # a disabled log is reported as UNKNOWN
        return {}
    return last_authors
