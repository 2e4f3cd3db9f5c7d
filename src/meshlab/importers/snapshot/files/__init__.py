"""Fill a snapshot from files: kubectl output, dumps, support bundles and saved snapshots.

`reader` walks the paths. `kubectl` and `bundle` parse files into an `export.Export`, and `inference` derives the
coverage.
"""

from meshlab.importers.snapshot.files.inference import snapshot_from_exports
from meshlab.importers.snapshot.files.reader import is_snapshot_source, read_snapshot

__all__ = ["is_snapshot_source", "read_snapshot", "snapshot_from_exports"]
