"""Tests of the path MTU and one-way packet loss detectors."""

from __future__ import annotations

import pytest
from detector_harness import mentions, run_detectors

from meshlab.incident.detect import paths
from meshlab.model.spec import reference
from meshlab.model.states import State

TARGET = "10.244.9.9"


def make_ping(size: int, answered: bool, error: str = "", ms: float = 4.4) -> str:
    text = f"$ ping -M do -c 2 -s {size} {TARGET}\nPING {TARGET} ({TARGET}) {size}({size + 28}) bytes of data.\n{error}"
    reply = f"{size + 8} bytes from {TARGET}: icmp_seq=1 ttl=60 time={ms} ms\n"
    lost = f"\n--- {TARGET} ping statistics ---\n2 packets transmitted, 0 received, 100% packet loss, time 1013ms\n"
    return text + (reply if answered else lost)


def test_two_pings_determine_mtu() -> None:
    interfaces = "eth7: mtu 1500   mesh7: mtu 1400   lxc7: mtu 1500\n"
    (path,) = run_detectors(
        paths.detect_mtu_limits,
        {"paste.txt": make_ping(1372, True) + make_ping(1373, False) + interfaces},
        reference(),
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


def test_short_rtt_selects_intra_site_link() -> None:
    pings = make_ping(1372, True, ms=0.12) + make_ping(1373, False)
    (path,) = run_detectors(paths.detect_mtu_limits, {"paste.txt": pings}, reference())
    assert path.component == "dc-1--dc-1"


def test_frag_needed_mtu_is_reported() -> None:
    error = "From 10.0.0.1 icmp_seq=1 Frag needed and DF set (mtu = 1400)\n"
    (path,) = run_detectors(
        paths.detect_mtu_limits, {"paste.txt": make_ping(1000, True) + make_ping(1400, False, error)}
    )
    assert mentions(path, "1028 bytes", "at least")
    assert mentions(path, "mtu 1400")


@pytest.mark.parametrize(
    "pings",
    [
        make_ping(1000, False) + make_ping(1400, True),
        make_ping(56, False) + make_ping(1400, False),
        make_ping(56, True) + make_ping(1400, True),
    ],
    ids=["lost by chance", "not reached at all", "all pass"],
)
def test_size_independent_results_are_ignored(pings: str) -> None:
    assert not run_detectors(paths.detect_mtu_limits, {"paste.txt": pings})


def make_packet(second: float, source: str, target: str, size: int) -> str:
    return f"03:{int(second) // 60:02}:{second % 60:09.6f} IP {source}.51820 > {target}.51820: UDP, length {size}\n"


CLIENT_IP = "192.0.2.1"
SERVER_IP = "192.0.2.2"
MEMBER_LIST = "".join(
    f"{number}be1f0c2a7d94c31, started, m-{number}, https://192.0.2.{number}:2380, , false\n"
    for number in (1, 2)
)


def make_capture(interval_s: float, answered: bool = True) -> str:
    """Return tcpdump output with four WireGuard handshake requests."""
    make_response = make_packet if answered else lambda *_: ""
    return "".join(
        make_packet(interval_s * n, CLIENT_IP, SERVER_IP, 148)
        + make_response(interval_s * n + 0.1, SERVER_IP, CLIENT_IP, 92)
        for n in range(4)
    )


def test_retry_after_response_shows_lost_response() -> None:
    (finding,) = run_detectors(
        paths.detect_one_way_paths, {"tcpdump-m-2.txt": make_capture(5), "members.txt": MEMBER_LIST}
    )
    assert (finding.kind, finding.component) == ("one-way-path", "m-1--m-2")
    assert mentions(finding, "m-2 to m-1", "lost", "m-1 to m-2", "m-1 retries", "4 times")


def test_captures_of_both_ends_show_loss_direction() -> None:
    files = {
        "tcpdump-m-2.txt": make_capture(5),
        "tcpdump-m-1.txt": make_capture(5, answered=False),
        "members.txt": MEMBER_LIST,
    }
    (finding,) = run_detectors(paths.detect_one_way_paths, files)
    assert finding.text.startswith("packets from m-2 to m-1 are lost")


def test_periodic_rekeying_is_ignored() -> None:
    assert not run_detectors(
        paths.detect_one_way_paths, {"tcpdump-m-2.txt": make_capture(130), "members.txt": MEMBER_LIST}
    )


@pytest.mark.parametrize(
    ("file", "expected"),
    [("m-1", "which direction"), ("m-2", "arrive at m-2")],
)
def test_unanswered_requests_are_a_timeout(file: str, expected: str) -> None:
    (finding,) = run_detectors(
        paths.detect_one_way_paths,
        {f"tcpdump-{file}.txt": make_capture(5, answered=False), "members.txt": MEMBER_LIST},
    )
    assert finding.kind == "timeout" and mentions(finding, "m-2", "m-1", "4 times", expected)
