"""Run a plan against an emulated account through the runner's entry point, including its account check."""

from __future__ import annotations

import threading

from meshlab.model import Topology
from meshlab.provision.plan.plan import Plan
from meshlab.provision.run.attach import _write_run_directory
from meshlab.provision.run.runner import execute_run
from meshlab.provision.state.records import Outcome
from support.provision.aws_account import EmulatedAccount


def execute_with_runner(account: EmulatedAccount, plan: Plan, cluster: Topology) -> Outcome:
    with account.acquire_runner() as (journal, _):
        journal.begin(plan.run, plan.hash, plan.purpose, plan.serial)
    _write_run_directory(account.workspace.run(plan.run), plan, cluster, account.target)
    return execute_run(account.workspace.run(plan.run), threading.Event())
