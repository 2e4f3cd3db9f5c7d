"""Tests for the Pareto front plot."""

from __future__ import annotations

import numpy as np
import pytest

from meshlab.capacity.explore import Limits, explore
from meshlab.model.spec import reference
from meshlab.views.plots.pareto_front import plot_pareto_front


def test_designs_are_plotted_at_cost_and_downtime() -> None:
    exploration = explore(
        reference(), ["spare-workers=0,1", "chain-replicas=1,2"], limits=Limits(horizon=12), samples=400
    )
    (ax,) = plot_pareto_front(exploration).axes
    drawn = {tuple(np.round(point, 3)) for item in ax.collections for point in item.get_offsets()}
    expected = {
        (
            round(item.measures.cost_mid, 3),
            round(
                max(item.measures.downtime[chain].point for chain in ("solana", "ethereum", "tron"))
                * 525_960,
                3,
            ),
        )
        for item in exploration.designs
    }
    assert len(drawn) == len(exploration.designs) == 4
    assert np.array(sorted(drawn)) == pytest.approx(np.array(sorted(expected)), abs=0.002)
    labels = [text.get_text() for text in ax.texts]
    assert labels[:2] == ["today", "spare-workers=1 (recommended)"] and len(labels) <= 4
    assert "recommended" in [text.get_text() for text in ax.get_legend().get_texts()]
    assert ax.get_title(loc="left") == "Recommended design: spare-workers=1"
