"""The plot of a search of dimensions."""

from __future__ import annotations

import numpy as np
import pytest

from fakes.priced_clusters import make_lab


def test_designs_are_plotted_at_cost_and_downtime() -> None:
    search = make_lab().explore(workers=[3, 4, 5], samples=200)
    (ax,) = search.plot().axes
    drawn = sorted({tuple(point) for item in ax.collections for point in item.get_offsets()})
    expected = search.to_frame()[["usd_per_month", "failed_request_fraction"]].to_numpy()
    assert np.array(drawn) == pytest.approx(expected)
    assert "recommended: workers=4" in [text.get_text() for text in ax.get_legend().get_texts()]
    assert ax.get_ylabel() == "downtime of shop"
