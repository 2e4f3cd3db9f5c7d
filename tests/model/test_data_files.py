"""Bundled tables can be edited in a spreadsheet."""

from meshlab.model import data_files


def test_table_with_a_byte_order_mark_is_read(tmp_path, monkeypatch):
    expected = data_files.read_bundled_csv("needs.csv")
    saved = tmp_path / "needs.csv"
    saved.write_text(data_files.data_file("needs.csv").read_text("utf-8"), "utf-8-sig", newline="\r\n")
    monkeypatch.setattr(data_files, "data_file", lambda _: saved)

    assert data_files.read_bundled_csv.__wrapped__("needs.csv") == expected
