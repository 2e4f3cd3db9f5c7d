"""The report and the API of an incident whose cause was found along the object graph."""

from __future__ import annotations

from pathlib import Path

from small_shop import Shop

import meshlab


def test_first_page_names_the_failing_objects(tmp_path: Path) -> None:
    shop = Shop()
    shop.crash("cart")
    shop.log("cart", "FATAL: missing REDIS_URL")
    shop.save(tmp_path / "saved")
    incident = meshlab.load_incident(tmp_path / "saved")
    failing = incident.failing().set_index("object")
    assert failing.index[failing["caused_by"].isna()].tolist() == [incident.causes().loc[1, "object"]]
    for edited in (incident, incident.without_cause(1)):
        report = edited.report(tmp_path / "report.md").read_text()
        impact = report.partition("## Impact")[2].partition("## Timeline")[0]
        assert all(name in impact for name in failing.index)
