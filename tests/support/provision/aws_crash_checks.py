"""Expected resource counts and an account fixture for the AWS crash tests."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace

import pytest

from meshlab.live.aws import dns, keys, scaling
from meshlab.live.aws.sweep import find_by_tag
from meshlab.provision.systems.aws.calls import CLUSTER_TAG
from support.clock import WAIT_TIMEOUT_S
from support.provision.aws_account import EmulatedAccount

EXPECTED_RESOURCE_COUNTS = {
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


def count_resources(account: EmulatedAccount) -> Counter[str]:
    """Count the cluster's resources by type, ignoring keys that are not enabled."""
    tags = {CLUSTER_TAG: "hybrid"}
    with account.open_session() as aws:
        enabled_keys = [key for key in keys.find_keys_by_tags(aws, tags) if key.state == "Enabled"]
        non_ec2 = {
            "key": enabled_keys,
            "zone": dns.list_private_zones(aws),
            "group": scaling.find_groups_by_tag(aws, CLUSTER_TAG, "hybrid"),
        }
        return Counter(
            {
                kind: len(non_ec2[kind] if kind in non_ec2 else find_by_tag(aws, kind, tags))
                for kind in EXPECTED_RESOURCE_COUNTS
            }
        )


@pytest.fixture
def retrying_account(account: EmulatedAccount) -> EmulatedAccount:
    """An account with timeouts long enough for stale reads and a busy test machine."""
    account.target = replace(
        account.target, timeouts=replace(account.target.timeouts, retries=WAIT_TIMEOUT_S)
    )
    account.allow_stale_reads()
    return account
