"""Measured errors, p99 and invoices stand beside the predictions."""

import math
from functools import cache

import numpy as np
import pandas as pd
import pytest

import meshlab
from support.hosted import add_candidate, build_hosted_cluster

TIMES = pd.date_range("2026-10-01", periods=360, freq="6h")
ONE_OUTAGE = np.where(np.arange(len(TIMES)) < 9, 600.0, 0.0)


@cache
def build_cluster():
    return build_hosted_cluster().update("ethereum", requests_per_second=600, max_requests_per_second=2000)


def measure(columns):
    usage = {f"ethereum {name}": values for name, values in ({"requests (req/s)": 600} | columns).items()}
    return build_cluster().with_inputs(usage=pd.DataFrame(usage, index=TIMES))


def get_row(cluster):
    return cluster.chains().to_frame().loc["ethereum"]


def invoice(*rows, month="2026-11"):
    return [{"month": month, "item": item, "usd": usd} for item, usd in rows]


def get_bill(cluster):
    return cluster.cost(samples=200).to_frame()


@pytest.mark.parametrize(
    ("columns", "fraction", "p99_ms", "advice"),
    [
        ({"errors (req/s)": 0, "p99 (s)": 0.035}, 0, 35, ""),
        ({"errors (%)": 0.03, "p99": "300 ms"}, 0.0003, 300, "`service-time`"),
        ({"errors (req/min)": 720}, 0.02, math.nan, "`max-requests-per-second` or `request-timeout`"),
        (
            {"errors (req/s)": ONE_OUTAGE},
            0.025,
            math.nan,
            "the failure rates, first `software-faults` of ethereum",
        ),
    ],
)
def test_a_measurement_outside_its_range_names_an_input(columns, fraction, p99_ms, advice):
    row = get_row(measure(columns))
    measured = (row["measured_failed_fraction"], row["measured_p99_ms"])
    assert measured == pytest.approx((fraction, p99_ms), nan_ok=True)
    assert row["input_to_correct"] == advice


def test_errors_and_p99_are_weighted_by_the_requests():
    is_peak = np.arange(len(TIMES)) % 4 == 0
    columns = {"requests (req/s)": (700, 100), "errors (req/s)": (10, 0), "p99 (ms)": (90, 30)}
    row = get_row(measure({name: np.where(is_peak, *values) for name, values in columns.items()}))
    assert (row["measured_failed_fraction"], row["measured_p99_ms"]) == pytest.approx((0.01, 90))


def test_correcting_the_named_input_brings_the_prediction_into_range():
    cluster = measure({"p99 (ms)": 70})
    assert get_row(cluster)["input_to_correct"] == "`service-time`"
    assert (
        get_row(cluster.update("ethereum", service_time={"median": "5ms", "p99": "70ms"}))["input_to_correct"]
        == ""
    )


def test_measurements_follow_a_rename_but_not_a_move(tmp_path):
    cluster = measure({"p99 (ms)": 70})
    cluster.update("worker-2", name="old").save(tmp_path / "cluster.yaml")
    assert get_row(meshlab.load(tmp_path / "cluster.yaml"))["measured_p99_ms"] == 70
    moved = cluster.add_machine("new", like="worker-2").update("ethereum", machines=["new", "worker-5"])
    assert "measured_p99_ms" not in get_row(moved)


@pytest.mark.parametrize(
    ("column", "reason"), [("errors (req/s)", "need the chain's requests"), ("p99", "unit")]
)
def test_a_measurement_that_cannot_be_judged_is_refused(column, reason):
    with pytest.raises(meshlab.InputError, match=reason):
        build_cluster().with_inputs(usage=pd.DataFrame({f"ethereum {column}": 3}, index=TIMES))


def test_each_invoiced_item_is_judged_against_its_part_of_the_bill():
    rows = invoice(
        ("worker-2", 500),
        ("worker-5", 700),
        ("worker-5", -80),
        ("EC2", 829),
        ("EBS gp3", 60),
        ("support", 99),
    )
    bill = get_bill(build_cluster().with_inputs(invoices=rows)).dropna(subset="invoiced_usd_per_month")
    machines = "machines worker-2 and worker-5"
    assert bill["invoiced_usd_per_month"].to_dict() == {
        machines: 1120,
        "EC2 m6i.2xlarge": 829,
        "EBS gp3": 60,
        "support": 99,
    }
    advice = bill["input_to_correct"]
    assert "`monthly-cost`" in advice[machines] and "gp3 in your prices" in advice["EBS gp3"]
    assert advice["support"] and not advice["EC2 m6i.2xlarge"]


AWS_USD = 30 * 24 * 3 * (0.384 + 0.005) + 39.5 + 4.5


@pytest.mark.parametrize(
    ("item", "usd"),
    [
        ("AWS", AWS_USD),
        ("Amazon Web Services, Inc.", AWS_USD),
        ("us-east-1", AWS_USD),
        ("AWS EC2", 30 * 24 * 3 * 0.384),
        ("DC 1", 2 * 500),
        ("tyo", 500 + 50),
        ("ACME", 3 * 500 + 50),
        ("Acme Hosting GmbH", 3 * 500 + 50),
        ("AWS support", 0),
    ],
)
def test_an_invoice_can_name_a_provider_or_a_site(item, usd):
    cluster = add_candidate(build_cluster()).add_machine("far", like="worker-2", site="tyo", monthly_cost=500)
    [checked] = cluster.with_inputs(invoices=invoice((item, 1))).cost(samples=200).to_dict()["invoices"]
    assert (checked["predicted"] or {}).get("mid", 0) == pytest.approx(usd, rel=0.02)


def test_a_total_is_judged_without_depreciation_and_by_the_length_of_its_month():
    cluster = build_cluster().update("worker-2", purchase_cost=48_000).update("omni", monthly_cost=100)
    february_usd = 1_000 + 100 + 28 * 24 * 3 * (0.384 + 0.005) + 39.5 + 4.5
    bill = get_bill(cluster.with_inputs(invoices=invoice(("total", february_usd), month="2026-02")))
    assert bill.loc["total", "input_to_correct"] == ""


def test_invoices_are_saved_and_a_later_table_replaces_a_month(tmp_path):
    earlier = [*invoice(("worker-2", 400), month="2026-10"), *invoice(("worker-2", 1))]
    cluster = build_cluster().with_inputs(invoices=earlier).with_inputs(invoices=invoice(("worker-2", 600)))
    cluster.save(tmp_path / "cluster.yaml")
    assert get_bill(meshlab.load(tmp_path / "cluster.yaml"))["invoiced_usd_per_month"].sum() == 500


@pytest.mark.parametrize(
    ("row", "message"),
    [
        ("2026-11,EC2,80 EUR", "convert the price to USD"),
        ("soon,EC2,80", "not a date"),
        ("2026-11,,80", "`item`"),
    ],
)
def test_an_invalid_invoice_names_its_line(tmp_path, row, message):
    (tmp_path / "invoices.csv").write_text(f"month,item,usd\n{row}\n")
    with pytest.raises(meshlab.InputError, match=rf"invoices.csv:2.*{message}"):
        build_cluster().with_inputs(invoices=tmp_path / "invoices.csv")
