"""Replay saved cases through `simulate` and `triage`, and compare the answers with what happened."""

from __future__ import annotations

import json
import re
import statistics
from pathlib import Path
from typing import Any

import meshlab

Document = dict[str, Any]

OUTAGE_S = 30
"""A service has stopped serving if it is down for this long. Moving a pod takes less."""
OUTAGE_SHARE = 0.2
"""Users see an outage if this share of the requests for one path fails."""
_ONSET_S = 60


def replay(folder: Path) -> Document:
    """Return the case with meshlab's answers, which are also saved as answers.json."""
    case = json.loads((folder / "case.json").read_text())
    answers: Document = {}
    if case["scenario"]:
        answers["predicted_s"] = _predict_downtime(folder, case)
    answers |= {name: _triage(folder / name) for name in ("during", "repaired") if (folder / name).exists()}
    (folder / "answers.json").write_text(json.dumps(answers, indent=1))
    return case | answers


def _predict_downtime(folder: Path, case: Document) -> dict[str, int]:
    cluster = meshlab.load_snapshot(folder / "before.zip").cluster()
    scenario = {
        "horizon": f"{_ONSET_S + case['hold_s']}s",
        "faults": [{"at": f"{_ONSET_S}s", **case["scenario"]}],
    }
    medians = cluster.simulate(scenario, replicates=11).to_frame()["downtime_p50_s"]
    return {name: round(medians[name]) for name in case["downtime_s"]}


def _triage(evidence: Path) -> Document:
    incident = meshlab.load_incident(evidence)
    columns = ["cause", "kind", "object", "quote", "confidence"]
    causes = incident.causes()[columns].fillna("").to_dict("records")
    return (causes[0] if causes else dict.fromkeys(columns, "")) | {"ongoing": incident.ongoing}


def list_undo_commands(evidence: Path) -> list[str]:
    """Return the undo that triage prints for a capture, if any."""
    changes = meshlab.load_incident(evidence).changes()
    return list(changes.query("trigger")["undo"].dropna())


def list_harmed(undo: Document) -> list[str]:
    """Return the services that served without a pause before an undo, but not afterwards."""
    return [name for name, seconds in undo["after_s"].items() if seconds and not undo["before_s"][name]]


def is_serving(statuses: dict[str, dict[str, int]]) -> bool:
    """Whether every path was requested, and every request succeeded."""
    return all(set(counts) == {"200"} for counts in statuses.values())


def is_valid(case: Document) -> bool:
    """Whether users' requests, if recorded, confirm a healthy start and then an outage, or none in a control."""
    if "requests" not in case:
        return True
    before, during = case["requests"]["before"], case["requests"]["during"]
    has_outage = any(
        counts and counts.get("200", 0) <= (1 - OUTAGE_SHARE) * sum(counts.values())
        for counts in during.values()
    )
    return is_serving(before) and (has_outage if case["component"] else is_serving(during))


def is_control(case: Document) -> bool:
    return not case["component"] and not case["scenario"]


def is_called_healthy(case: Document) -> bool:
    """Whether triage says that the failure is over, or finds neither a failure nor a cause."""
    answer = case["during"]
    return answer["ongoing"] is False or (answer["ongoing"] is None and answer["kind"] in ("", "no-fault"))


def is_component_right(case: Document) -> bool:
    answer = case["during"]
    names = "|".join(map(re.escape, (case["component"], *case.get("alternatives", ()))))
    has_component = re.search(rf"\b({names})\b", answer["object"] or answer["cause"])
    return bool(has_component) and not is_called_healthy(case)


def is_diagnosis_right(case: Document) -> bool:
    answer = case["during"]
    has_reason = re.search(case["reason"], f"{answer['cause']} {answer['quote']}", re.IGNORECASE)
    return is_component_right(case) and bool(has_reason)


def is_false_alarm(case: Document) -> bool:
    """Whether triage calls the repaired fault ongoing, or possibly ongoing."""
    return case["repaired"]["ongoing"] is not False


def _list_stopped(downtime_s: dict[str, int]) -> set[str]:
    return {name for name, seconds in downtime_s.items() if seconds >= OUTAGE_S}


def is_prediction_right(case: Document) -> bool:
    return _list_stopped(case["predicted_s"]) == _list_stopped(case["downtime_s"])


def list_errors(case: Document) -> list[str]:
    errors = []
    if case["scenario"] and not is_prediction_right(case):
        errors.append(f"{case['scenario']}: predicted {case['predicted_s']}, measured {case['downtime_s']}")
    if case["component"] and not is_diagnosis_right(case):
        errors.append(f"expected {case['component']} ({case['reason']}), got {case['during']}")
    if is_control(case) and not is_called_healthy(case):
        errors.append(f"alarm on a control: {case['during']}")
    if "repaired" in case and is_false_alarm(case):
        errors.append(f"alarm after the repair: {case['repaired']}")
    for undo in case.get("undos", ()):
        if harmed := list_harmed(undo):
            errors.append(f"`{undo['command']}` stopped {', '.join(harmed)}")
    return errors


def summarize(cases: list[Document]) -> list[str]:
    diagnosed = [case for case in cases if case["component"]]
    wrong = [case["during"]["confidence"] for case in diagnosed if not is_diagnosis_right(case)]
    predicted = [case for case in cases if case["scenario"]]
    errors_s = [
        abs(case["predicted_s"][name] - case["downtime_s"][name])
        for case in predicted
        for name in _list_stopped(case["predicted_s"]) | _list_stopped(case["downtime_s"])
    ]
    undos = [undo for case in cases for undo in case.get("undos", ())]
    lines = [
        f"triage: right component in {sum(map(is_component_right, diagnosed))} of {len(diagnosed)}",
        f"triage: right component and reason in {len(diagnosed) - len(wrong)} of {len(diagnosed)}",
        f"triage: {wrong.count('high')} wrong at high confidence",
        f"triage: {sum(map(is_called_healthy, diagnosed))} faults called healthy",
    ]
    if controls := list(filter(is_control, cases)):
        alarms = sum(not is_called_healthy(case) for case in controls)
        lines.append(f"triage: an alarm on {alarms} of {len(controls)} controls")
    if repaired := [case for case in cases if "repaired" in case]:
        harmful = sum(bool(list_harmed(undo)) for undo in undos)
        lines += [
            f"triage: an alarm after {sum(map(is_false_alarm, repaired))} of {len(repaired)} repairs",
            f"triage: {harmful} of {len(undos)} undos stopped a serving workload",
        ]
    if predicted:
        lines.append(
            f"simulate: right set of stopped services in {sum(map(is_prediction_right, predicted))} of {len(predicted)}"
            f" (nothing stopped in {sum(not _list_stopped(case['downtime_s']) for case in predicted)})"
        )
    if errors_s:
        lines.append(
            f"simulate: {len(errors_s)} measured or predicted outages;"
            f" median error {statistics.median(errors_s):.0f} s, largest {max(errors_s)} s"
        )
    return lines
