"""Run a plan against an emulated account through the runner's entry point, including its account check."""

from __future__ import annotations

import threading

from meshlab.model import Topology
from meshlab.provision.plan.plan import Plan
from meshlab.provision.run.attach import _lay_out
from meshlab.provision.run.runner import carry
from meshlab.provision.state.records import Outcome
from support.provision.aws_account import Account


def run(account: Account, plan: Plan, cluster: Topology) -> Outcome:
    with account.at_work() as (journal, _):
        journal.begin(plan.run, plan.hash, plan.purpose, plan.serial)
    _lay_out(account.workspace.run(plan.run), plan, cluster, account.target)
    return carry(account.workspace.run(plan.run), threading.Event())
