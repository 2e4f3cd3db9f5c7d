"""Parsing of compact (df, iostat) and boxed (AWS CLI) tables."""

from __future__ import annotations

import pytest

from meshlab.incident.parse.multiline.tables import begin_box_table, begin_compact_table

TITLE = "----------------\n|  ListThings  |\n+------+-------+\n"


def parse_rows(text: str) -> list[dict[str, str] | None]:
    first, *rest = text.splitlines()
    block = begin_box_table(first) or begin_compact_table(first)
    assert block is not None
    assert all(block.try_append(line) for line in rest)
    return [record.cells for record in block.iter_records() if record.cells]


def test_truncated_header_accepts_no_rows():
    block = begin_compact_table("Device r/s")
    assert block is not None and not block.try_append("nvme0n1 12.00 3.00 0.00")


def test_last_compact_cell_may_contain_spaces():
    text = "Filesystem Size Used Avail Use% Mounted on\n/dev/sda 9G 8G 1G 89% /var lib\n"
    (row,) = parse_rows(text)
    assert row == {
        "filesystem": "/dev/sda",
        "size": "9G",
        "used": "8G",
        "avail": "1G",
        "use%": "89%",
        "mounted on": "/var lib",
    }


def test_compact_table_ends_at_non_numeric_row():
    block = begin_compact_table("Filesystem Size Used Avail Use% Mounted on")
    assert block is not None
    assert not block.try_append("six words that are no row")


@pytest.mark.parametrize(
    ("heads", "names"), [("|  Id  |  Name |\n+------+-------+\n", ["id", "name"]), ("", ["0", "1"])]
)
def test_titled_box_may_lack_headings(heads, names):
    assert parse_rows(f"{TITLE}{heads}|  i-1 |  m1   |\n+------+-------+\n") == [
        dict(zip(names, ["i-1", "m1"], strict=True))
    ]


def test_separator_line_is_not_a_table():
    block = begin_box_table("-" * 20)
    assert block is not None
    assert list(block.iter_records()) == []
