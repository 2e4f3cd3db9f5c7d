"""User rules: loading, errors, precedence and stored incidents."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from meshlab.incident.advise.actions import build_advice, build_check_command
from meshlab.incident.catalogue.table import load_catalogue
from meshlab.incident.pipeline import PipelineResult, analyse_files, read_incident
from meshlab.model import InputError

PAGE = (Path(__file__).parents[3] / "docs" / "faults.md").read_text(encoding="utf-8")
DOCUMENTED_RULE = PAGE.partition("```yaml\n")[2].partition("```")[0]
RULE = "mine:\n  title: mine\n  signatures:\n    - error: boom\n      matches: [boom]\n"
EXHAUSTED = "2026-05-02T03:04:05Z failed to acquire connection: pool orders exhausted\n"


def write_rules(folder: Path, text: str) -> Path:
    (folder / "rules").mkdir()
    (folder / "rules" / "mine.yaml").write_text(text, encoding="utf-8")
    return folder / "rules"


def triage(folder: Path, rule: str, log: str, name: str = "payments.log") -> PipelineResult:
    (folder / name).write_text(log, encoding="utf-8")
    return analyse_files([folder / name], folder / "incident", rules=write_rules(folder, rule))


def test_documented_rule_ranks_first_and_is_stored(tmp_path: Path) -> None:
    assert (
        triage(tmp_path, DOCUMENTED_RULE, EXHAUSTED).to_dict()["ranking"]["causes"][0]["kind"]
        == "db-pool-exhausted"
    )
    shutil.rmtree(tmp_path / "rules")
    (finding,) = read_incident(tmp_path / "incident").findings
    assert build_advice(finding)["do"] == "raise the pool size"
    assert build_check_command(finding) == "kubectl get pods -A -l pool=orders"


def test_unsafe_capture_selects_fallback_command(tmp_path: Path) -> None:
    (finding,) = triage(tmp_path, DOCUMENTED_RULE, EXHAUSTED.replace("orders", "$(id)")).findings
    assert build_check_command(finding) == "kubectl get pods -A"


def test_a_recovery_line_closes_the_finding(tmp_path: Path) -> None:
    (finding,) = triage(
        tmp_path, DOCUMENTED_RULE, EXHAUSTED + "2026-05-02T03:05:05Z pool orders recovered\n"
    ).findings
    assert finding.recovery == "payments.log:2"


def test_a_rule_ignores_other_programs(tmp_path: Path) -> None:
    assert not triage(tmp_path, DOCUMENTED_RULE, EXHAUSTED, "kubelet.log").findings


@pytest.mark.parametrize(("role", "kinds"), [("symptom", ["mine"]), ("harmless", [])])
def test_user_rule_overrides_built_in_rules(tmp_path: Path, role: str, kinds: list[str]) -> None:
    findings = triage(tmp_path, f"{RULE}  role: {role}\n", "error: boom: too many open files\n").findings
    assert [finding.kind for finding in findings] == kinds


def test_a_pattern_that_would_backtrack_finishes(tmp_path: Path) -> None:
    rule = RULE.replace("error: boom", "error: '(o+)+m$'")
    (finding,) = triage(tmp_path, rule, f"{'o' * 5_000}!\nboom\n").findings
    assert finding.proof == ("payments.log:2",)


@pytest.mark.parametrize(
    ("old", "new", "line", "named"),
    [
        ("error: boom", "error: '(boom'", 4, "(boom"),
        ("error: boom", "error: 'boo(?=m)'", 4, "(?="),
        ("error: boom", r"error: '\Qboom'", 4, "'error'"),
        ("error: boom", "error: 'boom|'", 4, "empty"),
        ("error: boom", "error: 'b.{0,900}m'", 4, "1000"),
        ("error: boom", "error: '[a-z].{400}boom'", 4, "slow"),
        ("error: boom", "eror: boom", 4, "'error'"),
        ("error: boom", "error: 404", 4, "'error'"),
        ("error: boom", "program: web", 4, "'error'"),
        ("[boom]", "[bang]", 5, "'matches'"),
        ("[boom]", "[]", 4, "'matches'"),
        ("[boom]", "[boom]\n      ignores: kaboom", 6, "'ignores'"),
        ("[boom]", "[boom]\n      min-count: many", 6, "'min-count'"),
        ("title: mine", "title: on {nod}", 2, "'nod'"),
        ("title: mine", "title: mine\n  role: symtom", 3, "'symptom'"),
        ("title: mine", "title: mine\n  leads-to: [seald]", 3, "'sealed'"),
        ("title: mine", "title: mine\n  check: ping {adress}", 3, "'address'"),
        ("title: mine", "title: a: b", 2, "YAML"),
        ("title: mine", "role: cause", 1, "'title'"),
        ("mine:\n", "sealed:\n", 1, "'sealed'"),
    ],
)
def test_a_bad_rule_is_reported_by_file_and_line(
    tmp_path: Path, old: str, new: str, line: int, named: str
) -> None:
    with pytest.raises(InputError) as raised:
        load_catalogue(write_rules(tmp_path, RULE.replace(old, new)))
    (problem,) = raised.value.problems
    assert (Path(problem.file).name, problem.line) == ("mine.yaml", line)
    assert named in problem.message + problem.hint


@pytest.mark.parametrize("name", ["", "missing"])
def test_a_path_without_rules_is_an_error(tmp_path: Path, name: str) -> None:
    with pytest.raises(InputError) as raised:
        load_catalogue(tmp_path / name)
    assert raised.value.problems[0].file == str(tmp_path / name)
