"""The purchase schedule, right-sizing, cost by namespace and replica headroom, checked against arithmetic."""

import json
from datetime import date, timedelta

import numpy as np
import pandas as pd
import pytest
import yaml
from typer.testing import CliRunner

import meshlab
from fakes.priced_clusters import DAY, make_cloud, make_lab
from meshlab.commands.cli import app
from meshlab.model.scheduling import place
from support.losses import survives

JUNE, OCTOBER = date(2127, 6, 1), date(2127, 10, 1)
START = date(2127, 1, 1)
"""Far enough ahead that the planned workloads have not started when the tests run."""


def make_usage(columns, hours=241):
    return pd.DataFrame({"time": pd.date_range(end=DAY, periods=hours, freq="h"), **columns})


def test_each_order_has_its_dates_and_bill():
    cluster = make_lab(4).add_demand(at=JUNE, scale=2).add_workload("new", memory="6GiB", starts=OCTOBER)
    cluster = cluster.with_inputs(prices=[{"item": "lead-time-server", "price": "2 weeks"}])
    sizing = cluster.update("new", controller="job").size_workers(budget=330, on=START)
    schedule = sizing.schedule()
    assert schedule["needed_by"].dt.date.tolist() == [JUNE, OCTOBER]
    assert (schedule["needed_by"] - schedule["order_by"]).tolist() == 2 * [timedelta(14)]
    assert schedule["usd_per_month"].tolist() == [320, 360]
    assert (sizing.date, sizing.budget_date) == (JUNE, OCTOBER)
    assert sizing.fixed.size_workers(on=START).schedule().empty


def test_an_overdue_order_is_due_today():
    [order] = make_lab(6).size_workers(on=DAY).to_dict()["schedule"]["orders"]
    assert (order["order_by"], order["is_late"]) == (str(DAY), True)


def test_new_replicas_with_anti_affinity_get_nodes():
    cluster = make_lab(3).update("shop", memory="1GiB", anti_affinity=[{"topology": "node"}])
    assert len(cluster.add_demand(at=JUNE, scale=2).size_workers(on=START).fixed.workers) == 6


@pytest.mark.parametrize("build", [meshlab.starter, make_cloud])
def test_a_chain_node_gets_a_machine_that_lasts(build):
    cluster = build().add_workload("eth", role="ethereum", starts="2027-06-01")
    short, long = (cluster.size_workers(horizon, on=DAY).fixed.workload("eth") for horizon in ("6mo", "3y"))
    assert long.storage > short.storage + 1e12
    fixed = meshlab.load(cluster.size_workers(on=DAY).fixed.to_dict())
    fits = fixed.capacity(on="2028-12-01", samples=100).machines().loc[fixed.workload("eth").machines[0]]
    assert fits["fits"].all()


def test_rightsizing_keeps_the_peak_and_prices_the_removed_nodes(tmp_path):
    containers = [{"name": "app", "memory": "4.5GiB"}, {"name": "proxy", "memory": "1.5GiB"}]
    cluster = make_lab(8, workers=6).update("shop", object="Deployment/store", containers=containers)
    memory = np.full(241, 4.0)
    memory[3] = 8 * 1000 / 1024  # one spike, more than a week ago
    result = cluster.add_workload("other", memory="1GiB").rightsize(
        usage=make_usage(
            {
                f'shop memory {{container="{name}"}} (GiB)': share * memory
                for name, share in (("app", 0.75), ("proxy", 0.25))
            }
        ),
        on=DAY,
    )
    frame = result.to_frame()
    assert frame.loc["shop", "recommended_memory_gib"] * 1024 == pytest.approx(1150, abs=1)
    assert (frame.loc["shop", "memory_history_days"], frame.loc["other", "recommended_memory_gib"]) == (10, 1)
    assert (len(result.fixed.workers), result.saving_usd_per_month, survives(result.fixed)) == (2, 160, True)
    [patch] = (yaml.safe_load(path.read_text()) for path in result.export(tmp_path))
    requests = [
        container["resources"]["requests"] for container in patch["spec"]["template"]["spec"]["containers"]
    ]
    assert (patch["metadata"]["name"], requests) == ("store", [{"memory": "863Mi"}, {"memory": "288Mi"}])


@pytest.mark.parametrize(
    ("fields", "hours", "cores"), [({}, 241, 0.25), ({}, 2, 1), ({"max_replicas": 5}, 241, 1)]
)
def test_cpu_needs_history_and_no_autoscaler(fields, hours, cores):
    result = (
        make_lab(4)
        .update("shop", cores=1, **fields)
        .rightsize(usage=make_usage({"shop cpu (cores)": 1.0}, hours), on=DAY)
    )
    assert result.fixed.workload("shop").cores == cores


@pytest.mark.parametrize(
    ("fields", "kept"),
    [
        ({"anti_affinity": [{"topology": "node"}]}, 5),
        ({"storage": "1GiB", "machines": ["worker-3", "worker-4", "worker-5", "worker-6"]}, 4),
    ],
)
def test_savings_keep_the_nodes_that_rules_and_data_need(fields, kept):
    fixed = make_lab(4, workers=6).update("shop", memory="1GiB", **fields).rightsize().fixed
    assert (len(fixed.workers), place(fixed).running("shop")) == (kept, 4)


def test_savings_shrink_nodes_and_keep_volumes_in_their_zone():
    cluster = make_cloud(9).add_workload(
        "db", memory="1GiB", storage="9GiB", volume="zonal", machines="node-7"
    )
    fixed = meshlab.load(cluster.rightsize().fixed.to_dict())
    assert sorted(machine.zone[-1] for machine in fixed.workers) == list("abbc")
    assert {machine.cores for machine in fixed.workers} == {2}
    assert fixed.machine(*fixed.workload("db").machines).zone == "us-east-1b"


def test_no_node_is_removed_without_known_demand():
    assert make_lab(workers=6).remove("shop").rightsize().saving_usd_per_month == 0


def test_cost_by_namespace_adds_up():
    cluster = make_lab(3).add_workload(
        "db", namespace="idle", storage="100GiB", volume="zonal", storage_medium="gp3"
    )
    usd = cluster.cost(by="namespace", samples=100).to_frame()["usd_per_month"]
    shop_usd = 3 * 20 * 6 / (16 - 484 / 1024)
    assert usd.to_dict() == pytest.approx(
        {"default": shop_usd, "idle (namespace)": 8, "idle": 120 - shop_usd, "shared": 120}
    )
    assert usd.sum() == pytest.approx(cluster.cost(samples=100).total_usd_per_month)


def test_spot_costs_at_most_the_on_demand_price():
    cluster = make_cloud(labels={"eks.amazonaws.com/capacityType": "SPOT"})
    frame = cluster.cost(samples=200).to_frame()
    assert (
        frame.loc["EC2 m6i.xlarge, spot", "p95_usd_per_month"] < frame.loc["EC2 m6i.xlarge", "usd_per_month"]
    )
    frame = cluster.cost(
        prices=[{"item": "m6i.xlarge-spot", "price": "50 USD/month"}], samples=200
    ).to_frame()
    assert frame.loc["EC2 m6i.xlarge, spot", "usd_per_month"] == pytest.approx(150)


@pytest.mark.parametrize(
    "row",
    [
        {"price": "$12", "unit": "EUR/month"},
        {"price": "€12", "unit": "USD/month"},
        {"price": "$12/month", "currency": "EUR"},
    ],
)
def test_two_currencies_in_a_row_are_an_error(row):
    with pytest.raises(meshlab.InputError, match="one currency"):
        make_lab().with_inputs(prices=[{"item": "EUR", "price": "1.1 USD"}, {"item": "omni", **row}])


@pytest.mark.parametrize("method", ["size_workers", "rightsize", "capacity", "report", "explore"])
def test_a_horizon_in_minutes_suggests_months(method):
    with pytest.raises(meshlab.InputError, match="12mo"):
        getattr(make_lab(), method)(horizon="12m")


def test_a_node_without_a_series_is_named():
    usage = make_usage({f"worker-{n} memory (GiB)": np.linspace(7, 7.5, 241) for n in (1, 2)})
    result = make_lab(1).with_inputs(usage=usage).size_workers(on=DAY).to_dict()
    assert result["unmeasured_nodes"] == ["worker-3"] and "at the latest" in result["answer"]


def test_sample_usage_is_not_called_measured():
    result = meshlab.starter().capacity(samples=100)
    labels = {*result.to_frame()["growth_basis"], *result.headroom.basis}
    assert "synthetic" in labels and "measured" not in labels


@pytest.mark.parametrize(
    ("fields", "expected"), [({}, [5, 3]), ({"replicas": 5}, [1, 0]), ({"host_ports": ["80"]}, [2, 2])]
)
def test_headroom_counts_further_replicas(fields, expected):
    assert make_lab(1).update("shop", **fields).headroom("shop").to_frame().loc["shop"].tolist() == expected


@pytest.mark.parametrize(
    "command", ["capacity --budget 800", "cost", "cost --by workload", "rightsize", "headroom"]
)
def test_commands_open_with_the_answer_on_one_screen(command):
    arguments = [*command.split(), "starter"]
    text = CliRunner().invoke(app, arguments, env={"COLUMNS": "120"}).stdout
    answer = json.loads(CliRunner().invoke(app, [*arguments, "--json"]).stdout)["answer"]
    assert " ".join(text.split()).startswith(answer if isinstance(answer, str) else answer[0])
    assert len(text.splitlines()) <= 25
