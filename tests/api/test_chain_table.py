"""`Cluster.chains`, and the views that open with its table."""

from __future__ import annotations

import math
import re
from datetime import date, timedelta
from pathlib import Path

import pandas as pd
import pytest
from matplotlib.figure import Figure

import meshlab
from meshlab.api.editor.fields import list_fields
from meshlab.base.reporting.blocks import to_plain_text
from meshlab.base.reporting.html import keep_dates_whole
from meshlab.base.units import humanize_size, parse_with_unit
from meshlab.capacity.chains import HEADINGS, summarize_chains
from meshlab.capacity.report import capacity_plan, compute_answers, html
from meshlab.review.interface import is_specified
from meshlab.views.whatif_tables import render_chains

DAY = date(2027, 1, 1)
HARDENED = meshlab.load("hardened")
BUSY = HARDENED.update("ethereum", requests_per_second=3000, max_requests_per_second=4000)
DOUBLED = BUSY.add_demand(at="2027-03-01", scale=2)


def strip_tags(markup: str) -> str:
    return re.sub("<[^>]+>", "", markup)


def plot_first_limit(cluster: meshlab.Cluster) -> tuple[str, str]:
    ax = cluster.size_workers(on=DAY).plot(Figure().add_subplot())
    return ax.get_title("left"), ax.get_ylabel()


def test_rows_agree_with_the_other_analyses() -> None:
    frame = HARDENED.chains(on=DAY).to_frame()
    assert (frame.index.name, list(frame.index)) == ("workload", ["solana", "ethereum", "tron"])
    for column, result in (
        ("downtime_min_per_year", HARDENED.availability()),
        ("usd_per_month", HARDENED.cost(by="workload")),
    ):
        assert frame[column].tolist() == pytest.approx(result.to_frame().loc[frame.index, column].tolist())
    days = HARDENED.capacity(on=DAY).to_frame()["runs_out_p50_days"]
    for chain, resource in (("ethereum", ("ethereum", "cores")), ("tron", ("worker-3", "disk space"))):
        assert frame.loc[chain, "runs_out"].date() == DAY + timedelta(int(days[resource]))


def test_load_and_its_date_follow_the_demand() -> None:
    row = DOUBLED.chains(on=DAY).to_frame().loc["ethereum"]
    assert row["load_after_loss"] == 3000 / 4000
    assert (row["runs_out"].date(), row["limited_by"]) == (date(2027, 3, 1), "request capacity")
    later = DOUBLED.chains(on="2027-03-01")
    assert later.to_frame().loc["ethereum", "load_after_loss"] == 6000 / 4000
    assert "✖ 150 %" in repr(later) and "ethereum" in later.title


def test_unknown_values_are_missing_and_say_what_to_supply() -> None:
    cluster = meshlab.new_cluster("bare", workers=2)
    for component in (*cluster.machines, *cluster.sites, *cluster.links):
        cluster = cluster.update(component, fails=None, fails_between=None, repair=None)
    result = cluster.add_workload("eth", role="ethereum", machines=["worker-1", "worker-2"]).chains()
    row = result.to_frame().loc["eth"]
    assert all(
        math.isnan(row[name]) for name in ("load_after_loss", "downtime_min_per_year", "usd_per_month")
    )
    assert result._repr_html_().count(">unknown<") == 4
    assert all(
        f"`{key}`" in " ".join(result.notes) for key in ("max-requests-per-second", "fails", "monthly-cost")
    )


def test_a_cluster_without_running_chains_has_an_empty_table() -> None:
    result = meshlab.starter().add_workload("sol", role="solana", starts="2027-06-01").chains(on=DAY)
    pd.testing.assert_series_equal(result.to_frame().dtypes, HARDENED.chains().to_frame().dtypes)
    assert result.to_frame().empty and "2027-06-01" in repr(result) and "<table" not in result._repr_html_()


def test_the_report_has_the_table_and_describes_each_order_in_full_once() -> None:
    answers = compute_answers(DOUBLED, samples=100, day=DAY)
    plan = capacity_plan(answers)
    table = plan.summary.chains
    assert table in plan.sections[0].blocks
    expected = [(row.workload.name, *row.format_cells()) for row in summarize_chains(DOUBLED, DAY)]
    assert [tuple(map(to_plain_text, row)) for row in table.rows] == expected
    sizing = DOUBLED.size_workers(on=DAY)
    descriptions = [order.description.lower() for order in answers.schedule.orders]
    assert len(descriptions) > 2
    for text in (strip_tags(html(plan).split("</nav>")[1]), strip_tags(sizing._repr_html_())):
        assert [order for order in descriptions if text.lower().count(order) != 1] == []


def test_a_comparison_shows_chains_and_keeps_its_released_columns() -> None:
    comparison = meshlab.compare({"today": BUSY}, samples=100, on=DAY)
    assert {"downtime_min_per_year", "etcd_put_p99_ms"} <= set(comparison.to_frame())
    text = strip_tags(comparison._repr_html_())
    assert all(part in text for part in (*HEADINGS, "75 %"))
    assert f"{comparison.to_frame().loc['today', 'downtime_min_per_year']:,.0f}" not in text.split()


def test_the_editor_marks_what_an_edit_changes() -> None:
    edited = BUSY.update("ethereum", requests_per_second=5000)
    markup = render_chains(summarize_chains(edited, DAY), summarize_chains(BUSY, DAY))
    assert (
        "75 % → ✖ 125 %" in markup and markup.count("→") == 4
    )  # the level, the load, what runs out first, and the downtime


def test_a_click_shows_the_load_of_the_remaining_replica() -> None:
    panel = BUSY.update("ethereum", requests_per_second=5000).fail("worker-2").widget()
    assert {name: detail for name, _, detail in panel.verdicts()}["ethereum"].endswith("peak load 125 %")
    assert re.findall('scope="row"[^>]*>([^<]+)', panel.table())[:3] == ["solana", "ethereum", "tron"]


def test_the_plot_starts_with_what_runs_out_first() -> None:
    assert plot_first_limit(DOUBLED) == ("Requests to ethereum", "requests per second")
    assert plot_first_limit(BUSY.update("tron", memory="17GiB")) == ("Memory of tron", "GiB")
    # Tron's disk outlasts the horizon, but its workers' CPU lasts longer still.
    assert plot_first_limit(HARDENED.remove("solana", "ethereum")) == ("Disk space of worker-3 (tron)", "TB")


@pytest.mark.parametrize("text", ["7.68 TB", "480 GB", "14 PB", "5.5 TiB", "100 GiB", "512 MiB"])
def test_a_size_keeps_its_unit(text: str) -> None:
    assert humanize_size(parse_with_unit(text, "size")) == text


def test_the_form_shows_disks_as_typed_and_a_need_has_the_unit_of_its_disk() -> None:
    fields = {field.key: field.value for field in list_fields(HARDENED, [HARDENED["worker-1"]])}
    assert (fields["disk:nvme0n1"], fields["memory"]) == ("7.68 TB", "768 GiB")
    assert (humanize_size(2**40, like=7.68e12), humanize_size(1e12, like=2**41)) == ("1.1 TB", "931.3 GiB")


def test_only_dates_are_kept_on_one_line() -> None:
    markup = keep_dates_whole("<p>by 2027-06-14, not node-2027-06-14 or 2027-06-14T03:00</p>")
    assert re.findall('nowrap">([^<]+)<', markup) == ["2027-06-14"]


def test_a_copied_scenario_replaces_the_bundled_one(tmp_path: Path) -> None:
    for name in ("lose-zone.yaml", "mine.yaml"):
        (tmp_path / name).write_text("name: x\nhorizon: 5m\nfaults: [{at: 1m, fail: worker-1}]\n")
    scenarios = HARDENED.simulate(fail="worker-1", duration="1m", replicates=1).widget(tmp_path).scenarios
    assert [label for label in scenarios if label.startswith(("lose-zone", "mine"))] == [
        "lose-zone",
        "mine.yaml",
    ]
    assert scenarios["lose-zone"] == tmp_path / "lose-zone.yaml"


@pytest.mark.parametrize(("latency", "assumed"), [(None, {"us-east-1--dc-2", "dc-1--dc-2"}), ("9ms", set())])
def test_the_latency_to_a_copied_site_is_assumed_until_it_is_stated(latency, assumed) -> None:
    cluster = HARDENED.add_site("dc-2", like="dc-1", latency=latency)
    assert {link.name for link in cluster.links if not is_specified(link, "latency")} == assumed


def test_a_copied_site_has_the_rates_uplinks_and_links_of_the_original() -> None:
    cluster = HARDENED.add_site("dc-2", like="dc-1", network="10.43.0.0/24")
    for copy, original in (
        ("dc-2", "dc-1"),
        ("dc-2-isp-b", "isp-b"),
        ("dc-2--dc-2", "dc-1--dc-1"),
        ("us-east-1--dc-2", "us-east-1--dc-1"),
        ("dc-1--dc-2", "us-east-1--dc-1"),
    ):
        assert cluster[copy].reliability == HARDENED[original].reliability
    assert (cluster["dc-2"].network, cluster.machines_in("dc-2")) == ("10.43.0.0/24", ())
    for like in ("us-east-1", "worker-1"):
        with pytest.raises(meshlab.InputError):
            HARDENED.add_site("dc-2", like=like)
