"""Score triage on the injected faults of one Cloud-OpsBench system, such as ``benchmark/boutique``.

Each kubectl output and each log of a case is saved as a file, and the folder is triaged. A case is right if the name
of the first cause contains the labelled component. The performance and code-defect categories are left out.

The fault types are sorted by category and name. Those at even positions are the ``development`` half, and the others
the ``held-out`` half.
"""

from __future__ import annotations

import argparse
import json
import re
import tempfile
from collections import Counter, defaultdict
from pathlib import Path
from typing import Any

from meshlab.incident.pipeline import analyse_files

HALVES = ("development", "held-out")
EXCLUDED_CATEGORIES = ("performance", "codedefect")


def list_cases(system: Path, half: str) -> dict[str, list[Path]]:
    """Return the case folders of each fault type in one half."""
    by_type = defaultdict(list)
    for file in sorted(system.glob("*/*/metadata.json"), key=lambda file: file.parent.name.zfill(6)):
        category = file.parent.parent.name
        if re.sub(r"[^a-z]", "", category) not in EXCLUDED_CATEGORIES:
            by_type[category, read_label(file.parent)["root_cause"]].append(file.parent)
    return {name: by_type[category, name] for category, name in sorted(by_type)[HALVES.index(half) :: 2]}


def read_label(case: Path) -> dict[str, str]:
    label: dict[str, str] = json.loads((case / "metadata.json").read_text(encoding="utf-8"))["result"]
    return label


def save_files(case: Path, folder: Path) -> None:
    folder.mkdir()
    for command, output in json.loads(
        (case / "raw_data/k8s_states.json").read_text(encoding="utf-8")
    ).items():
        (folder / f"{re.sub(r'[^a-zA-Z0-9.=-]+', '_', command)}.txt").write_text(output, encoding="utf-8")
    if (logs := case / "raw_data/logs.json").exists():
        for name, lines in json.loads(logs.read_text(encoding="utf-8")).items():
            (folder / f"{Path(name).name}.log").write_text("\n".join(lines) + "\n", encoding="utf-8")


def find_first_cause(case: Path) -> dict[str, Any]:
    with tempfile.TemporaryDirectory() as directory:
        folder = Path(directory)
        save_files(case, folder / "files")
        causes = analyse_files([folder / "files"], folder / "incident").summary["ranking"]["causes"]
    return causes[0] if causes else {"name": "no cause", "fault": "none"}


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("system", type=Path, help="a folder below benchmark/ in a checkout of Cloud-OpsBench")
    parser.add_argument("half", choices=HALVES)
    parser.add_argument("--per-type", type=int, help="score only the first cases of each fault type")
    parser.add_argument(
        "--only", default="", help="score only the fault types whose names match this pattern"
    )
    parser.add_argument("--verbose", action="store_true", help="print the first cause of every case")
    options = parser.parse_args()
    total = Counter[bool]()
    for fault_type, cases in list_cases(options.system, options.half).items():
        if not re.search(options.only, fault_type):
            continue
        results = Counter[bool]()
        faults = Counter[str]()
        for case in cases[: options.per_type]:
            cause = find_first_cause(case)
            component = read_label(case)["fault_object"].rpartition("/")[2]
            is_right = component in cause["name"]
            results[is_right] += 1
            faults[cause["fault"]] += 1
            if options.verbose or not is_right:
                print(f"  {'right' if is_right else 'WRONG'} {case.name} ({component}): {cause['name']}")
        named = ", ".join(f"{fault} {count}" for fault, count in faults.most_common())
        print(f"{fault_type}: {results[True]} of {results.total()} ({named})", flush=True)
        total += results
    if not total:
        parser.error(f"{options.system} has no cases")
    print(f"{options.half}: {total[True]} of {total.total()} ({total[True] / total.total():.1%})")


if __name__ == "__main__":
    main()
