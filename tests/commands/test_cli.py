"""The CLI contract that scripts rely on: command names, exit codes, and one JSON document on stdout."""

from __future__ import annotations

import json
import re
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
from command_line import CliResult

from support.chain_designs import build_slow_vault

ROOT = Path(__file__).parents[2]
REFERENCE = "data/reference.yaml"
COMMANDS = (
    *("review", "show", "import", "simulate", "availability", "plan", "apply"),
    *("doctor", "destroy", "status", "drift", "triage", "observe", "emulate", "incident", "demo", "lab"),
    *("latency", "capacity", "cost", "advise", "pause", "calibrate", "validate", "report", "explore"),
)
EMULATE_COMMANDS = (
    "up",
    "status",
    "down",
    "kill",
    "restart",
    "lose-disk",
    "no-capacity",
    "partition",
    "delay",
    "heal",
)


def test_entry_point_is_installed() -> None:
    program = Path(sys.executable).parent / "meshlab"
    result = subprocess.run([program, "nosuch"], capture_output=True, text=True, check=False)
    assert result.returncode == 2
    assert "No such command" in result.stderr


@pytest.mark.parametrize("command", COMMANDS)
def test_help_has_example_and_json_option(meshlab: Callable[..., CliResult], command: str) -> None:
    result = meshlab(command, "--help")
    assert result.returncode == 0
    if command not in ("emulate", "incident"):  # these are command groups
        assert "Example: meshlab" in " ".join(result.stdout.split())
        assert "--json" in result.stdout


@pytest.mark.parametrize("command", [*EMULATE_COMMANDS, "etcd", "kubeconfig"])
def test_emulate_help_has_example_and_json_option(meshlab: Callable[..., CliResult], command: str) -> None:
    result = meshlab("emulate", command, "--help")
    assert result.returncode == 0
    assert "Example: meshlab emulate" in " ".join(result.stdout.split())
    assert "--json" in result.stdout


def test_simulate_json_schema(meshlab: Callable[..., CliResult]) -> None:
    scenario = "data/scenarios/lose-master.yaml"
    result = meshlab(
        "simulate", REFERENCE, "--scenario", scenario, "--replicates", "5", "--seed", "7", "--json"
    )
    document = json.loads(result.stdout)
    assert result.returncode == 0
    assert set(document) == {"horizon_s", "seed", "replicates", "intervals", "services", "requests"}
    assert (document["seed"], document["replicates"]) == (7, 5)
    assert set(document["intervals"][0]) == {"replicate", "component", "state", "start_s", "end_s", "cause"}
    for outlook in document["services"].values():
        assert set(outlook) == {
            "downtime_s",
            "availability",
            "degraded_p50_s",
            "still_degraded",
            "recovered",
            "truncated",
        }
        assert set(outlook["downtime_s"]) == {"mean", "p05", "p50", "p95"}


def test_simulate_result_is_independent_of_workers(meshlab: Callable[..., CliResult]) -> None:
    arguments = (
        "simulate",
        REFERENCE,
        "--scenario",
        "data/scenarios/lose-zone.yaml",
        "--replicates",
        "6",
        "--json",
    )
    assert meshlab(*arguments).stdout == meshlab(*arguments, "--workers", "2").stdout


def test_review_json_schema(
    meshlab: Callable[..., CliResult],
) -> None:
    findings = json.loads(meshlab("review", REFERENCE, "--json").stdout)["findings"]
    assert {"rule", "severity", "components", "message", "fix"} <= set(findings[0])


@pytest.mark.parametrize(
    ("spec", "options", "code"),
    [
        (REFERENCE, (), 1),
        (REFERENCE, ("--fail-on", "never"), 0),
        ("tests/review/small.yaml", (), 0),
        ("tests/review/small.yaml", ("--fail-on", "warning"), 0),
        (REFERENCE, ("--to", "talos=1.14"), 0),
        (REFERENCE, ("--to", "talos=1.14", "--fail-on", "warning"), 1),
        ("tests/commands/own-design.yaml", (), 0),
        ("tests/commands/own-design.yaml", ("--fail-on", "warning"), 1),
    ],
)
def test_review_exit_code_follows_fail_on(
    meshlab: Callable[..., CliResult], spec: str, options: tuple[str, ...], code: int
) -> None:
    result = meshlab("review", spec, *options)
    assert (result.returncode, result.stderr) == (code, "")


def test_availability_lists_every_service(meshlab: Callable[..., CliResult]) -> None:
    document = json.loads(meshlab("availability", REFERENCE, "--json").stdout)
    assert set(document["services"]) == {
        "etcd", "kubernetes-api", "vault", "solana", "ethereum", "tron", "mesh", "management",
    }  # fmt: skip


def test_invalid_spec_reports_all_problems_by_line(meshlab: Callable[..., CliResult], tmp_path: Path) -> None:
    spec = tmp_path / "bad.yaml"
    spec.write_text(
        "meshlab: v1\nname: x\nsitess: []\nmachines:\n  - {name: a, role: worker, site: nowhere, memory: 4s}\n"
    )
    result = meshlab("review", str(spec), "--json")
    assert result.returncode == 2
    assert "Traceback" not in result.stderr
    problems = json.loads(result.stdout)["problems"]
    assert {p["line"] for p in problems} >= {3, 5}


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (("simulate", REFERENCE, "--scenario", "data/scenarios/nope.yaml"), "no such file"),
        (("availability", REFERENCE, "--service", "valt"), "did you mean 'vault'"),
        (("review", "data/referense.yaml"), "did you mean"),
        (("nosuch",), "No such command"),
        (("validate", REFERENCE), "meshlab review"),
        (("check", REFERENCE, "--baseline", "main"), "--against"),
        (("check", REFERENCE, REFERENCE), "--against"),
        (("simulate", REFERENCE), "Missing option"),
        (("plan", REFERENCE, "--target", "embedded"), "meshlab emulate up"),
        (("plan", REFERENCE, "--defragment"), "meshlab emulate up"),
        (("emulate", "kill", "master-1"), "meshlab emulate up"),
        (("incident", "nowhere"), "nowhere"),
        (("show", REFERENCE, "--format", "docx"), "available: table"),
    ],
)
def test_user_error_exits_with_2(
    meshlab: Callable[..., CliResult], arguments: tuple[str, ...], message: str, tmp_path: Path
) -> None:
    result = meshlab(*arguments)
    assert result.returncode == 2, result.stderr
    assert message in result.stderr
    assert "Traceback" not in result.stderr


def test_emulate_etcd_reports_version_and_reason(meshlab: Callable[..., CliResult]) -> None:
    document = json.loads(meshlab("emulate", "etcd", "--json").stdout)
    assert set(document) == {"name", "version", "path", "why", "concern"}
    output = meshlab("emulate", "etcd").stdout
    assert f"etcd {document['version']}, {document['why']}" in " ".join(output.split())


def test_emulate_down_succeeds_without_emulator(meshlab: Callable[..., CliResult]) -> None:
    result = meshlab("emulate", "down")
    assert (result.returncode, result.stdout.strip()) == (0, "no emulator was running")


def test_imported_spec_can_be_reviewed(meshlab: Callable[..., CliResult], tmp_path: Path) -> None:
    design = tmp_path / "design.md"
    design.write_text((ROOT / "tests" / "data" / "design.md").read_text())
    written = tmp_path / "cluster.yaml"
    result = meshlab("import", str(design), "-o", str(written), "--json")
    assert result.returncode == 0, result.stderr
    assert json.loads(result.stdout)["gaps"]
    assert meshlab("review", str(written), "--fail-on", "never").returncode == 0


@pytest.mark.parametrize("form", ["table", "mermaid", "graphml", "node-link", "yaml"])
def test_show_supports_each_format(meshlab: Callable[..., CliResult], form: str) -> None:
    result = meshlab("show", REFERENCE, "--format", form)
    assert result.returncode == 0
    assert "master-1" in result.stdout


def test_show_writes_png(meshlab: Callable[..., CliResult], tmp_path: Path) -> None:
    result = meshlab("show", REFERENCE, "--format", "png", "-o", str(tmp_path / "t.png"))
    assert result.returncode == 0
    assert (tmp_path / "t.png").read_bytes().startswith(b"\x89PNG")


def test_explore_json_lists_every_design(meshlab: Callable[..., CliResult]) -> None:
    result = meshlab(
        *("explore", REFERENCE, "--vary", "chain-replicas=1,2", "--vary", "zones=1,3"),
        *("--min-availability", "etcd=0.99998", "--horizon", "12mo", "--samples", "300", "--json"),
    )
    assert result.returncode == 0
    document = json.loads(result.stdout)
    by_name = {design["name"]: design for design in document["designs"]}
    assert set(by_name) == {"today", "zones=1", "chain-replicas=2", "zones=1, chain-replicas=2"}
    for design in by_name.values():
        assert {"choices", "availability", "latency_p99_s", "exhausted_after_months"} <= set(design)
        assert (
            design["cost_per_month"]["p05"]
            < design["cost_per_month"]["p50"]
            < design["cost_per_month"]["p95"]
        )
    assert by_name["zones=1"]["rejected"]["constraint"] == "min-availability etcd"
    assert by_name["zones=1"]["front"] is False
    assert by_name["today"]["rejected"] is None
    assert document["recommendation"]["design"] in by_name
    assert "design 1 of 4" in result.stderr


def test_explore_suggests_dimension_for_typo(meshlab: Callable[..., CliResult]) -> None:
    result = meshlab("explore", REFERENCE, "--vary", "zone=3", "--json")
    assert result.returncode == 2
    assert "did you mean 'zones'" in result.stderr
    assert json.loads(result.stdout)["exit_code"] == 2


def test_interrupted_explore_prints_no_result(
    meshlab: Callable[..., CliResult], monkeypatch: pytest.MonkeyPatch
) -> None:
    from meshlab.capacity.explore import measures

    def interrupt(*_: object) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr(measures.DesignMeasurer, "measure_latencies", interrupt)
    result = meshlab("explore", REFERENCE, "--vary", "zones=1,3")
    assert result.returncode == 130
    assert result.stdout == ""
    assert "interrupted" in result.stderr


def test_report_writes_files_and_prints_verdicts(meshlab: Callable[..., CliResult], tmp_path: Path) -> None:
    page = tmp_path / "plan.html"
    text = tmp_path / "plan.md"
    result = meshlab("report", REFERENCE, "-o", str(page), "--samples", "200", "--horizon", "3y")
    assert result.returncode == 0
    assert result.stdout.startswith("No N+1 capacity") and f"wrote {page}" in result.stdout
    assert "36 months" in page.read_text(encoding="utf-8")
    result = meshlab("report", REFERENCE, "-o", str(text), "--samples", "200", "--growth", "2", "--json")
    document = json.loads(result.stdout)
    assert [Path(name).name for name in document["files"]][:2] == ["plan.md", "plan-purchases.png"]
    assert document["numbers"] > 200 and document["sources"] > 50
    assert all(Path(name).stat().st_size for name in document["files"])


def test_report_compares_against_another_spec(meshlab: Callable[..., CliResult], tmp_path: Path) -> None:
    other = tmp_path / "cheaper.yaml"
    other.write_text(
        Path(REFERENCE)
        .read_text(encoding="utf-8")
        .replace("instance-type: m6i.xlarge", "instance-type: m6i.large")
    )
    page = tmp_path / "plan.md"
    result = meshlab("report", REFERENCE, "-o", str(page), "--samples", "200", "--against", str(other))
    assert result.returncode == 0
    (row,) = [line for line in page.read_text(encoding="utf-8").splitlines() if line.startswith("| cost (")]
    before, after = (float(re.search(r"[\d,]+", cell)[0].replace(",", "")) for cell in row.split("|")[2:4])
    assert after < before


def test_report_rejects_bad_output_and_horizon(meshlab: Callable[..., CliResult], tmp_path: Path) -> None:
    for output, message in (("plan.pdf", ".html or .md"), ("none/plan.md", "does not exist")):
        result = meshlab("report", REFERENCE, "-o", str(tmp_path / output))
        assert result.returncode == 2 and message in result.stderr
    result = meshlab("report", REFERENCE, "-o", str(tmp_path / "plan.md"), "--horizon", "soon")
    assert result.returncode == 2 and "24mo, 3y, 90d" in result.stderr


def test_control_plane_rtt_recommends_timers(
    meshlab: Callable[..., CliResult],
) -> None:
    result = meshlab(
        *(
            "latency",
            REFERENCE,
            "--control-plane-rtt",
            "90ms",
            "--request",
            "etcd-put",
            "--samples",
            "500",
            "--json",
        )
    )
    assert result.returncode == 0
    document = json.loads(result.stdout)
    assert document["requests"][0]["p50"]["value"] > 0.09 > document["before"][0]["p50"]["value"]
    assert document["requests"][0]["tunnel"]["mtu"] == 1420
    [group] = document["timers"]
    assert sum(choice["chosen"] for choice in group["choices"]) == 1


def test_latency_rejects_rtt_without_unit(meshlab: Callable[..., CliResult]) -> None:
    result = meshlab("latency", REFERENCE, "--control-plane-rtt", "90")
    assert result.returncode == 2
    assert "--control-plane-rtt 90ms" in result.stderr


def test_explore_prints_recommendation_and_alternatives(meshlab: Callable[..., CliResult]) -> None:
    result = meshlab(
        *("explore", REFERENCE, "--vary", "spare-workers=0,1", "--vary", "zones=1,3"),
        *("--max-latency", "etcd-put=10ms", "--budget", "3000", "--horizon", "12mo", "--samples", "300"),
        "--verbose",
    )
    assert result.returncode == 0
    assert "Keep the current design" in result.stdout
    assert "worse for etcd" in result.stdout
    assert (
        "For comparison only, the best single change" in result.stdout and "Chosen because" in result.stdout
    )


def test_explore_prints_the_call_that_saves_its_recommendation(
    meshlab: Callable[..., CliResult], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    from meshlab import load

    monkeypatch.chdir(tmp_path)
    load("hardened").update("ethereum", requests_per_second=5200, max_requests_per_second=4000).save("a.yaml")
    text = meshlab("explore", "a.yaml").stdout
    assert text.startswith("Build ") and "draws" not in text and not re.search(r"\d%", text)
    [call] = [line.strip() for line in text.splitlines() if "import meshlab" in line]
    exec(call, {})
    assert load("design.yaml").topology.workload("ethereum").replicas == 3


def test_explore_and_report_run_the_same_search(
    meshlab: Callable[..., CliResult], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    from meshlab.api.analysis import explore

    calls: list[dict[str, object]] = []
    ignored = ("progress", "samples", "scheduler")

    def record_call(topology: object, varied: object, **kwargs: object) -> object:
        calls.append({"varied": varied, **{k: v for k, v in kwargs.items() if k not in ignored}})
        raise KeyboardInterrupt  # only the arguments matter; other tests run the search

    monkeypatch.setattr(explore, "search_designs", record_call)
    args = (
        *("--vary", "masters=3", "--budget", "2385", "--max-latency", "etcd-put=20ms", "--load", "50"),
        *("--min-availability", "etcd=0.99", "--service", "etcd", "--horizon", "3y", "--seed", "4"),
    )
    assert meshlab("explore", REFERENCE, *args).returncode == 130
    assert (
        meshlab("report", REFERENCE, "-o", str(tmp_path / "p.md"), "--samples", "100", *args).returncode
        == 130
    )
    first, second = calls
    assert first == second
    assert first["service"] == "etcd" and first["load"] == 50.0


def test_report_validates_limits_before_searching(meshlab: Callable[..., CliResult], tmp_path: Path) -> None:
    page = tmp_path / "plan.html"
    result = meshlab("report", REFERENCE, "-o", str(page), "--budget", "2000", "--service", "etcd", "--json")
    assert result.returncode == 2
    assert "--budget" not in result.stderr and "--service" in result.stderr and "--vary all" in result.stderr
    assert not page.exists()
    for args, hint in (
        (("--max-latency", "etcd-putt=5ms"), "did you mean 'etcd-put'"),
        (("--min-availability", "etcd=2"), "between 0 and 1"),
        (("--service", "etdc"), "did you mean 'etcd'"),
    ):
        result = meshlab("report", REFERENCE, "-o", str(page), "--vary", "masters=3", "--verbose", *args)
        assert result.returncode == 2 and hint in result.stderr
        assert "design 1 of" not in result.stderr


def test_explore_rejects_designs_saturated_by_load(meshlab: Callable[..., CliResult], tmp_path: Path) -> None:
    spec = str(build_slow_vault().save(tmp_path / "slow.yaml"))
    args = (
        *("explore", spec, "--vary", "vault=masters,workers", "--samples", "300", "--load", "200"),
        *("--horizon", "12mo"),
    )
    result = meshlab(*args, "--json")
    assert result.returncode == 0
    document = json.loads(result.stdout, parse_constant=lambda word: pytest.fail(f"no JSON: {word}"))
    today, moved = document["designs"]
    assert (document["load_per_s"], today["rejected"]["constraint"]) == (200.0, "load vault-write")
    assert today["missed"] == ["load vault-write"]
    assert moved["missed"] == ["check"], "it sustains the load, but puts all of Vault's voters in one site"
    assert today["latency_p99_s"]["vault-write"]["value"] is None
    output = meshlab(*args, "--verbose").stdout
    assert "200 per second" in output and "p99" in output
    assert "quorum-in-one-zone" in output
