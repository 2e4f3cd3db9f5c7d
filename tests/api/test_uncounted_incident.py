"""An incident whose evidence is only logs: the disk of one replica fills, and a proxy logs 504s meanwhile."""

from __future__ import annotations

import pytest

import meshlab
from meshlab.commands.incidents.printing import format_diagnosis
from meshlab.incident.record import Incident
from meshlab.incident.store.templates import build_templates
from meshlab.model import InputError

pytestmark = pytest.mark.usefixtures("few_replicates", "without_figures")

OUTAGE = range(14 * 60, 41 * 60)
"""The seconds after 02:00 in which the first replica is down."""
STOP = "Low disk space. Gracefully shutting down Geth to prevent database corruption. available=1.92GiB path=/data/geth"


def format_clock(second):
    return f"02:{second // 60:02}:{second % 60:02}"


def build_geth_log(outage=range(0)):
    lines = []
    for second in range(0, 3600, 12):
        time = f"[11-29|{format_clock(second)}.000]"
        if second in outage[:1]:
            lines += [f"ERROR{time} {STOP}", f"INFO {time} Got interrupt, shutting down..."]
        elif second not in outage:
            block = f"number={26_100_000 + second // 12:,} hash=ab12cd..ef3456 blocks=1 txs=170"
            lines.append(f"INFO {time} Imported new potential chain segment     {block}")
    return "\n".join(lines) + "\n"


def build_proxy_log(answers):
    return "".join(
        f"2026-11-29T{format_clock(second)}+00:00 lb1 haproxy[811]: 198.51.100.7:40000"
        f' [29/Nov/2026:{format_clock(second)}.000] rpc ethereum/b {answer} 9/9/1/1/0 0/0 "POST / HTTP/1.1"\n'
        for second, answer in answers.items()
    )


@pytest.fixture(scope="module")
def evidence(tmp_path_factory):
    folder = tmp_path_factory.mktemp("evidence")
    answers = dict.fromkeys(range(0, 3600, 2), "0/0/1/12/13 200 412 - - ----")
    answers |= dict.fromkeys(OUTAGE[::4], "0/0/1/-1/30001 504 198 - - sH--")
    (folder / "haproxy.log").write_text(build_proxy_log(answers))
    (folder / "ethereum-0-0.log").write_text(build_geth_log(OUTAGE))
    (folder / "ethereum-1-0.log").write_text(build_geth_log())
    return folder


@pytest.fixture(scope="module")
def incident(evidence):
    """One replica cannot serve the spec's peak, so the replay fails many requests."""
    cluster = meshlab.load("hardened").update(
        "ethereum", requests_per_second=300, max_requests_per_second=200
    )
    return meshlab.load_incident(evidence, cluster)


def test_server_errors_belong_to_the_fault_and_their_end_is_no_episode(incident):
    assert (len(incident.episodes()), incident.ongoing) == (1, False)
    screen = " ".join(format_diagnosis(incident._summary).split())
    assert "405 lines from lb1" in screen and " 504 " in screen


@pytest.mark.parametrize(("statuses", "level"), [((504, 502), "warning"), ((504, 200), "info")])
def test_access_lines_are_warnings_only_if_all_failed(tmp_path, statuses, level):
    answers = {second: f"0/0/1/12/13 {status} 412 - - ----" for second, status in enumerate(statuses)}
    (tmp_path / "haproxy.log").write_text(build_proxy_log(answers))
    meshlab.load_incident(tmp_path / "haproxy.log").save(tmp_path / "incident")
    assert [template.level for template in build_templates(tmp_path / "incident")] == [level]


def test_block_heights_do_not_rule_out_an_outage(incident):
    outages = incident.outages()
    assert outages.title == "The impact is unknown. Degraded: ethereum"
    assert outages.to_frame().loc["ethereum", "logged"] == (
        "followed new blocks, but with fewer replicas for 27 min; failed requests unknown"
    )


@pytest.mark.long
def test_page_claims_no_saved_requests_and_says_what_to_export(incident, tmp_path):
    saved = incident.counterfactuals().to_frame().query("traffic_saved_s > 0")["failed_requests_saved"]
    assert len(saved) and saved.isna().all()
    page = incident.report(tmp_path / "night.md").read_text().replace("\\", "")
    assert page.startswith("# ethereum-0-0 stopped following the chain, and the impact on users is unknown")
    assert "saves an unknown number of requests to ethereum" in page
    assert "export haproxy_backend_http_responses_total" in page


def test_folder_of_raw_evidence_names_the_commands_that_read_it(evidence):
    with pytest.raises(InputError, match=r"meshlab incident ingest .*meshlab triage"):
        Incident.load(evidence)
