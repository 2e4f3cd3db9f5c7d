"""Parsing of compact (df, iostat) and boxed (AWS CLI) tables."""

from __future__ import annotations

import pytest

from meshlab.incident.parse.multiline.tables import begin_box, begin_narrow

TITLE = "----------------\n|  ListThings  |\n+------+-------+\n"


def cells(text: str) -> list[dict[str, str] | None]:
    first, *rest = text.splitlines()
    block = begin_box(first) or begin_narrow(first)
    assert block is not None
    assert all(block.take(line) for line in rest)
    return [record.cells for record in block.records() if record.cells]


def test_a_heading_that_was_cut_off_takes_no_row():
    block = begin_narrow("Device r/s")
    assert block is not None and not block.take("nvme0n1 12.00 3.00 0.00")


def test_the_last_cell_of_a_narrow_table_may_have_blanks():
    text = "Filesystem Size Used Avail Use% Mounted on\n/dev/sda 9G 8G 1G 89% /var lib\n"
    (row,) = cells(text)
    assert row == {
        "filesystem": "/dev/sda",
        "size": "9G",
        "used": "8G",
        "avail": "1G",
        "use%": "89%",
        "mounted on": "/var lib",
    }


def test_a_narrow_table_ends_where_its_numbers_do():
    block = begin_narrow("Filesystem Size Used Avail Use% Mounted on")
    assert block is not None
    assert not block.take("six words that are no row")


@pytest.mark.parametrize(
    ("heads", "names"), [("|  Id  |  Name |\n+------+-------+\n", ["id", "name"]), ("", ["0", "1"])]
)
def test_a_box_with_a_title_may_have_no_headings(heads, names):
    assert cells(f"{TITLE}{heads}|  i-1 |  m1   |\n+------+-------+\n") == [
        dict(zip(names, ["i-1", "m1"], strict=True))
    ]


def test_a_line_of_dashes_alone_is_no_table():
    block = begin_box("-" * 20)
    assert block is not None
    assert list(block.records()) == []
