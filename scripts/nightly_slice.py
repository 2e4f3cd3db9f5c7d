"""Run the slice of the nightly tests that the current commit selects, or a named one.

    python scripts/nightly_slice.py                     run the commit's slice
    python scripts/nightly_slice.py --list              list its tests
    python scripts/nightly_slice.py test_doctor.py:2    run the second slice of a file
    python scripts/nightly_slice.py --all               list the slices, and the files that are in none

A slice is one file's nightly tests, or an equal share of them. Consecutive commits select consecutive slices.
"""

from __future__ import annotations

import argparse
import subprocess
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).parents[1]
PYTEST = (sys.executable, "-m", "pytest", "-q", "-m", "nightly and not vendor")
NO_TESTS_COLLECTED = 5
SECONDS_PER_DAY = 86_400
SHARES = {
    "test_bad_days.py": 3,
    "test_bind_embedded.py": 2,
    "test_chain_edits.py": 12,
    "test_doctor.py": 2,
    "test_engines_agree.py": 2,
    "test_guards_in_both_modes.py": 2,
    "test_iam_policy.py": 2,
    "test_interrupted_commands.py": 3,
    "test_omni_installation.py": 2,
    "test_omni_turns.py": 3,
    "test_pod_network.py": 3,
    "test_power_loss.py": 2,
    "test_real_proxy.py": 2,
    "test_released_state.py": 3,
    "test_released_upgrade.py": 2,
    "test_standalone_examples.py": 3,
    "test_through_omni.py": 3,
    "test_two_operators.py": 2,
    "test_worker_replacement.py": 2,
}
"""The number of slices of each file that takes more than about four minutes. Each must pass without the others."""
EXCLUDED = {
    "test_bad_night.py": "one long sequence",
    "test_breakages.py": "one long sequence",
    "test_bring_up_and_destroy.py": "one long sequence",
    "test_least_privilege.py": "one long sequence",
    "test_live_guides.py": "one long sequence",
    "test_crash_lifecycle.py": "each test is too long",
    "test_rehearsal.py": "each test is too long",
    "test_rightsizing_control_plane.py": "each test is too long",
    "test_real_bring_up.py": "marked vendor",
    "test_vault_kms_migration.py": "marked vendor",
}
"""The files that are in no slice, with the reason. The same holds for tests/cluster, whose tests are too long."""


@dataclass(frozen=True)
class Slice:
    """The share `number`, counted from 1, of a file's nightly tests."""

    file: Path
    number: int

    @property
    def name(self) -> str:
        return f"{self.file.name}:{self.number}"

    def select(self, tests: Sequence[str]) -> Sequence[str]:
        """Return this slice's share of the file's tests. Neighbours stay together, as they often share a cluster."""
        shares = SHARES.get(self.file.name, 1)
        return tests[len(tests) * (self.number - 1) // shares : len(tests) * self.number // shares]


def find_nightly_files() -> list[Path]:
    """Return the test files that use the mark. Reading them is much faster than collecting their tests."""
    return [
        file
        for file in sorted((ROOT / "tests").rglob("test_*.py"))
        if file.parent != ROOT / "tests/cluster" and "mark.nightly" in file.read_text(encoding="utf-8")
    ]


def list_slices() -> list[Slice]:
    return [
        Slice(file, number)
        for file in find_nightly_files()
        if file.name not in EXCLUDED
        for number in range(1, SHARES.get(file.name, 1) + 1)
    ]


def read_commit_number(checkout: Path = ROOT) -> int:
    """Return the number of commits. A shallow clone lacks it, so the day of the commit takes its place."""

    def git(*arguments: str) -> str:
        return subprocess.check_output(["git", *arguments], cwd=checkout, text=True).strip()

    if git("rev-parse", "--is-shallow-repository") == "true":
        return int(git("log", "-1", "--format=%at")) // SECONDS_PER_DAY
    return int(git("rev-list", "--count", "HEAD"))


def collect_tests(file: Path) -> list[str]:
    """Return the ids of a file's nightly tests, in the order in which they run."""
    result = subprocess.run(
        [*PYTEST, "--collect-only", file], cwd=ROOT, capture_output=True, text=True, check=False
    )
    if result.returncode not in (0, NO_TESTS_COLLECTED):
        sys.exit(result.stdout + result.stderr)
    return [line for line in result.stdout.splitlines() if line.startswith("tests/") and "::" in line]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("name", nargs="?", help="a slice, instead of the commit's")
    parser.add_argument("--list", action="store_true", help="list the slice's tests without running them")
    parser.add_argument("--all", action="store_true", help="list the slices")
    options = parser.parse_args()
    slices = {item.name: item for item in list_slices()}
    if options.all:
        print(*slices, *(f"in no slice: {name} ({reason})" for name, reason in EXCLUDED.items()), sep="\n")
        return 0
    name = options.name or list(slices)[read_commit_number() % len(slices)]
    if name not in slices:
        parser.error(f"there is no slice {name}; --all lists them")
    tests = slices[name].select(collect_tests(slices[name].file))
    print(f"nightly slice {name}", *(tests or ["has no tests"]), sep="\n", flush=True)
    if options.list or not tests:
        return 0
    return subprocess.run([*PYTEST, "--durations=5", *tests], cwd=ROOT, check=False).returncode


if __name__ == "__main__":
    sys.exit(main())
