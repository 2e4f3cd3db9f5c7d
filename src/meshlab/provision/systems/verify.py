"""The proof: each claim of the design measured on the running cluster, one line each."""

from __future__ import annotations

import time

from meshlab.model import LiveError
from meshlab.provision.plan.draft import Draft
from meshlab.provision.plan.durations import Takes
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Check, Claim, Operation, Subject, System
from meshlab.provision.systems.outcome import Absent, Probe, Result, StepFailed
from meshlab.provision.systems.rights import Right
from meshlab.provision.systems.table import SYSTEMS

HOLDS = "passed"
"""How a claim that holds begins when it is told on the way."""
CLAIMS = Takes(10.0, 0.3, 3.0)


class VerifyClaims(Operation):
    """Runs every check; a check that cannot measure says so, and its claim does not hold."""

    name = "verify.claims"
    repeatable = True

    def rights(self) -> set[Right]:
        parts = self.settings["parts"]
        return {right for system in SYSTEMS for right in system.claims_take(parts[system.name])}

    def probe(self, context: Context) -> Probe:
        return Absent("verification checks run every time")

    def perform(self, context: Context) -> Result:
        claims = verify(context, Subject(self.settings["machines"], self.settings["parts"]))
        for claim in claims:
            context.say(f"{HOLDS if claim.holds else 'FAILED'}: {claim.claim} ({claim.measured})")
        failed = [claim.claim for claim in claims if not claim.holds]
        said = f"{len(claims) - len(failed)} of {len(claims)} checks passed"
        if failed:
            said += "; failed: " + "; ".join(failed)
        return {"holds": not failed, "said": said, "claims": [claim.to_dict() for claim in claims]}


def verify(context: Context, subject: Subject) -> list[Claim]:
    """Gives every claim of every system with its measurement.

    One call that fails is no broken design: what does not hold is measured again, until the time for retries is over.
    """
    deadline = time.monotonic() + context.target.patience.retries
    found = {check: _measured(context, subject, check) for system in SYSTEMS for check in system.claims}
    while time.monotonic() < deadline:
        open_yet = [check for check, claims in found.items() if not all(claim.holds for claim in claims)]
        if not open_yet or context.stop.wait(context.target.patience.poll):
            break
        found |= {check: _measured(context, subject, check) for check in open_yet}
    return [claim for claims in found.values() for claim in claims]


def _measured(context: Context, subject: Subject, check: Check) -> list[Claim]:
    try:
        return list(check(context, subject))
    except (StepFailed, LiveError) as error:
        what = (check.__doc__ or check.__name__).strip().rstrip(".")
        return [Claim(what, f"could not be checked: {error}", False)]


def verify_steps(draft: Draft) -> None:
    """Adds the proof, after everything else."""
    draft.add(
        "verify/claims",
        "verify.claims",
        "Verify the cluster against the spec",
        "Runs every verification check on the live cluster.",
        CLAIMS,
        *draft.ends,
        intent="check",
        settings={
            "machines": [
                {"name": m.name, "role": m.role, "address": m.address, "place": m.place}
                for m in draft.topology.machines
            ],
            "parts": {system.name: system.claimed(draft) for system in SYSTEMS},
        },
    )


SYSTEM = System("verify", operations=(VerifyClaims,), bring_up=verify_steps)
