"""CSV exports keep numbers, and never turn text into a spreadsheet formula."""

import csv
import io

import numpy as np
import pandas as pd
import pytest

import meshlab

FORMULAS = ["=1+1", "+1+1", "-1+1", "@SUM(A1)", "\t=1", "\r=1", "  =1", "\uff1d1"]


def read_rows(text):
    return list(csv.reader(io.StringIO(text, newline="")))


@pytest.mark.parametrize("formula", FORMULAS)
@pytest.mark.parametrize("dtype", [object, "string", "category"])
def test_formulas_stay_text_in_cells_headings_and_the_index(formula, dtype):
    frame = pd.DataFrame({formula: [formula]}, index=pd.Index([formula], name=formula), dtype=dtype)
    assert read_rows(meshlab.to_csv(frame)) == [[f"'{formula}"] * 2] * 2


def test_other_values_are_read_back_unchanged(tmp_path):
    frame = pd.DataFrame(
        {
            "message": ['a "b", c\n=d', "µs ≥ 1"],
            "offset_s": [-0.1 - 0.2, np.nan],
            "count": pd.array([-3, None], "Int64"),
            "ready": [True, False],
        }
    )
    file = meshlab.to_csv(frame, tmp_path / "table.csv")
    pd.testing.assert_frame_equal(pd.read_csv(file, dtype={"count": "Int64"}), frame)


def test_a_result_exports_its_frame(tmp_path):
    result = meshlab.reference().fail("master-1")
    frame = pd.read_csv(result.to_csv(tmp_path / "state.csv"), index_col="service")
    pd.testing.assert_frame_equal(frame, result.to_frame())


def test_undecodable_log_text_is_written(tmp_path):
    frame = pd.DataFrame({"message": ["a\udcffb"]}, dtype=object)
    assert "a\\udcffb" in meshlab.to_csv(frame, tmp_path / "logs.csv").read_text(encoding="utf-8")


@pytest.mark.parametrize("file", [".", "missing/table.csv", 3])
def test_an_unwritable_file_is_an_input_error(file, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(meshlab.InputError):
        meshlab.to_csv(pd.DataFrame({"a": [1]}), file)
    assert not list(tmp_path.iterdir())
