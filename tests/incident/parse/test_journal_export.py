"""Journal export entries are parsed correctly for arbitrary binary values."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from meshlab.incident.parse.multiline.journal_export import begin_journal_entry


@given(st.binary(max_size=600), st.text(st.characters(exclude_characters="\n\r", codec="utf-8")))
def test_binary_value_ends_at_declared_length(binary, plain):
    data = b"__CURSOR=1\nMESSAGE\n" + len(binary).to_bytes(8, "little") + binary + b"\nUNIT=" + plain.encode()
    first, *rest = data.decode("utf-8", "surrogateescape").split("\n")
    entry = begin_journal_entry(first)
    assert entry is not None
    assert all(entry.try_append(line) for line in rest)
    assert not entry.try_append("")
    (record,) = entry.iter_records()
    assert record.item == {"__CURSOR": "1", "MESSAGE": binary.decode("utf-8", "replace"), "UNIT": plain}
    assert record.lines == len(rest) + 1


def test_corrupt_length_does_not_consume_next_field():
    entry = begin_journal_entry("_PID=7")
    assert entry is not None
    assert all(map(entry.try_append, ["MESSAGE", "\x0b\x00killed by hand", "PRIORITY=3"]))
    assert next(entry.iter_records()).item == {"_PID": "7", "MESSAGE": "killed by hand", "PRIORITY": "3"}
