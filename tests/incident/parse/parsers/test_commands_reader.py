"""Parsing of network, disk and memory command output."""

from __future__ import annotations

import io

import pytest
from hypothesis import given

from fakes.malformed_input import corrupted_lines, mistyped_objects
from meshlab.incident.parse.located import LocatedRecord
from meshlab.incident.parse.parsers.commands.reader import CommandOutputParser
from meshlab.incident.parse.records import FileParser

PING = "PING 10.7.0.9 (10.7.0.9) {}({}) bytes of data.\n"
REPLY = "{} bytes from 10.7.0.9: icmp_seq=1 ttl=60 time=4.31 ms\n"
LOST = (
    "\n--- 10.7.0.9 ping statistics ---\n3 packets transmitted, 0 received, 100% packet loss, time 2013ms\n"
)
TRACE = "traceroute to 10.7.0.9 (10.7.0.9), 3 hops max, 60 byte packets\n"
REPORT = "HOST: m1  Loss%   Snt   Last   Avg  Best  Wrst StDev\n  1.|-- 10.7.0.9  {}%  10  0.1  0.2  0.1  0.9  0.1\n"


def read(text: str) -> list[LocatedRecord]:
    """Parse a text and assert that no line is left unparsed."""
    parser = FileParser([CommandOutputParser()])
    records = list(parser.read(io.BytesIO(text.encode())))
    assert parser.counts.listed == []
    return records


def select_fields(located: LocatedRecord, *names: str) -> dict[str, object]:
    return {name: located.record.fields.get(name) for name in names}


def test_sized_pings_are_mtu_tests():
    small, large = read(PING.format(1300, 1328) + REPLY.format(1308) + PING.format(1400, 1428) + LOST)
    assert (small.record.kind, small.record.timestamp) == ("mtu", None)
    assert select_fields(small, "size", "passed", "rtt_ms") == {"size": 1300, "passed": True, "rtt_ms": 4.31}
    assert select_fields(large, "size", "passed", "received") == {
        "size": 1400,
        "passed": False,
        "received": 0,
    }


@pytest.mark.parametrize(
    "error_line",
    [
        "ping: local error: message too long, mtu=1355\n",
        "From 10.7.0.1 icmp_seq=1 Frag needed and DF set (mtu = 1355)\n",
        "From fd00::1 icmp_seq=1 Packet too big: mtu=1355\n",
    ],
)
def test_ping_error_reports_path_mtu(error_line):
    (located,) = read(PING.format(1400, 1428) + error_line + LOST)
    assert (located.record.kind, located.record.fields["mtu"], located.record.fields["passed"]) == (
        "mtu",
        1355,
        False,
    )


@pytest.mark.parametrize(
    ("text", "kind"),
    [
        (PING.format(56, 84) + REPLY.format(64), "healthy"),
        (PING.format(56, 84) + LOST, "timeout"),
        (PING.format(1400, 1428) + "From 10.7.0.1 icmp_seq=1 Destination Host Unreachable\n" + LOST, "timeout"),
        ("PING 10.7.0.9 (10.7.0.9): 56 data bytes\n\n--- 10.7.0.9 ping statistics ---\n"
         "2 packets transmitted, 2 packets received, 0% packet loss\n", "healthy"),
        (LOST, "timeout"),
        ("ping: m9.example: Name or service not known\n", "dns"),
        ("curl: (6) Could not resolve host: m9.example\n", "dns"),
        ("curl: (7) Failed to connect to 10.7.0.9 port 6443: Connection refused\n", "refused"),
        ("curl: (7) Failed to connect to 10.7.0.9 port 6443: No route to host\n", "timeout"),
        ("curl: (28) Operation timed out after 2001 milliseconds with 0 bytes received\n", "timeout"),
        ("curl: (60) SSL certificate problem: certificate has expired\n", "certificate"),
        (TRACE + " 1  10.7.0.9  0.5 ms  0.4 ms\n", "healthy"),
        (TRACE + " 1  gw (10.7.0.1)  0.5 ms\n 2  * * *\n", "timeout"),
        (" 1?: [LOCALHOST]   pmtu 1500\n 1:  10.7.0.9  0.1ms reached\n     Resume: pmtu 1420 hops 1 back 1\n", "mtu"),
        (REPORT.format(10.0), "timeout"),
    ],
)  # fmt: skip
def test_reachability_results_are_classified(text, kind):
    (located,) = read(text)
    assert (located.record.kind, located.record.timestamp) == (kind, None)


def test_mtr_start_line_sets_timestamp():
    for timestamp, lacks in (("2026-03-05T08:01:09+0100", ""), ("Thu Mar  5 07:01:09 2026", "zone")):
        (located,) = read(f"Start: {timestamp}\n{REPORT.format(0.0)}")
        assert located.record.timestamp == (1_772_694_069.0, 1.0, lacks)


@pytest.mark.parametrize(
    ("text", "kind", "expected"),
    [
        ("eth1: mtu 1450   mesh0: mtu 1355", "mtu", {"mtu": 1355, "interfaces": {"eth1": 1450, "mesh0": 1355}}),
        ("2: eth0@if5: <UP,LOWER_UP> mtu 1500 state UP\n    inet 10.7.0.9/24 scope global eth0\n", "mtu",
         {"interface": "eth0", "mtu": 1500, "addresses": "10.7.0.9"}),
        ("2: eth0: <NO-CARRIER,UP> mtu 1500 qdisc mq state DOWN\n", "link", {"state": "DOWN"}),
        ("table inet t {\n\tchain c {\n\t\tcounter packets 3 bytes 9 accept\n\t}\n}\n", "", {}),
        ("  12K  720 DROP  tcp  --  *  *  0.0.0.0/0  0.0.0.0/0  tcp dpt:2380\n", "blocked", {"packets": 12_000}),
        ("DROP       tcp  --  0.0.0.0/0   0.0.0.0/0   tcp dpt:2380\n", "", {"packets": 0}),
        ("\t\ttcp dport 2380 counter packets 12 bytes 720 drop\n", "blocked", {"packets": 12, "verdict": "drop"}),
        ("[12:720] -A INPUT -p tcp --dport 2380 -j DROP\n", "blocked", {"packets": 12}),
        ("07:01:09.250000 IP 10.7.0.1 > 10.7.0.9: ICMP 10.7.1.9 unreachable - need to frag (mtu 1355), length 36\n",
         "mtu", {"mtu": 1355, "source": "10.7.0.1"}),
        ("07:01:09.250000 IP 10.7.0.1.99 > 10.7.0.9.2380: Flags [R.], seq 0, length 0\n", "refused", {}),
    ],
)  # fmt: skip
def test_interfaces_rules_and_packets_are_parsed(text, kind, expected):
    *_, located = read(text)
    assert located.record.kind == kind
    assert select_fields(located, *expected) == expected


@pytest.mark.parametrize(
    ("text", "kind", "expected"),
    [
        ("vm.max_map_count = 65530\n", "state", {"limit": "vm.max_map_count", "current": 65_530}),
        ("net.ipv4.tcp_mem = 1 2 3\n", "", {"limit": "net.ipv4.tcp_mem", "current": "1 2 3"}),
        (
            "open files                          (-n) 1024\n",
            "state",
            {"limit": "open files", "current": 1024},
        ),
        ("max locked memory       (kbytes, -l) unlimited\n", "", {"current": "unlimited"}),
    ],
)
def test_sysctl_and_ulimit_are_parsed(text, kind, expected):
    (located,) = read(text)
    assert (located.record.kind, select_fields(located, *expected)) == (kind, expected)


@pytest.mark.parametrize(
    "packet",
    [
        "IP 10.7.0.1.51820 > 10.7.0.9.51820: UDP, length 148",
        "eth0  Out IP 10.7.0.1.51820 > 10.7.0.9.51820: UDP, length 148",
        "IP (tos 0x0, ttl 64, proto UDP (17), length 176)\n    10.7.0.1.9 > 10.7.0.9.8: [udp sum ok] UDP, length 148",
        "0a:00:00:00:00:01 > 0a:00:00:00:00:02, ethertype IPv4 (0x0800), length 190: "
        "10.7.0.1.9 > 10.7.0.9.8: UDP, length 148",
        "IP 10.7.0.1 > 10.7.0.9: ICMP echo request, id 7, seq 1, length 64",
        "IP 10.7.0.1.40000 > 10.7.0.9.2380: Flags [S], seq 1, win 9, length 0",
    ],
)
def test_request_packets_are_recognized(packet):
    (request,) = read(f"07:01:09.250000 {packet}\n")
    assert request.record.kind == "packet"
    assert select_fields(request, "source", "target", "asks") == {
        "source": "10.7.0.1",
        "target": "10.7.0.9",
        "asks": True,
    }


@pytest.mark.parametrize(
    ("text", "kind", "expected"),
    [
        ("Filesystem      Size  Used Avail Use% Mounted on\n/dev/sda2       9.8G  9.8G     0 100% /var\n", "nospace",
         {"mount": "/var", "used_percent": 100, "what": "space"}),
        ("Filesystem      Inodes   IUsed IFree IUse% Mounted on\n/dev/sda2   99 99 0  100% /var lib\n", "nospace",
         {"mount": "/var lib", "what": "files"}),
        ("               total        used        free      shared  buff/cache   available\n"
         "Mem:            10Gi       9.0Gi       100Mi        13Mi       0.9Gi       512Mi\n"
         "Swap:          4.0Gi       1.0Gi       3.0Gi\n", "sample",
         {"available_percent": 5.0, "swap_used_percent": 25.0}),
        ("avg-cpu:  %user   %nice %system %iowait  %steal   %idle\n   1.00    2.00    3.00   44.00    5.00   45.00\n",
         "sample", {"iowait_percent": 44.0, "steal_percent": 5.0}),
        ("Device   r/s  rkB/s  w/s  wkB/s  r_await  w_await  %util\nsda  1.00  2.00  3.00  4.00  5.50  210.00  99.90\n",
         "sample", {"disk": "sda", "write_ms": 210.0, "busy_percent": 99.9}),
        ("wal: (groupid=0, jobs=1): err= 0: pid=7: Thu Mar  5 07:01:09 2026\n  write: IOPS=1.5k, BW=9KiB/s\n"
         "    sync percentiles (usec):\n     |  1.00th=[ 100],\n     | 99.00th=[25000], 99.99th=[30000]\n",
         "slow-disk", {"sync_p99_s": 0.025, "per_second": 1500.0}),
        ("smartctl 7.3 2022-02-28 r5338 [x]\n\n=== START OF SMART DATA SECTION ===\n"
         "SMART overall-health self-assessment test result: FAILED!\nMedia and Data Integrity Errors:  12\n",
         "hardware",
         {"media_errors": 12, "verdict": "FAILED!"}),
        ("Smart Log for NVME device:nvme0n1 namespace-id:ffffffff\ncritical_warning\t\t: 0\npercentage_used : 3%\n",
         "state", {"critical_warning": 0, "used_percent": 3}),
    ],
)  # fmt: skip
def test_disk_and_memory_reports_are_parsed(text, kind, expected):
    (located,) = read(text)
    assert located.record.kind == kind
    assert select_fields(located, *expected) == expected


@pytest.mark.parametrize(
    "line",
    [
        "* we restarted master-2",
        "Files 12",
        "plain words",
        "2026-03-05 07:01:09.250000 I | raft: hm",
        "--- a",
    ],
)
def test_unrelated_text_is_declined(line):
    assert CommandOutputParser().parse_line(line) is None


SAMPLE_OUTPUTS = [
    PING.format(56, 84) + REPLY.format(64) + LOST,
    REPORT.format(0.0),
    "wal: (groupid=0, jobs=1): err= 0: pid=7: Thu Mar  5 07:01:09 2026\n sync percentiles (usec):\n | 99.00th=[9]",
    "smartctl 7.3 x\nCritical Warning:   0x00\nLocal Time is:  Thu Mar  5 07:01:09 2026 UTC",
    "2: eth0@if5: <UP> mtu 1500 state UP\n    inet 10.7.0.9/24",
    "  12K  720 DROP  tcp  --  *  *  0.0.0.0/0",
    "07:01:09.250000 IP a > b: hm",
    "avg-cpu:  %user   %nice %system %iowait  %steal   %idle\n 1,00 2,00 3,00 4,00 5,00 6,00",
    "      total        used        free      shared \nMem: 1Gi 2Gi 3Gi",
]


@given(corrupted_lines(SAMPLE_OUTPUTS))
def test_malformed_output_does_not_raise(text):
    CommandOutputParser().parse_line(text)
    list(FileParser([CommandOutputParser()]).read(io.BytesIO(text.encode("utf-8", "replace"))))


@given(
    mistyped_objects(
        [{"report": {"mtr": {}, "hubs": [{"host": "10.7.0.9", "Loss%": 0.0, "Snt": 1, "Avg": 0.1}]}}]
    )
)
def test_malformed_objects_do_not_raise(item):
    list(CommandOutputParser().parse_item(item) or ())
