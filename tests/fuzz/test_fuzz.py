"""Tests that mutated input yields a result or a clear error, within time and memory limits.

`make fuzz` runs many more cases. Reproduce one with ``fuzz.py --kind KIND --case NUMBER``.
"""

from __future__ import annotations

import random
from collections.abc import Iterator

import pytest
from fuzz_process import KINDS, MEMORY_LIMIT_BYTES, FuzzCase, FuzzWorker
from fuzz_targets import SYNTAX_BY_KIND
from hypothesis import HealthCheck, Phase, given, settings
from hypothesis import strategies as st
from mutators import mutate
from seed_documents import load_seeds
from third_party_seeds import THIRD_PARTY_SEEDS

MUTATIONS = 500
NATIVE_KINDS = tuple(kind for kind in KINDS if kind not in THIRD_PARTY_SEEDS)
"""`make fuzz` also covers the third-party formats."""
MUTATIONS_PER_KIND = -(-MUTATIONS // len(NATIVE_KINDS))


@pytest.fixture(scope="module")
def fuzz_worker() -> Iterator[FuzzWorker]:
    with FuzzWorker() as process:
        yield process


@pytest.mark.timeout(3_600)
@pytest.mark.parametrize("kind", NATIVE_KINDS)
def test_mutated_file_is_handled_cleanly(kind: str, fuzz_worker: FuzzWorker) -> None:
    @settings(
        max_examples=MUTATIONS_PER_KIND,
        derandomize=True,
        database=None,
        phases=[Phase.generate],
        suppress_health_check=list(HealthCheck),
    )
    @given(st.integers(0, 2**32))
    def run(seed: int) -> None:
        outcome = fuzz_worker.run_case(FuzzCase(kind, seed))
        assert outcome.passed, f"--kind {kind} --case {seed}: {outcome.status}\n{outcome.text}"
        assert outcome.memory_bytes < MEMORY_LIMIT_BYTES

    run()


def test_mutation_is_deterministic() -> None:
    for kind, form in SYNTAX_BY_KIND.items():
        for number in range(20):
            document = load_seeds()[kind][0]
            assert mutate(document, form, random.Random(number)) == mutate(
                document, form, random.Random(number)
            )


@pytest.mark.timeout(600)
def test_fuzzer_detects_traceback(fuzz_worker: FuzzWorker, monkeypatch: pytest.MonkeyPatch) -> None:
    unknown = FuzzCase("a kind that nothing takes", 1)
    monkeypatch.setattr(FuzzCase, "lay_out", lambda case, folder: folder / "file.yaml")
    assert fuzz_worker.run_case(unknown).status == "traceback"
