"""Score triage and BARO's scorer on the performance faults of one Cloud-OpsBench application.

Triage gets every column of ``metrics.csv`` as a Prometheus series, and the saved kubectl output. It gets neither
the alerts nor the onset. The service is first if the name of the first cause contains it.

BARO's RobustScorer (Pham et al., FSE 2024) is reimplemented, and is given the onset from the case's alerts.

The fault-free window of a case ends `MARGIN_S` before that onset. Any finding in it is a false alarm.
Odd case numbers are the development half, and even ones the held-out half.
"""

from __future__ import annotations

import argparse
import json
import re
import tempfile
from collections import Counter
from pathlib import Path
from typing import Any

import pandas as pd

from meshlab.incident.pipeline import analyse_files

HALVES = ("held-out", "development")
MARGIN_S = 10.0
DEFAULT_ONSET_S = 60.0
"""The recordings begin about this long before the injection."""


def read_json(file: Path) -> Any:
    return json.loads(file.read_text(encoding="utf-8"))


def read_metrics(case: Path) -> pd.DataFrame:
    """Return one column for each series, indexed by Unix time."""
    frame = pd.read_csv(case / "raw_data/metrics.csv", index_col=0, parse_dates=True)
    return frame.set_axis([time.timestamp() for time in frame.index])


def read_onset(case: Path, metrics: pd.DataFrame) -> float:
    ranges = (alert.get("time_range") for alert in read_json(case / "raw_data/alert.json").get("alerts", ()))
    starts = (pd.Timestamp(text.partition("~")[0]).timestamp() for text in ranges if text)
    return min(starts, default=metrics.index[0] + DEFAULT_ONSET_S)


def find_first_cause(metrics: pd.DataFrame, outputs: dict[str, str]) -> str:
    """Return the name of the first cause, or an empty string. `outputs` has the text of kubectl commands."""
    result = []
    for column, values in metrics.items():
        service, _, name = str(column).rpartition("-")
        samples = [[time, str(value)] for time, value in values.items()]
        result.append({"metric": {"__name__": name, "service": service}, "values": samples})
    files = {re.sub(r"[^\w.=-]+", "_", command) + ".txt": text for command, text in outputs.items()}
    files["metrics.json"] = json.dumps(
        {"status": "success", "data": {"resultType": "matrix", "result": result}}
    )
    with tempfile.TemporaryDirectory() as directory:
        folder = Path(directory, "files")
        folder.mkdir()
        for name, text in files.items():
            (folder / name).write_text(text, encoding="utf-8")
        causes = analyse_files([folder], Path(directory, "incident")).summary["ranking"]["causes"]
    return str(causes[0]["name"]) if causes else ""


def find_baro_series(metrics: pd.DataFrame, onset: float) -> str:
    """Return the series whose maximum is the most interquartile ranges above its median before the onset."""
    before, after = metrics[metrics.index < onset], metrics[metrics.index >= onset]
    spread = (before.quantile(0.75) - before.quantile(0.25)).replace(0, 1)
    # Memory is scored in megabytes, which matters where the range is zero.
    spread[spread.index.str.endswith("mem") & (spread == 1)] = 1e6
    scores = (after.max() - before.median()) / spread
    return str(scores[(before.nunique() > 1) & (after.nunique() > 1)].idxmax())


def score_case(case: Path) -> Counter[str]:
    service = read_json(case / "metadata.json")["result"]["fault_object"].rpartition("/")[2]
    metrics = read_metrics(case)
    onset = read_onset(case, metrics)
    answers = {
        "triage": find_first_cause(metrics, read_json(case / "raw_data/k8s_states.json")),
        "triage of metrics alone": find_first_cause(metrics, {}),
        "BARO": find_baro_series(metrics, onset),
    }
    window = metrics[metrics.index <= onset - MARGIN_S]
    alarm = find_first_cause(window, {})
    print(
        f"{case.name} {service}: {answers}; {len(window)} fault-free samples: {alarm or 'no alarm'}",
        flush=True,
    )
    hits = {name: int(bool(re.search(rf"\b{re.escape(service)}\b", text))) for name, text in answers.items()}
    return Counter({"cases": 1, **hits, "false alarms": int(bool(alarm))})


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("system", type=Path, help="benchmark/boutique in a checkout of Cloud-OpsBench")
    parser.add_argument("half", choices=HALVES, nargs="?")
    options = parser.parse_args()
    cases = [file.parents[1] for file in options.system.glob("performance/*/raw_data/metrics.csv")]
    if not cases:
        parser.error(f"{options.system} has no performance cases")
    for half in [options.half] if options.half else HALVES:
        total = Counter[str]()
        for case in sorted(cases, key=lambda case: int(case.name)):
            if HALVES[int(case.name) % 2] == half:
                total.update(score_case(case))
        print(json.dumps({"half": half, **total}))


if __name__ == "__main__":
    main()
