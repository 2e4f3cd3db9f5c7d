"""`Snapshot`: the state of a running cluster at one time, as a result that can be displayed, saved and analysed."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Self

import meshlab
from meshlab.api import arguments
from meshlab.api.live.coverage import describe_coverage_gaps
from meshlab.api.result import Result, build_frame
from meshlab.base.messages.sanitize import sanitize_text
from meshlab.importers import snapshot
from meshlab.importers.snapshot.kinds import KUBERNETES_KINDS
from meshlab.model import InputError

if TYPE_CHECKING:
    import pandas as pd


class Snapshot(snapshot.Snapshot, Result):
    """One record per Kubernetes object, Talos service, Raft member and instance, plus the outcome of each read.

    Get one from `Cluster.snapshot` or `meshlab.load_snapshot`. It holds no Secrets, ConfigMap or environment
    values.

    Examples
    --------
    >>> import meshlab
    >>> meshlab.connect().snapshot().save("prod.zip")  # doctest: +SKIP
    """

    _displayed_frame_method = "counts"
    _max_unfolded_notes = 3  # The first notes say what could not be read.

    @classmethod
    def _from_state(cls, source: snapshot.Snapshot) -> Self:
        return cls([*source, *source.superseded], source.reads, source.name, source.source_notes)

    @property
    def title(self) -> str:
        """The cluster, the time of the capture and the number of objects."""
        states = Counter(self.health(record).state for record in self)
        time = f" at {datetime.fromtimestamp(self.at, UTC):%Y-%m-%d %H:%M} UTC" if self.at else ""
        counts = [f"{states[state]:,} {state}" for state in ("down", "degraded", "unknown") if states[state]]
        return ", ".join([f"{self.name or 'Snapshot'}{time}: {states.total():,} objects", *counts])

    @property
    def notes(self) -> Sequence[str]:
        """Notes on denied, failed and absent reads."""
        return describe_coverage_gaps(self, KUBERNETES_KINDS)

    def to_frame(self) -> pd.DataFrame:
        """Return one row per object: ``kind``, ``namespace``, ``name``, ``state``, ``reason`` and more.

        The other columns are ``message``, ``node``, ``owner``, ``source`` and ``events`` (their number).

        Examples
        --------
        >>> import meshlab
        >>> meshlab.load_snapshot("support.zip").to_frame().query("state == 'down'")  # doctest: +SKIP
        """
        names = ("kind", "namespace", "name", "state", "reason", "message", "node", "owner", "source")
        rows = (self._build_row(record) for record in sorted(self, key=lambda record: record.key))
        return build_frame(rows, {**dict.fromkeys(names, str), "events": int}).reset_index()

    def _build_row(self, record: snapshot.Record) -> tuple[object, ...]:
        state, reason, message, _ = self.health(record)
        if record.kind == "Event":
            reason = record.get("reason") or ""
            message = record.get("message") or record.get("note") or ""
        # The owner is a (kind, namespace, name) key.
        owner = f"{record.owner[0]}/{record.owner[2]}" if record.owner else ""
        return (
            *record.key,
            state,
            reason,
            message,
            record.node,
            owner,
            record.source,
            len(self.events(record)),
        )

    def counts(self) -> pd.DataFrame:
        """Return the number of objects of each kind, in all and by state."""
        state_columns = ("up", "degraded", "down", "unknown")
        rows = []
        for kind in sorted({record.kind for record in self}):
            states = Counter(self.health(record).state for record in self.get_records(kind))
            rows.append((sanitize_text(kind), states.total(), *(states[state] for state in state_columns)))
        return build_frame(rows, {"kind": str, "objects": int, **dict.fromkeys(state_columns, int)})

    def coverage(self) -> pd.DataFrame:
        """Return one row per read: ``system``, ``kind``, ``scope``, ``outcome``, ``at``, ``source`` and ``detail``.

        The outcome is ``read``, ``not-served``, ``denied``, ``failed`` or ``absent``. The scope is a namespace,
        machine or region, or empty for the whole cluster.

        Examples
        --------
        >>> import meshlab
        >>> meshlab.connect().snapshot().coverage().query("outcome == 'denied'")  # doctest: +SKIP
        """
        import pandas as pd

        rows = [(r.system, r.kind, r.scope, str(r.outcome), r.at, r.source, r.detail) for r in self.reads]
        frame = pd.DataFrame(rows, columns=["system", "kind", "scope", "outcome", "at", "source", "detail"])
        frame["at"] = pd.to_datetime(frame["at"].astype(float).round(), unit="s", utc=True)
        return frame

    def save(self, file: str | Path) -> Path:
        """Write a zip that `load_snapshot`, import and triage accept, and return its path.

        Parameters
        ----------
        file
            The path. An earlier snapshot is replaced.

        Raises
        ------
        InputError
            The file cannot be written, or exists and is not a snapshot.

        Examples
        --------
        >>> import meshlab
        >>> meshlab.connect().snapshot().save("prod.zip")  # doctest: +SKIP
        """
        from meshlab.importers.snapshot.storage import save_snapshot

        path = arguments.check_path("file", file)
        save_snapshot(self, path)
        return path

    def cluster(self) -> meshlab.Cluster:
        """Return the captured cluster. Its `status`, `drift` and analyses start from the captured state.

        Raises
        ------
        InputError
            The snapshot has no Nodes.

        Examples
        --------
        >>> import meshlab
        >>> meshlab.load_snapshot("prod.zip").cluster().capacity()  # doctest: +SKIP
        """
        return meshlab.load(self)


@arguments.explain_call_errors
def load_snapshot(*files: str | Path) -> Snapshot:
    """Read a saved snapshot, a Talos or Omni support bundle, a ``cluster-info dump``, or kubectl output.

    Parameters
    ----------
    *files
        Files, archives or folders of one cluster.

    Raises
    ------
    InputError
        Nothing in them can be read.

    Examples
    --------
    >>> import meshlab
    >>> meshlab.load_snapshot("support.zip").coverage()  # doctest: +SKIP
    """
    from meshlab.importers.snapshot.files import read_snapshot

    if not files:
        raise InputError.single("load_snapshot", "pass at least one file")
    return Snapshot._from_state(read_snapshot(*(arguments.check_path("file", file) for file in files)))
