"""The state of a running cluster at one time, and which parts of it were read.

Start with `snapshot.Snapshot`. `records` and `health` describe one object, and `coverage` describes one read.
`meshlab.live.kubernetes_snapshot` fills a snapshot from the API, `files` from exports, and `storage` saves it.
"""

from __future__ import annotations

from meshlab.model.snapshot.coverage import Coverage, Outcome
from meshlab.model.snapshot.health import Health
from meshlab.model.snapshot.records import Detail, Record, kubernetes_record, system_record
from meshlab.model.snapshot.snapshot import Snapshot

__all__ = [
    "Coverage",
    "Detail",
    "Health",
    "Outcome",
    "Record",
    "Snapshot",
    "kubernetes_record",
    "system_record",
]
