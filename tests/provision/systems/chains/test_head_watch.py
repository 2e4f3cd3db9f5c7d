"""When a restarted replica counts as following the head."""

from __future__ import annotations

import pytest

from meshlab.live.chains import ChainHead
from meshlab.provision.systems.chains.head_watch import HeadWatch


def find_first_success(sample, settle_s=0.0, is_ready=lambda now: True):
    watch = HeadWatch("tron", settle_s, 0.0)
    return next(
        (now for now in range(0, 600, 5) if watch.record(sample(now), now, is_ready=is_ready(now))), None
    )


def test_a_ready_replica_that_imports_nothing_never_passes():
    assert find_first_success(lambda now: ChainHead(100, 3.0 + now)) is None


@pytest.mark.parametrize(("settle_s", "expected"), [(0.0, 5), (30.0, 30)])
def test_a_following_replica_passes_once_it_has_settled(settle_s, expected):
    assert find_first_success(lambda now: ChainHead(100 + now, 2.0), settle_s) == expected


def test_an_unready_moment_starts_the_wait_again():
    assert find_first_success(lambda now: ChainHead(100 + now, 2.0), 30.0, lambda now: now != 20) == 55


def test_an_unreadable_replica_must_stay_ready_for_longer_than_a_stalled_one_could():
    assert find_first_success(lambda now: ChainHead()) > 60 + 30


def test_a_replica_that_freezes_during_a_long_wait_stops_passing():
    for frozen in (ChainHead(400, 10.0), ChainHead()):
        watch = HeadWatch("tron", 0.0, 0.0)
        assert [watch.record(ChainHead(100 + now, 2.0), now, is_ready=True) for now in (0, 300)] == [
            False,
            True,
        ]
        assert not watch.record(frozen, 310, is_ready=True)


def test_only_a_rising_head_is_progress():
    watch = HeadWatch("tron", 0.0, 0.0)
    for now, head in enumerate(
        [ChainHead(5, 9000.0), ChainHead(50, 8000.0), ChainHead(50, 8001.0), ChainHead()]
    ):
        assert not watch.record(head, now, is_ready=False)
    assert watch.progressed_at == 1
