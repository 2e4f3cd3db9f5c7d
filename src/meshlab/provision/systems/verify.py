"""The proof: each claim of the design measured on the running cluster, one line each."""

from __future__ import annotations

import time
from collections.abc import Mapping
from typing import Any

from meshlab.model import LiveError
from meshlab.provision.manifests import probe
from meshlab.provision.plan.draft import Draft
from meshlab.provision.plan.durations import Takes
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Check, Claim, Operation, Subject, System
from meshlab.provision.systems.kubernetes import probing
from meshlab.provision.systems.outcome import Absent, Probe, Result, StepFailed
from meshlab.provision.systems.permissions import Right
from meshlab.provision.systems.table import SYSTEMS

STEP = "verify/claims"
HOLDS = "passed"
"""How a claim that holds begins when it is told on the way."""
CLAIMS = Takes(10.0, 0.3, 3.0)


class VerifyClaims(Operation):
    """Runs the read-only checks, then the probe pods. Settings: `machines`, `parts` and, on real targets, `probe`."""

    name = "verify.claims"
    repeatable = True

    def rights(self) -> set[Right]:
        parts = self.settings["parts"]
        reading = {right for system in SYSTEMS for right in system.claims_take(parts[system.name])}
        return reading | probing.rights(self.settings["probe"]) if "probe" in self.settings else reading

    def probe(self, context: Context) -> Probe:
        return Absent("verification checks run every time")

    def perform(self, context: Context) -> Result:
        pods = self.settings.get("probe", {})
        withheld = self._why_no_probes(context)
        if not withheld:
            probing.remove_probes(context, pods)
        claims = verify(context, Subject(self.settings["machines"], self.settings["parts"]))
        if not withheld and any(claim.blocks for claim in claims):
            withheld = "other checks must pass first"
        claims += probing.not_run(withheld) if withheld else probing.run_probes(context, pods)
        for claim in claims:
            label = claim.status.upper() if claim.blocks else claim.status
            context.say(f"{label}: {claim.claim} ({claim.measured})")
        result: Result = {
            "holds": not any(claim.blocks for claim in claims),
            "claims": [claim.to_dict() for claim in claims if claim.required],
            "skipped": [claim.to_dict() for claim in claims if not claim.required],
        }
        return result | {"said": summary(result)}

    def _why_no_probes(self, context: Context) -> str:
        """Return why this run must not create probe pods; empty if it may."""
        if "probe" not in self.settings:
            return "the plan has no probe pods" if context.target.real else "needs a real cluster"
        journal = context.journal
        if journal and (records := journal.of_step(self.step.id)) and journal.approved(records[-1].run):
            return ""
        return "probe pods need approval, also in a plan without changes; `meshlab plan` shows the phrase"


def checks(result: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Return every check of a verification result, including skipped ones, each with its ``status``."""
    rows = (*result.get("claims", ()), *result.get("skipped", ()))
    return [{"status": "passed" if row["holds"] else "failed", **row} for row in rows]


def summary(result: Mapping[str, Any]) -> str:
    """Count the checks of a verification result, and name those that failed or did not run."""
    rows = checks(result)
    ran = [row for row in rows if row["status"] != "not run"]
    text = f"{sum(row['holds'] for row in ran)} of {len(ran)} checks passed"
    for status in ("failed", "not run"):
        if names := [row["claim"] for row in rows if row["status"] == status]:
            text += f"; {len(names)} {status}: {'; '.join(names)}"
    return text


def verdict(results: Mapping[str, Mapping[str, Any]]) -> str:
    """Return ``verified``, with the number of checks not run, from a run's results; empty if it is not verified."""
    result = results.get(STEP, {})
    if not result.get("holds"):
        return ""
    skipped = len(result.get("skipped", ()))
    return f"verified except for {skipped} check{'s' * (skipped > 1)} not run" if skipped else "verified"


def verify(context: Context, subject: Subject) -> list[Claim]:
    """Gives every claim of every system with its measurement.

    One call that fails is no broken design: what does not hold is measured again, until the time for retries is over.
    """
    found = {check: _measured(context, subject, check) for system in SYSTEMS for check in system.claims}
    # A slow first pass must not use up the time for retries.
    deadline = time.monotonic() + context.target.patience.retries
    while time.monotonic() < deadline:
        open_yet = [check for check, claims in found.items() if any(claim.blocks for claim in claims)]
        if not open_yet or context.stop.wait(context.target.patience.poll):
            break
        found |= {check: _measured(context, subject, check) for check in open_yet}
    return [claim for claims in found.values() for claim in claims]


def _measured(context: Context, subject: Subject, check: Check) -> list[Claim]:
    try:
        return list(check(context, subject))
    except (StepFailed, LiveError) as error:
        what = (check.__doc__ or check.__name__).strip().rstrip(".")
        return [Claim(what, f"could not be checked: {error}", False, ran=False)]


def verify_steps(draft: Draft) -> None:
    """Adds the proof, after everything else."""
    pods = probing.placement(draft.topology) if draft.target.real else {}
    caution = (
        f"verification creates {', '.join(pods)} ({probe.IMAGE}) in namespace {probe.NAMESPACE} and deletes these pods"
        " again, if the plan is approved"
    )
    draft.add(
        STEP,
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
            **({"probe": pods} if pods else {}),
        },
        caution=caution if pods else "",
    )


SYSTEM = System("verify", operations=(VerifyClaims,), bring_up=verify_steps)
