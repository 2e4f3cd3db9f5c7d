"""Forecasts from measured series, checked against dates that follow from arithmetic."""

import json

import numpy as np
import pytest
from shop_cluster import (
    DAY,
    DAYS,
    EXPECTED_DAYS,
    GIB,
    TIMES,
    analyse_capacity,
    days_left,
    make_exporter_series,
    make_frame,
    shop,
)
from typer.testing import CliRunner

from meshlab.capacity.usage.trend import fit_trend
from meshlab.commands.cli import app
from meshlab.model import InputError

MONTH = np.arange(30 * 24 + 1) / 24


@pytest.mark.parametrize(
    ("extra", "pattern", "level"),
    [
        (0, "steady", 160),
        (20 * np.sin(2 * np.pi * MONTH), "steady", 180),
        (-30 * (MONTH % 7 < 2), "weekly", 160),
        (50 * ((MONTH + 1) / 7 % 1), "sawtooth", 210),
        (-60 * (MONTH > 20.3), "steady", 100),
        (60 * (MONTH > 29.5), "steady", 220),
        (300 * (MONTH == 29.5), "steady", 160),
    ],
    ids=["line", "daily", "weekly", "pruned", "clean-up", "recent-jump", "spike"],
)
def test_cycles_and_events_do_not_distort_growth(extra, pattern, level):
    values = 100 + 2 * MONTH + extra + np.random.default_rng(0).normal(0, 0.2, len(MONTH))
    scraped = (MONTH < 9.4) | (MONTH > 11.1)
    trend = fit_trend(MONTH[scraped] * 86_400, values[scraped])
    assert (trend.pattern, trend.level, trend.slope) == (
        pattern,
        pytest.approx(level, abs=3),
        pytest.approx(2, rel=0.05),
    )


def test_growth_resumes_when_pruning_stops():
    values = 100 + 10 * np.where(MONTH < 18, MONTH % 3, MONTH - 18)
    assert fit_trend(MONTH * 86_400, values).slope == pytest.approx(10, rel=0.01)


def test_command_uses_measured_usage_and_limits(tmp_path):
    result = [
        {"metric": m, "values": list(zip(TIMES, map(str, v), strict=True))} for m, v in make_exporter_series()
    ]
    (tmp_path / "a.json").write_text(json.dumps({"status": "success", "data": {"result": result[::2]}}))
    (tmp_path / "b.json").write_text(json.dumps(result[1::2]))
    arguments = ["capacity", shop().save(tmp_path / "shop.yaml"), "--usage", *sorted(tmp_path.glob("*.json"))]
    arguments = [*map(str, arguments), "--on", str(DAY), "--samples", "200"]
    output = json.loads(CliRunner().invoke(app, [*arguments, "--json"]).stdout)
    days = {(r["subject"], r["resource"]): r["days_left"]["mid"] for r in output["resources"]}
    assert {key: days[key] for key in EXPECTED_DAYS} == pytest.approx(EXPECTED_DAYS, rel=0.01)
    use = {(r["component"], r["resource"]): (r["requested"], r["peak"]) for r in output["usage"]}
    assert use["web", "memory"] == (3 * GIB, 2 * GIB)
    assert use["web", "cores"] == pytest.approx((0.5, 0.25))
    headroom, limit = output["headroom"], output["headroom"]["first_limit"]
    assert headroom["days"] == pytest.approx(150, abs=1)  # three pods of 5 GiB fill a node
    assert {pool["name"]: pool["date"] for pool in headroom["pools"]}[headroom["pool"]] == headroom["date"]
    assert (limit["days"], limit["limited_by"]) == (pytest.approx(100, abs=1), "growth")  # the volume
    answer, _, details = CliRunner().invoke(app, arguments).stdout.partition("\n")
    assert answer.index("data-db-0") < answer.index(limit["date"])
    assert headroom["date"] in details


@pytest.mark.parametrize(
    ("header", "row"),
    [
        ("time,db disk (GB)", "2026-03-{day},{gb}"),
        ("date,pvc,size,used", "2026-03-{day},data-db-0,400GB,{gb}GB"),
        ("date,db_volume_used_gb", "2026-03-{day},{gb}"),
        ('sep=,\n"Time","db storage"', "2026-03-{day} 00:00:00,{gb} GB"),
        ("Date;Workload;Resource;Value;Unit", "{day}.03.2026;DB;disk;{gb},0;gb"),
        ("timestamp,pvc,used_bytes", "03/{day}/2026,data-db-0,{gb}e9"),
        ('Time,"{persistentvolumeclaim=""data-db-0""}"', "2026-03-{day}T01:00+01:00,{gb}000000000"),
        ("time\tdb disk %", "{day} Mar 2026\t{percent}"),
    ],
)
def test_table_layouts_give_the_same_date(tmp_path, header, row):
    rows = [row.format(day=day, gb=238 + 2 * day, percent=(238 + 2 * day) / 4) for day in range(31, 10, -1)]
    (tmp_path / "export.csv").write_text("\n".join([header, *rows]))
    output = days_left(analyse_capacity(usage=tmp_path / "export.csv"))
    assert [days for (name, _), days in output.items() if name == "db"] == [pytest.approx(50, abs=0.1)]


def test_bad_samples_are_reported_by_line(tmp_path):
    (tmp_path / "u.csv").write_text("time,db disk (GB)\n2026-03-01,1\n2026-03-02,full\n2026-03-03,-4\n")
    with pytest.raises(InputError) as error:
        analyse_capacity(usage=tmp_path / "u.csv")
    assert [problem.line for problem in error.value.problems] == [3, 4]


@pytest.mark.parametrize(
    "name",
    [
        "wk-9 memory (GiB)",
        "wk-1 memory",
        "wk-1 cpu",
        "web-admin memory (GiB)",
        "web (GiB)",
        "web memory requests (GiB)",
    ],
)
def test_an_unclear_series_is_named_and_not_used(name):
    result = analyse_capacity(usage=make_frame({"db disk (GB)": 300 + DAYS, name: 50 + DAYS}))
    assert list(result.usage().index) == [("db", "volume")]
    assert any(name in note for note in result.notes)


def test_a_short_history_is_not_extrapolated():
    result = analyse_capacity(usage=make_frame({"etcd (GB)": 2 + 0.01 * DAYS}).tail(48))
    assert result.usage()["pattern"].tolist() == ["too-short"]
    assert not days_left(result)
    assert any("93 %" in note for note in result.notes)


def test_resize_keeps_measurements_but_replaces_limit():
    cluster = shop().with_inputs(
        usage=make_frame({"db disk (GB)": 300 + 2 * DAYS, "db disk capacity (GB)": 380})
    )
    assert days_left(analyse_capacity(cluster))["db", "volume"] == pytest.approx(40, abs=0.1)
    assert days_left(analyse_capacity(cluster.update("db", storage="1TB")))["db", "volume"] == pytest.approx(
        350, abs=0.1
    )
    assert analyse_capacity(cluster.remove("db")).usage().empty


def test_shared_file_system_is_not_counted_per_volume():
    cluster = shop().update("db", volume="local", storage="10GB", replicas=2, machines=["wk-1"])
    result = analyse_capacity(
        cluster, usage=make_frame({"pvc": "data-db-0", "used (GB)": 300 + DAYS, "capacity (GB)": 500})
    )
    assert result.fits is not False
    assert days_left(result)["db", "volume data-db-0"] == pytest.approx(200, abs=0.1)


def test_the_plot_shows_history_interval_and_limit():
    [axes] = analyse_capacity(usage=make_frame({"db disk (GB)": 301 + 2 * DAYS})).plot().axes
    history, forecast, limit = (line.get_ydata() for line in axes.lines)
    assert (history[-1], forecast[0], limit[0]) == pytest.approx(np.array([301e9, 301e9, 400e9]) / GIB)
    assert len(axes.collections) == 1 and "2026-05-19" in axes.get_title("left")
