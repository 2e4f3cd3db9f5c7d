"""Store files read the same whether or not they are small enough to be kept in memory."""

from __future__ import annotations

from pathlib import Path

import pytest

from meshlab.incident.store.store import EntryResolution, ParquetRowWriter, read_batches
from meshlab.model import InputError


def write_rows(path: Path, component: str, count: int) -> None:
    with ParquetRowWriter(path, EntryResolution) as writer:
        for number in range(count):
            writer.add(EntryResolution(component, number, number + 1))


@pytest.mark.parametrize("count", [3, 3_000])
def test_each_read_gives_the_named_columns_of_the_current_file(tmp_path: Path, count: int) -> None:
    path = tmp_path / "rows.parquet"
    for component in ("master-1", "master-2"):
        write_rows(path, component, count)
        (batch,) = read_batches(path, ("latest", "component", "form"))
        assert batch.schema.names == ["latest", "component", "form"]
        assert batch["component"].dictionary.to_pylist() == [component]
        assert batch["latest"].to_pylist() == list(range(1, count + 1))


@pytest.mark.parametrize("size", [0, 100])
def test_a_file_that_was_cut_after_a_read_is_refused(tmp_path: Path, size: int) -> None:
    path = tmp_path / "rows.parquet"
    write_rows(path, "master-1", 3)
    assert list(read_batches(path, ("component",)))
    path.write_bytes(path.read_bytes()[:size])
    with pytest.raises(InputError, match=r"rows\.parquet: cannot be read"):
        list(read_batches(path, ("component",)))
