"""The state of a running cluster at one time, and which parts of it were read.

Start with `snapshot.Snapshot`. `records` and `health` describe one object, and `coverage` describes one read.
`meshlab.live.kubernetes_snapshot` fills a snapshot from the API, `files` from exports, and `storage` saves it.
"""

from meshlab.importers.snapshot.coverage import Coverage, Outcome
from meshlab.importers.snapshot.health import Health
from meshlab.importers.snapshot.records import Detail, Record, kubernetes_record, system_record
from meshlab.importers.snapshot.snapshot import Snapshot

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
