"""Every displayed table is a frame, and a headline states what invalidates its answer."""

import html
import importlib
import pickle
import pkgutil
import re
from datetime import date
from functools import cached_property

import pandas as pd
import pytest

import meshlab
import meshlab.api
from meshlab.api.result import NotApplicable, Result, Table, as_warnings
from meshlab.base.messages.warning_note import WarningNote
from meshlab.base.units import humanize_duration
from meshlab.capacity.forecast.exhaustion import describe_unknown_storage, find_unknown_storage
from meshlab.commands.screen import format_result
from meshlab.model.dependencies.operator_access import ACCESS_LOST
from meshlab.review.blockers import list_blockers

DAY = "2026-12-01"
REFERENCE = meshlab.reference()
STARTER = meshlab.starter()
OUTDATED = REFERENCE.update("ethereum", image="ethereum/client-go:v1.13.0")
ETHEREUM = meshlab.load("hardened").remove("solana").remove("tron")
HOODI = ETHEREUM.update("ethereum", chain_network="hoodi")
SIZE = {"workload": "ethereum", "quantity": "size", "value": 300, "unit": "GB"}
GROWTH = {"workload": "ethereum", "quantity": "growth", "value": 1, "unit": "GB/day"}
ABOUT_SERVICE = {
    "availability": lambda c: c.availability("ethereum"),
    "objective": lambda c: c.availability("ethereum", objective=0.999),
    "chains": lambda c: c.chains(),
    "check": lambda c: c.check(against=c),
    "compare": lambda c: meshlab.compare({"a": c, "b": STARTER}, objective=0.999, samples=200),
    "explore": lambda c: c.explore(masters=3, samples=200),
    "fail": lambda c: c.fail("master-1"),
    "latency": lambda c: c.latency(samples=200),
    "simulate": lambda c: c.simulate(fail="master-1", duration="1m", replicates=1),
    "sweep": lambda c: c.sweep("master-1", lambda d: d.fail(), fails=["1/y", "2/y"]),
}
ABOUT_OTHER_THINGS = {
    "advise": lambda c: c.advise("master-1"),
    "another service": lambda c: c.availability("tron"),
    "capacity": lambda c: c.capacity(samples=200),
    "compare without chains": lambda c: meshlab.compare({"a": STARTER, "b": STARTER}, samples=200),
    "cost": lambda c: c.cost(samples=200),
    "headroom": lambda c: STARTER.headroom("api"),
    "plan": lambda c: meshlab.load("hardened").plan(),
    "review": lambda c: c.review(),
    "round trip": lambda c: c.latency("worker-2", "master-1", samples=200),
    "scenario latency": lambda c: c.latency(scenario="lose-master", samples=200, replicates=1),
    "size_workers": lambda c: c.size_workers(),
}
QUESTIONS = ABOUT_SERVICE | ABOUT_OTHER_THINGS


@pytest.fixture(scope="module", params=QUESTIONS)
def answer(request):
    return request.param, QUESTIONS[request.param](OUTDATED)


@pytest.fixture(scope="module")
def markup(answer):
    _, result = answer
    return result._repr_html_()


def list_subclasses(base):
    return [found for child in base.__subclasses__() for found in (child, *list_subclasses(child))]


def test_every_result_class_has_a_public_method_for_its_table():
    for module in pkgutil.walk_packages(meshlab.api.__path__, "meshlab.api."):
        importlib.import_module(module.name)
    for cls in list_subclasses(Result):
        if isinstance(cls._displayed_frame_method, cached_property):
            continue  # it depends on the answer, so the next test checks it
        assert not cls._displayed_frame_method.startswith("_") and callable(
            getattr(cls, cls._displayed_frame_method)
        ), cls


def test_the_display_names_a_frame_with_the_same_rows(answer, markup):
    question, result = answer
    [method] = re.findall(r"<small>.*? \.(\w+)\(\)</small>", markup)
    frame, shown = getattr(result, method)(), result._display_frame()
    rows = result._split_rows()
    assert len(rows.shown) + len(rows.folded) == len(shown) <= markup.count("<tr>")
    assert not frame.select_dtypes(["number", "bool"]).empty
    if question.startswith("compare"):  # it has a column for each design
        assert list(shown) == list(frame.index.unique("design"))
    elif question == "scenario latency":  # it shortens its labels
        assert len(frame) == len(shown)
    else:
        assert sorted(frame.index) == sorted(shown.index)


def test_a_displayed_result_can_be_pickled(answer):
    _, result = answer
    text = str(result)
    assert str(pickle.loads(pickle.dumps(result))) == text


def test_no_display_shows_a_backtick_or_an_exponent(answer, markup):
    _, result = answer
    text = re.sub("<[^>]+>", " ", markup)
    assert "`" not in text and not re.search(r"\de[-+]\d", text + repr(result))


def test_every_warning_is_outside_the_folds(answer, markup):
    _, result = answer
    shown = re.sub("<details>.*?</details>", "", markup, flags=re.DOTALL)
    text = html.unescape(re.sub("<[^>]+>", "", shown))
    warnings = [note for note in result.notes if isinstance(note, WarningNote)]
    assert [note for note in warnings if note.replace("`", "")[:40] not in text] == []


def test_a_review_error_heads_only_the_answers_that_it_invalidates(answer):
    question, result = answer
    assert ("chain-client-too-old" in result.title) == (question in ABOUT_SERVICE)


def test_a_fork_blocks_from_its_day_and_reaches_dependent_services():
    cluster = HOODI.update("ethereum", consensus_image="sigp/lighthouse:v8.3.3")
    cluster = cluster.add_workload("indexer", needs=["ethereum"])
    assert not list_blockers(cluster, day=date(2026, 12, 14))
    [blocker] = list_blockers(cluster, ["indexer"], date(2026, 12, 15))
    assert blocker.rule in cluster.chains(on="2026-12-15").title


def test_an_error_that_stops_no_service_is_no_blocker():
    assert REFERENCE.review().findings[0].severity == "error" and not list_blockers(REFERENCE)


def test_an_unknown_size_never_holds():
    sizing, capacity = HOODI.size_workers(on=DAY), HOODI.capacity(on=DAY, samples=200)
    check, comparison = HOODI.check(on=DAY), meshlab.compare({"hoodi": HOODI})
    assert (
        sizing.status == capacity.headroom.status == comparison.to_frame()["n_plus_one"].item() == "unknown"
    )
    assert check.to_frame().loc["capacity", "after"] != "holds"
    for result in (sizing, capacity, check, comparison):
        assert describe_unknown_storage(HOODI) in result.title


def test_an_unknown_size_leaves_the_first_limit_of_a_chain_open():
    """The title of `chains` is about losses, which the size does not affect. Only a column is in doubt."""
    chains = HOODI.chains(on=DAY)
    warning = f"{describe_unknown_storage(HOODI)}."
    assert warning in [note for note in chains.notes if isinstance(note, WarningNote)]
    cell = chains._display_frame().loc["ethereum", "runs out first"]
    assert "or earlier" in cell or "unknown" in cell


def test_the_advised_rows_make_the_size_known():
    assert find_unknown_storage(HOODI.with_inputs(growth=[SIZE])) == {"ethereum": "data growth"}
    rated = HOODI.update("ethereum", requests_per_second=100, max_requests_per_second=1000)
    assert rated.size_workers(on=DAY).status == "unknown"
    assert rated.with_inputs(growth=[SIZE, GROWTH]).size_workers(on=DAY).status in ("holds", "no-growth-data")


def test_an_unknown_load_never_holds_before_or_after_more_demand():
    cluster = meshlab.load(ETHEREUM.to_dict() | {"demand": [{"at": "2026-12-10", "scale": 2}]})
    statuses = [cluster.size_workers(horizon, on=DAY).status for horizon in ("5d", "1mo")]
    assert statuses == ["unknown", "unknown"]


def test_the_forecast_follows_the_stated_growth():
    capacity = HOODI.with_inputs(growth=[SIZE, GROWTH]).capacity(
        horizon="100d", growth=2, on=DAY, samples=200
    )
    forecast = capacity.forecast()
    assert list(forecast) == ["date", "component", "resource", "p10", "p50", "p90", "limit"]
    disk = forecast.query("component == 'worker-2' and resource == 'disk space'")
    assert (disk["date"] - pd.Timestamp(DAY)).dt.days.tolist() == [0, 30, 60, 90, 100]
    assert (disk["p50"] / 1e9).tolist() == pytest.approx([300, 360, 420, 480, 500])


class FoldedTable(Table):
    def _fold_rows(self, frame):
        return ["" if count else "idle row" for count in frame["count"]]


def test_notes_are_folded_but_warnings_are_not():
    table = Table("title", pd.DataFrame({"a": [1]}), ["remark"] * 5 + as_warnings(["danger"] * 4))
    shown, folded = table._repr_html_().split("<details>")
    assert [(text.count("danger"), text.count("remark")) for text in (repr(table), shown, folded)] == [
        (4, 0),
        (4, 0),
        (0, 5),
    ]


def test_folded_rows_are_counted_and_stay_in_the_frame():
    table = FoldedTable("title", pd.DataFrame({"count": [0, 3, 0]}, index=["aaa", "bbb", "ccc"]))
    shown, folded = table._repr_html_().split("<details>")
    for text in (repr(table), shown, format_result(table, verbose=False)):
        assert re.findall("aaa|bbb|ccc", text) == ["bbb"]
    assert re.findall("aaa|bbb|ccc", folded) == ["aaa", "ccc"]
    assert "2 idle rows" in folded and "2 idle rows" in repr(table)
    assert len(table.to_frame()) == 3 and "ccc" in format_result(table, verbose=True)


def test_a_message_shows_code_and_escapes_the_rest():
    markup = Table("title", pd.DataFrame({"fix": ["set `<b>` on <i>"]}))._repr_html_()
    assert "set <code>&lt;b&gt;</code> on &lt;i&gt;" in markup


def test_numbers_have_no_exponent():
    frame = pd.DataFrame({"a": [1e9], "b": [1.234e-6], "c": [99.99], "d": [float("inf")]})
    assert repr(Table("title", frame)).splitlines()[3].split() == [
        "0",
        "1,000,000,000",
        "0.00000123",
        "100",
        "∞",
    ]


def test_durations_are_shown_with_their_unit():
    frame = pd.DataFrame({"down_s": [1284.2], "left_days": [1461], "max_per_s": [1284.2]})
    row = repr(Table("title", frame)).splitlines()[3]
    assert " ".join(row.split()) == "0 21 min 24 s 4.0 y 1,284"


def test_duration_columns_have_the_format_of_all_other_texts():
    frame = pd.DataFrame({"a_s": [4.35 * 3600], "b_s": [7199], "c_days": [364], "d_days": [978]})
    row = repr(Table("title", frame)).splitlines()[3]
    assert " ".join(row.split()) == "0 4.35 h 2 h 364 d 978 d"


def test_a_review_ends_with_its_passed_checks():
    findings = REFERENCE.review().findings
    passed = [finding.is_passed for finding in findings]
    assert any(passed) and passed == sorted(passed)
    assert list(dict.fromkeys(finding.severity for finding in findings)) == ["error", "warning", "info"]


def test_an_omni_outage_stops_kubectl():
    state = REFERENCE.fail("omni")
    assert set(state.lost_access) == {"management", "kubernetes-api"} and ACCESS_LOST in state.title
    assert list(state.to_frame()) == ["state", "serving", "tolerates"]
    assert not REFERENCE.fail("master-1").lost_access


def test_a_sweep_shows_the_rows_that_change_first():
    sweep = REFERENCE.sweep("worker-3", lambda design: design.availability(), fails=["1/y", "5/y", "9/y"])
    frame, shown = sweep.to_frame(), sweep._display_frame()
    counts = frame.astype(str).groupby(level=1).nunique().max(axis=1)
    changes = list(counts[shown.index.get_level_values(1)] > 1)
    assert changes == sorted(changes, reverse=True) and set(changes) == {True, False}
    assert list(shown.index) != list(frame.index) and shown.sort_index().equals(frame.sort_index())


def test_the_notes_of_a_sweep_name_the_values_that_they_hold_for():
    def measure(design):
        return Table("", pd.DataFrame({"n": [1]}), ["always", f"{design.machine('worker-1').cores:g} cores"])

    always, first, second = REFERENCE.sweep("worker-1", measure, cores=[64, 96]).notes
    assert always == "always"
    assert "cores=64" in first and "cores=96" not in first and "cores=96" in second


def test_a_review_shows_every_error_and_warning_and_folds_the_rest():
    review = REFERENCE.review()
    rows = review._split_rows()
    serious = [finding for finding in review if finding.severity != "info"]
    assert list(rows.shown.index) == [finding.rule for finding in serious]
    assert set(rows.folded["severity"]) == {"info"}
    assert all(finding.message in repr(review) for finding in serious)


def list_shown(result):
    return list(result._split_rows().shown.index)


def test_a_service_with_two_clients_has_one_row():
    first, second = ETHEREUM.workload("ethereum").machines
    cluster = ETHEREUM.update("ethereum", machines=[first], replicas=1)
    cluster = cluster.add_workload("second", role="ethereum", client="reth", machines=[second])
    outage = cluster.simulate(fail=first, duration="20m", replicates=1)
    for result in (cluster.chains(), cluster.fail(first), cluster.availability(), outage):
        assert list_shown(result) == ["ethereum"]
        assert "second" in result.to_frame().index and "second" not in result.title


def test_a_failure_shows_the_chains_first_and_folds_what_it_leaves_alone():
    assert list_shown(meshlab.load("hardened").fail("master-1", "worker-3")) == ["tron", "etcd", "vault"]


def test_a_bill_shows_what_has_no_price_and_folds_amounts_under_a_dollar():
    cost = REFERENCE.cost(samples=200)
    usd = cost.to_frame()["usd_per_month"]
    assert (usd < 1).any() and usd.isna().any()
    assert not (usd[list_shown(cost)] < 1).any() and set(usd[usd.isna()].index) <= set(list_shown(cost))


def test_a_cluster_without_chains_has_no_requests_to_plot():
    assert isinstance(STARTER.simulate(fail=STARTER.workers[0], replicates=1).plot_requests(), NotApplicable)


def test_the_time_to_recover_counts_from_the_first_failed_request():
    early, late = (
        ETHEREUM.simulate(fail="worker-2", at=at, duration="20m", replicates=1) for at in ("1m", "2h")
    )
    for outage in (early, late):
        [run] = outage._courses["ethereum"].runs
        assert 0 < run.failing_s < 120
        assert run.recovered_s - run.failing_s == pytest.approx(outage.scenario.faults[0].at)


@pytest.fixture(scope="module")
def comparison():
    single = ETHEREUM.update("ethereum", machines=["worker-2"], replicas=1)
    spare = ETHEREUM.add_machine("spare", like="worker-3")
    return meshlab.compare({"single": single, "spare": spare, "pair": ETHEREUM}, samples=100)


def test_a_comparison_names_the_cheapest_of_the_designs_that_lose_least(comparison):
    bills = comparison.to_frame()["usd_per_month"]
    assert re.findall('"(\\w+)"', comparison.title) == ["pair", "single"]
    assert f"{bills['pair'] - bills['single']:,.0f} USD more" in comparison.title


def test_a_comparison_marks_what_differs_and_folds_what_does_not(comparison):
    rows = comparison._split_rows()
    marks = rows.shown.map(lambda text: text[0] if text[0] in "●▲◆" else "")
    assert list(marks.loc["failed requests"]) == ["", "●", "●"]
    assert list(marks.loc["cost (USD/month)"]) == ["", "▲", "▲"]
    assert list(marks.loc["machines"]) == ["", "◆", ""]
    assert list(marks.loc["p99, slowest chain"]) == ["", "", ""]


def test_the_plot_of_a_comparison_has_the_figures_of_its_frame(comparison):
    frame = comparison.to_frame()
    columns = ("failed_request_fraction", "chain_p99_ms", "usd_per_month")
    for axes, column in zip(comparison.plot().axes, columns, strict=True):
        assert [bar.get_width() for bar in axes.patches] == pytest.approx(list(frame[column]))


def test_the_risk_of_a_lasting_overload_is_a_warning():
    busy = ETHEREUM.update(
        "ethereum", requests_per_second=1200, max_requests_per_second=1000, request_retries=3
    )
    for result in (busy.fail(), busy.chains().latency(), busy.latency(request="ethereum", samples=200)):
        [note] = [note for note in result.notes if "`simulate`" in note and "retries" in note]
        assert isinstance(note, WarningNote)


def test_the_odd_timeout_is_in_the_data_but_not_in_the_headline():
    slow = ETHEREUM.update(
        "ethereum",
        requests_per_second=30,
        max_requests_per_second=120,
        request_timeout="30s",
        service_time={"median": "25ms", "p99": "900ms"},
    )
    state = slow.fail("master-1")
    assert 0 < state.requests["ethereum"].failed_fraction < 1e-5
    assert "%" not in state.title


def test_short_failures_that_are_hours_apart_are_not_reported_as_one():
    faults = [{"at": at, "fail": "worker-2", "for": "20m"} for at in ("1m", "6h")]
    outage = ETHEREUM.simulate({"name": "twice", "horizon": "8h", "faults": faults}, replicates=1)
    row = outage.to_frame().loc["ethereum"]
    assert 0 < row.degraded_p50_s < 240 < 5 * 3600 < row.recovered_at_p50_s
    assert humanize_duration(row.degraded_p50_s) in outage.title
