"""Verification retries failing checks until the retry timeout expires."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

import pytest

from meshlab.live.target import Target
from meshlab.provision.systems import verify
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Claim, Subject, System
from meshlab.provision.systems.outcome import StepFailed
from support.provision.operation_context import context


class Check:
    """A check that raises on its first call and passes from call `holds_at` on."""

    __doc__ = "The design holds."

    def __init__(self, holds_at: int = 3) -> None:
        self.looks = 0
        self.holds_at = holds_at

    def __call__(self, context: Context, subject: Subject) -> Iterator[Claim]:
        self.looks += 1
        if self.looks == 1:
            raise StepFailed("no answer", "retry")
        yield Claim("it holds", f"look {self.looks}", self.looks >= self.holds_at)


def proven(check: Check, target: Target, monkeypatch: pytest.MonkeyPatch, retries: float) -> list[Claim]:
    monkeypatch.setattr(verify, "SYSTEMS", (System("one", operations=(), claims=(check,)),))
    short = replace(target, patience=replace(target.patience, retries=retries, poll=0.001))
    return verify.verify(context(short), Subject([], {}))


def test_one_call_that_fails_is_no_broken_design(target: Target, monkeypatch: pytest.MonkeyPatch) -> None:
    assert proven(Check(), target, monkeypatch, retries=300.0) == [Claim("it holds", "look 3", True)]


def test_what_never_holds_is_told_when_the_time_for_retries_is_over(
    target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    check = Check(holds_at=10**9)
    (claim,) = proven(check, target, monkeypatch, retries=0.05)
    assert not claim.holds
    (unmeasured,) = proven(Check(), target, monkeypatch, retries=1e-9)
    assert unmeasured == Claim("The design holds", "could not be checked: no answer", False, ran=False)
    assert (unmeasured.status, unmeasured.blocks) == ("not run", True)
