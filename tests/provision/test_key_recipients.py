"""The approval names each machine that gets the cluster's keys and its data disks, and the run takes no other."""

from __future__ import annotations

from dataclasses import replace
from html import unescape

import pytest

from meshlab.live.talos.fingerprint import parse_console_fingerprint
from meshlab.provision.plan.key_recipient import KeyRecipient
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.plan.plan import Plan
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.talos.identity import require_approved
from meshlab.views.panels.components.approval import render_plan_changes
from support.clock import WAIT_TIMEOUT_S
from support.e2e_cluster import start
from support.provision.doctor_lab import lab
from support.provision.operation_context import make_context

__all__ = ["lab"]


def read_console(lab, omni):
    return lab.rack.hardware.uuid if omni else parse_console_fingerprint("".join(lab.rack.kernel.lines))


@pytest.mark.long
@pytest.mark.parametrize("omni", [False, pytest.param(True, marks=pytest.mark.nightly)])
def test_the_approval_shows_and_covers_the_identity(lab, omni):
    preview = lab.start(omni=omni).plan()
    plan, identity = preview.plan, read_console(lab, omni)
    assert plan.key_recipients == (KeyRecipient("rack-1", lab.site.address(21), identity),)
    assert replace(plan, key_recipients=()).hash != plan.hash
    plan.save(lab.folder / "plan.json")
    assert Plan.load(lab.folder / "plan.json").key_recipients == plan.key_recipients
    (disk,) = Plan.load(lab.folder / "plan.json").formattable_disks["rack-1"]
    assert disk.startswith("/dev/nvme0n1 ")
    assert replace(plan, formattable_disks={}).hash != plan.hash
    for text in (
        lab.command("plan").stdout,
        repr(preview),
        unescape(render_plan_changes(plan, preview.topology, preview._spec_edits)),
    ):
        assert identity in text
        assert "/dev/nvme0n1" in text and "serial N77" in text


@pytest.mark.long
@pytest.mark.nightly
@pytest.mark.parametrize("omni", [False, True])
def test_another_machine_gets_no_keys_until_it_is_approved(lab, omni):
    live = lab.start(omni=omni)
    plan = live.plan().plan
    if omni:  # The plan was made while another machine had the address.
        plan = replace(plan, key_recipients=(replace(plan.key_recipients[0], identity="another-uuid"),))
    else:  # Each boot makes a new certificate.
        for action in (
            lab.rack.power_off(),
            lab.rack.power_on(),
            lab.rack.wait_for("maintenance", WAIT_TIMEOUT_S),
        ):
            lab.loop.run(action)
    run = start(plan, live.topology, lab.target)
    assert run.wait() is Outcome.NEEDS_YOU
    assert read_console(lab, omni) in run.text and lab.rack.config is None

    again = live.plan()
    assert again.plan.key_recipients[0].identity == read_console(lab, omni)
    step = "omni/rack-1-inspected" if omni else "talos/rack-1-config"
    resumed = again.apply(again.approval, until=step, progress=False)
    assert resumed.state == "paused"
    resumed.abort()


@pytest.mark.parametrize("recipients", [(), (KeyRecipient("rack-1", "10.0.0.1", ""),)])
def test_a_real_machine_that_the_plan_did_not_see_gets_no_keys(target, recipients):
    context = make_context(replace(target, real=True))
    require_approved(context, "rack-1", "seen-later")  # An earlier release's plan has no list.
    with pytest.raises(StepFailed) as caught:
        require_approved(context.with_changes(key_recipients=recipients), "rack-1", "seen-later")
    assert caught.value.reaction == "needs-you"
