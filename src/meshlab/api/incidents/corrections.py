"""The methods of `Incident` with which the operator confirms, rejects or writes the cause."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterable
from pathlib import Path
from typing import Self

import pandas as pd

from meshlab.api.arguments import check_integer
from meshlab.api.incidents.inputs import PathArgument
from meshlab.incident.edits.editing import EpisodeEditor
from meshlab.incident.edits.model import Edits
from meshlab.incident.loading import save_incident
from meshlab.model import InputError

EvidenceArgument = str | Iterable[str] | pd.DataFrame


class Corrections(ABC):
    """Each method returns an edited copy and changes no file, except `save`."""

    _folder: Path
    _edits: Edits

    @property
    @abstractmethod
    def _editor(self) -> EpisodeEditor:
        """The editor of the selected episode."""

    @abstractmethod
    def _with_edits(self, edits: Edits) -> Self:
        """Return a copy with these edits."""

    @property
    def rejected_causes(self) -> tuple[str, ...]:
        """The causes of the selected episode that the operator rejected."""
        return tuple(cause.title for cause in self._editor.current.rejected)

    @property
    def written_actions(self) -> tuple[str, ...]:
        """The operator's own actions for the selected episode."""
        return self._editor.current.actions

    def with_cause(
        self, cause: int | str, *, evidence: EvidenceArgument | None = None, fault: int | str | None = None
    ) -> Self:
        """Return a copy in which the operator has confirmed the cause of the selected episode.

        The summary, impact, actions, replay and report follow it. It replaces a cause confirmed earlier.

        Parameters
        ----------
        cause
            A rank in `causes`; a fault of the catalog, such as ``"slow-disk=cp-1"``; ``"nothing"`` for a false
            alarm; or the cause in your own words.
        evidence
            The lines to cite, most important first: ``"file:line"`` or ``"file:first-last"``, a list of them, or
            rows of `logs`. The end of a path suffices if it is unique. By default a ranked cause keeps its lines.
        fault
            The rank or catalog fault that your own words describe. Without it they get no advice and no replay.

        Raises
        ------
        InputError
            The rank, fault, component or a line does not exist.

        Examples
        --------
        >>> from meshlab import load_incident
        >>> incident = load_incident("slow-disk")
        >>> line = "cp-1/service-logs/etcd.log:49"
        >>> edited = incident.with_cause("A backup saturated the disk of cp-1", fault=1, evidence=[line])
        >>> edited.causes().loc[1, "confidence"]
        'confirmed'
        """
        editor = self._editor
        stated = editor.state_cause(
            _check_reference("cause", cause),
            fault=None if fault is None else _check_reference("fault", fault),
            evidence=None if evidence is None else _list_references(evidence),
        )
        return self._with_edits(editor.confirm(stated))

    def without_cause(self, *ranks: int) -> Self:
        """Return a copy in which the operator has rejected the causes with these ranks in `causes`.

        Raises
        ------
        InputError
            A rank does not exist.
        """
        if not ranks:
            raise InputError.single(
                "rank", "is missing", "pass a rank in .causes(), such as without_cause(1)"
            )
        return self._with_edits(self._editor.reject(*(check_integer("rank", rank, 1) for rank in ranks)))

    def with_actions(self, *actions: str) -> Self:
        """Return a copy with these follow-up actions of your own, in place of any earlier ones."""
        return self._with_edits(self._editor.set_actions(actions))

    def without_edits(self) -> Self:
        """Return a copy with the automatic diagnosis of every episode."""
        return self._with_edits(())

    def save(self, folder: PathArgument) -> Path:
        """Save the masked evidence and the edits as an incident folder, and return its path.

        `load_incident` and the command line then apply the edits, even after the logs are imported again. If the
        folder already holds this incident, only its ``edits.json`` is replaced.

        Raises
        ------
        InputError
            The folder holds other files, or cannot be written.
        """
        path = Path(folder).expanduser()
        save_incident(self._folder, path, self._edits)
        return path


def _check_reference(argument: str, value: int | str) -> int | str:
    return value if isinstance(value, str) else check_integer(argument, value, 1)


def _list_references(evidence: EvidenceArgument) -> list[str]:
    if isinstance(evidence, pd.DataFrame):
        if evidence.empty or not {"file", "line"} <= set(evidence.columns):
            raise InputError.single(
                "evidence", "needs rows with the columns file and line", "pass rows of .logs()"
            )
        return [f"{file}:{line}" for file, line in zip(evidence["file"], evidence["line"], strict=True)]
    is_collection = isinstance(evidence, Iterable) and not isinstance(evidence, str)
    return list(map(str, evidence)) if is_collection else [str(evidence)]
