"""Helpers that test_crash_matrix.py shares with other tests."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace

import pytest

from meshlab.live.aws import keys, names, scaling
from meshlab.live.aws.sweep import find_by_tag
from meshlab.provision.systems.aws.calls import TAG
from support.clock import PATIENCE_S
from support.provision.aws_account import Account

WHOLE = {
    "vpc": 1,
    "subnet": 3,
    "internet-gateway": 1,
    "route-table": 1,
    "security-group": 1,
    "launch-template": 1,
    "instance": 3,
    "elastic-ip": 3,
    "key": 2,
    "zone": 1,
    "group": 3,
}


def counted(account: Account) -> Counter[str]:
    """Gives how many there are of each kind; a key that was given up is none."""
    ours = {TAG: "hybrid"}
    with account.looking() as aws:
        serving = [key for key in keys.keys_tagged(aws, ours) if key.state == "Enabled"]
        others = {
            "key": serving,
            "zone": names.private_zones(aws),
            "group": scaling.groups_tagged(aws, TAG, "hybrid"),
        }
        return Counter({k: len(others[k] if k in others else find_by_tag(aws, k, ours)) for k in WHOLE})


@pytest.fixture
def patient(account: Account) -> Account:
    """An account whose runners try again for as long as a busy machine may need."""
    account.target = replace(account.target, patience=replace(account.target.patience, retries=PATIENCE_S))
    account.allow_stale_reads()
    return account
