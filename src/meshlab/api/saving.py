"""Export tables as CSV. A failed write leaves an existing file unchanged."""

from __future__ import annotations

from pathlib import Path
from typing import Any, overload

from meshlab.api import arguments
from meshlab.base.folders import replace_file
from meshlab.model import InputError


@overload
def to_csv(table: Any, file: None = None) -> str: ...


@overload
def to_csv(table: Any, file: str | Path) -> Path: ...


@arguments.explain_call_errors
def to_csv(table: Any, file: str | Path | None = None) -> str | Path:
    """Export a result or a DataFrame as CSV that is safe to open in a spreadsheet.

    Text that starts with ``=``, ``+``, ``-`` or ``@`` gets a leading apostrophe, so it is not evaluated as a formula.
    Numbers are unchanged. pandas' own ``to_csv`` does not do this.

    Parameters
    ----------
    table
        A result, a cluster, a collection such as ``cluster.machines``, or a DataFrame such as ``incident.logs()``.
    file
        Where to write, in UTF-8 with a byte-order mark for Excel. Its path is returned. By default, the text is.

    Raises
    ------
    InputError
        `table` is not a table, or the file cannot be written.

    Examples
    --------
    >>> import meshlab, pandas
    >>> meshlab.to_csv(pandas.DataFrame({"message": ["=1+1"], "offset_s": [-2.5]})).split()
    ['"message","offset_s"', '"\\'=1+1",-2.5']
    """
    import pandas as pd

    from meshlab.base.reporting.spreadsheet import format_csv

    path = None if file is None else arguments.check_path("file", file)
    frame = table.to_frame() if hasattr(type(table), "to_frame") else table
    if not isinstance(frame, pd.DataFrame):
        raise InputError.single("table", f"must be a result or a DataFrame, got {type(table).__name__}")
    text = format_csv(frame)
    if path is None:
        return text
    replace_file(path, text.encode("utf-8-sig", errors="backslashreplace"))
    return path
