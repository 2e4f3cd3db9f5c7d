"""Verification retries failing checks until the retry timeout expires."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

import pytest

from meshlab.live.target import Target
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.systems import verify
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import System, VerificationResult, VerificationSubject
from support.provision.operation_context import make_context


class FlakyCheck:
    """A check that raises on its first call and passes from call `holds_at` on."""

    __doc__ = "The design holds."

    def __init__(self, holds_at: int = 3) -> None:
        self.calls = 0
        self.holds_at = holds_at

    def __call__(
        self, context: OperationContext, subject: VerificationSubject
    ) -> Iterator[VerificationResult]:
        self.calls += 1
        if self.calls == 1:
            raise StepFailed("no answer", "retry")
        yield VerificationResult("it holds", f"look {self.calls}", self.calls >= self.holds_at)


def run_verification(
    check: FlakyCheck, target: Target, monkeypatch: pytest.MonkeyPatch, retries: float
) -> list[VerificationResult]:
    monkeypatch.setattr(verify, "SYSTEMS", (System("one", operations=(), checks=(check,)),))
    short = replace(target, timeouts=replace(target.timeouts, retries=retries, poll=0.001))
    return verify.verify(make_context(short), VerificationSubject([], {}))


def test_transient_failure_is_retried(target: Target, monkeypatch: pytest.MonkeyPatch) -> None:
    assert run_verification(FlakyCheck(), target, monkeypatch, retries=300.0) == [
        VerificationResult("it holds", "look 3", True)
    ]


def test_persistent_failure_is_reported_after_timeout(
    target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    check = FlakyCheck(holds_at=10**9)
    (claim,) = run_verification(check, target, monkeypatch, retries=0.05)
    assert not claim.holds
    (unmeasured,) = run_verification(FlakyCheck(), target, monkeypatch, retries=1e-9)
    assert unmeasured == VerificationResult(
        "The design holds", "could not be checked: no answer", False, ran=False
    )
    assert (unmeasured.status, unmeasured.is_blocking) == ("not run", True)
