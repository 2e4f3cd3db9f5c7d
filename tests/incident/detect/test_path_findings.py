"""Tests of the path MTU and one-way packet loss detectors."""

from __future__ import annotations

import pytest
from found_in import found, mentions

from meshlab.incident.detect import paths
from meshlab.model.spec import reference
from meshlab.model.states import State

TARGET = "10.244.9.9"


def ping(size: int, answered: bool, said: str = "", ms: float = 4.4) -> str:
    text = f"$ ping -M do -c 2 -s {size} {TARGET}\nPING {TARGET} ({TARGET}) {size}({size + 28}) bytes of data.\n{said}"
    reply = f"{size + 8} bytes from {TARGET}: icmp_seq=1 ttl=60 time={ms} ms\n"
    lost = f"\n--- {TARGET} ping statistics ---\n2 packets transmitted, 0 received, 100% packet loss, time 1013ms\n"
    return text + (reply if answered else lost)


def test_two_pings_tell_the_largest_packet_that_a_path_takes() -> None:
    interfaces = "eth7: mtu 1500   mesh7: mtu 1400   lxc7: mtu 1500\n"
    (path,) = found(
        paths.largest, {"paste.txt": ping(1372, True) + ping(1373, False) + interfaces}, reference()
    )
    assert mentions(
        path,
        "10.244.9.9",
        "1400 bytes",
        "no larger",
        "1372",
        "1373",
        "no error",
        "4.4 ms",
        "mesh7",
        "1400",
        "eth7",
        "lxc7",
        "1500",
    )
    assert (path.kind, path.component, path.state) == ("mtu", "us-east-1--dc-1", State.DEGRADED)


def test_a_path_within_a_site_is_none_between_sites() -> None:
    pings = ping(1372, True, ms=0.12) + ping(1373, False)
    (path,) = found(paths.largest, {"paste.txt": pings}, reference())
    assert path.component == "dc-1--dc-1"


def test_a_path_may_say_what_it_takes() -> None:
    error = "From 10.0.0.1 icmp_seq=1 Frag needed and DF set (mtu = 1400)\n"
    (path,) = found(paths.largest, {"paste.txt": ping(1000, True) + ping(1400, False, error)})
    assert mentions(path, "1028 bytes", "at least")
    assert mentions(path, "mtu 1400")


@pytest.mark.parametrize(
    "pings",
    [
        ping(1000, False) + ping(1400, True),
        ping(56, False) + ping(1400, False),
        ping(56, True) + ping(1400, True),
    ],
    ids=["lost by chance", "not reached at all", "all pass"],
)
def test_what_has_nothing_to_do_with_size_is_no_limit_on_it(pings: str) -> None:
    assert not found(paths.largest, {"paste.txt": pings})


def packet(second: float, source: str, target: str, size: int) -> str:
    return f"03:{int(second) // 60:02}:{second % 60:09.6f} IP {source}.51820 > {target}.51820: UDP, length {size}\n"


ONE = "192.0.2.1"
TWO = "192.0.2.2"
LISTED = "".join(
    f"{number}be1f0c2a7d94c31, started, m-{number}, https://192.0.2.{number}:2380, , false\n"
    for number in (1, 2)
)


def asked(every: float, answered: bool = True) -> str:
    """Return tcpdump output with four WireGuard handshake requests."""
    make_response = packet if answered else lambda *_: ""
    return "".join(
        packet(every * n, ONE, TWO, 148) + make_response(every * n + 0.1, TWO, ONE, 92) for n in range(4)
    )


def test_who_is_answered_and_asks_again_did_not_get_the_answer() -> None:
    (finding,) = found(paths.one_way, {"tcpdump-m-2.txt": asked(5), "members.txt": LISTED})
    assert (finding.kind, finding.component) == ("one-way-path", "m-1--m-2")
    assert mentions(finding, "m-2 to m-1", "lost", "m-1 to m-2", "m-1 retries", "4 times")


def test_what_left_one_end_and_never_came_in_at_the_other_was_lost() -> None:
    files = {"tcpdump-m-2.txt": asked(5), "tcpdump-m-1.txt": asked(5, answered=False), "members.txt": LISTED}
    (finding,) = found(paths.one_way, files)
    assert finding.text.startswith("packets from m-2 to m-1 are lost")


def test_new_keys_now_and_then_are_no_loss() -> None:
    assert not found(paths.one_way, {"tcpdump-m-2.txt": asked(130), "members.txt": LISTED})


@pytest.mark.parametrize(
    ("file", "expected"),
    [("m-1", "which direction"), ("m-2", "arrive at m-2")],
)
def test_unanswered_requests_are_a_timeout(file: str, expected: str) -> None:
    (finding,) = found(
        paths.one_way, {f"tcpdump-{file}.txt": asked(5, answered=False), "members.txt": LISTED}
    )
    assert finding.kind == "timeout" and mentions(finding, "m-2", "m-1", "4 times", expected)
