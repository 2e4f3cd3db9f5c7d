"""Score triage on the injected faults of one Cloud-OpsBench system, such as ``benchmark/boutique``.

Each kubectl output and each log of a case is saved as a file, and the folder is triaged. The component is right if the
name of the first cause contains it as a whole word. The reason is right if, in addition, that name or the quoted line
matches the pattern of the labelled fault type in `REASONS`. Every case counts, including the performance faults,
which triage does not look for.

The fault types are sorted by category and name. Those at even positions are the ``development`` half, and the others
the ``held-out`` half. Both halves of ``boutique`` have been used in development.
"""

from __future__ import annotations

import argparse
import json
import random
import re
import tempfile
from collections import Counter, defaultdict
from itertools import groupby
from pathlib import Path
from typing import Any

from meshlab.incident.pipeline import analyse_files

HALVES = ("development", "held-out")
LAST_CATEGORIES = ("performance", "codedefect")
"""Sorted last, so that the other fault types stay in the halves for which scores were published."""
REASONS = {
    "missing_service_account": r"serviceaccount .* not found",
    "namespace_cpu_quota_exceeded": r"quota.*cpu",
    "namespace_memory_quota_exceeded": r"quota.*memory",
    "namespace_pod_quota_exceeded": r"exceeded quota.*pods=",
    "namespace_service_quota_exceeded": r"quota.*services",
    "namespace_storage_quota_exceeded": r"quota.*(?:storage|persistentvolumeclaims)",
    "containerd_unavailable": r"container runtime|containerd",
    "kube_proxy_unavailable": r"kube-proxy",
    "kube_scheduler_unavailable": r"is not scheduling",
    "kubelet_unavailable": r"kubelet stopped",
    "liveness_probe_incorrect_port": r"liveness probe.*(?:refused|failed to connect)",
    "liveness_probe_incorrect_protocol": r"liveness probe.*(?:malformed|HTTP response to HTTPS|protocol)",
    "liveness_probe_incorrect_timing": r"liveness probe.*(?:timeout|deadline)",
    "readiness_probe_incorrect_port": r"readiness probe.*(?:refused|failed to connect)",
    "readiness_probe_incorrect_protocol": r"readiness probe.*(?:malformed|HTTP response to HTTPS|protocol)",
    "oom_killed": r"OOM-?killed",
    "cpu_capacity_mismatch": r"Insufficient cpu",
    "memory_capacity_mismatch": r"Insufficient memory",
    "node_affinity_mismatch": r"node affinity",
    "node_selector_mismatch": r"affinity/selector",
    "node_cordon_mismatch": r"cordoned",
    "pod_anti_affinity_conflict": r"anti-affinity",
    "taint_toleration_mismatch": r"untolerated taint(?! \{node-role)",
    "pv_binding_occupied": r"already bound",
    "pvc_access_mode_mismatch": r"access ?mode",
    "pvc_capacity_mismatch": r"too small|capacity",
    "pvc_selector_mismatch": r"selector",
    "pvc_storage_class_mismatch": r"storageclass.*(?:not found|does not match)",
    "service_env_var_address_mismatch": r"an address that no Service has",
    "service_port_mapping_mismatch": r"targets \S+/TCP, but",
    "service_protocol_mismatch": r"targets \S+/(?:UDP|SCTP), but",
    "service_selector_mismatch": r"no pod matches the selector",
    "image_registry_dns_failure": r"pull.*(?:no such host|lookup)",
    "incorrect_image_reference": r"pull.*(?:not found|manifest unknown|does not exist)",
    "missing_image_pull_secret": r"pull.*(?:authoriz|denied|forbidden|secret)",
    "volume_mount_permission_denied": r"permission denied|not permitted|read-only",
}
"""Model-written patterns that state each fault type. A type without one, such as a network delay, is a miss."""


def list_cases(system: Path, half: str | None) -> dict[str, list[Path]]:
    """Return the case folders of each fault type, in one half or in both."""
    by_type = defaultdict(list)
    for file in sorted(system.glob("*/*/metadata.json"), key=lambda file: file.parent.name.zfill(6)):
        category = re.sub(r"[^a-z]", "", file.parent.parent.name)
        by_type[category in LAST_CATEGORIES, category, read_label(file.parent)["root_cause"]].append(
            file.parent
        )
    keys = sorted(by_type)[HALVES.index(half) :: 2] if half else sorted(by_type)
    return {key[-1]: by_type[key] for key in keys}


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
        causes = analyse_files([folder / "files"], folder / "incident").to_dict()["ranking"]["causes"]
    return causes[0] if causes else {"name": "no cause", "fault": "none"}


def score(cause: dict[str, Any], label: dict[str, str]) -> Counter[str]:
    component = re.escape(label["fault_object"].rpartition("/")[2])
    has_component = bool(re.search(rf"\b{component}\b", cause["name"]))
    pattern = REASONS.get(label["root_cause"])
    has_reason = bool(pattern and re.search(pattern, describe(cause), re.IGNORECASE))
    return Counter(cases=1, component=int(has_component), reason=int(has_component and has_reason))


def describe(cause: dict[str, Any]) -> str:
    return f"{cause['name']} | {(cause.get('quote') or {}).get('text', '')}"


def format_scores(scores: Counter[str]) -> str:
    return f"component in {scores['component']} of {scores['cases']}, and reason in {scores['reason']}"


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("system", type=Path, help="a folder below benchmark/ in a checkout of Cloud-OpsBench")
    parser.add_argument("half", choices=HALVES, nargs="?")
    parser.add_argument("--sample", type=int, help="score only this many cases, drawn at random")
    parser.add_argument("--seed", type=int, default=0, help="the seed of --sample")
    parser.add_argument("--per-type", type=int, help="score only the first cases of each fault type")
    parser.add_argument(
        "--only", default="", help="score only the fault types whose names match this pattern"
    )
    parser.add_argument("--verbose", action="store_true", help="print the first cause of every case")
    options = parser.parse_args()
    cases = [
        case
        for fault_type, folders in list_cases(options.system, options.half).items()
        if re.search(options.only, fault_type)
        for case in folders[: options.per_type]
    ]
    if not cases:
        parser.error(f"{options.system} has no cases")
    if options.sample:
        sample = random.Random(options.seed).sample(cases, min(options.sample, len(cases)))
        cases = sorted(sample, key=cases.index)
    total = Counter[str]()
    for fault_type, folders in groupby(cases, lambda case: read_label(case)["root_cause"]):
        scores = Counter[str]()
        for case in folders:
            cause = find_first_cause(case)
            label = read_label(case)
            result = score(cause, label)
            scores += result
            if options.verbose or not result["reason"]:
                verdict = ("WRONG", "NO REASON", "right")[result["component"] + result["reason"]]
                print(f"  {verdict} {case.name} ({label['fault_object']}): {describe(cause)}")
        note = "" if fault_type in REASONS else " (no pattern)"
        print(f"{fault_type}: {format_scores(scores)}{note}", flush=True)
        total += scores
    print(f"{options.half or 'all'}: {format_scores(total)}")


if __name__ == "__main__":
    main()
