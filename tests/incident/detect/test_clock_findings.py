"""Tests of the clock and certificate detectors."""

from __future__ import annotations

from found_in import faults, found, mentions

from meshlab.incident.detect import clocks


def refused(now: str, way: str, limit: str) -> str:
    return (
        f'2026-05-02 {now}.250001 I | embed: rejected connection from "192.0.2.9:4" (error "tls: failed to verify '
        f"certificate: x509: certificate has expired or is not yet valid: current time 2026-05-02T{now}Z is {way} "
        f'{limit}", ServerName "one")\n'
    )


def test_a_certificate_that_is_not_valid_yet_tells_of_a_clock() -> None:
    log = refused("03:04:05", "before", "2026-05-02T03:14:05Z")
    (finding,) = found(
        [clocks.too_new, faults("certificate", "certificate-name", "certificate-authority")],
        {"etcd-master-1.log": log + log},
    )
    assert (finding.kind, finding.component) == ("clock-skew", "master-1")
    assert "at least 10 min behind" in finding.text
    assert mentions(finding, "once", "03:14:05", "03:04:05")


def test_a_clock_that_was_never_set_is_not_told_in_decades() -> None:
    log = (
        '192.0.2.1: user: warning: [1970-01-01T00:00:20Z]: [talos] controller failed {"error": "x509: certificate has '
        'expired or is not yet valid: current time 1970-01-01T00:00:20Z is before 2026-05-02T03:14:05Z"}\n'
    )
    (finding,) = found(clocks.too_new, {"paste.txt": log})
    assert mentions(finding, "192.0.2.1", "not set")


def test_a_certificate_that_expired_is_no_matter_of_clocks() -> None:
    log = refused("03:04:05", "after", "2026-05-01T03:04:05Z")
    (finding,) = found(
        [clocks.too_new, faults("certificate", "certificate-name", "certificate-authority")],
        {"etcd-master-1.log": log},
    )
    assert finding.kind == "certificate"
    assert mentions(finding, "expired", "2026-05-01", "03:04:05", "master-1", "24 h")


def test_an_old_program_does_not_say_which_it_was_and_neither_do_we() -> None:
    log = (
        '2026-05-02 03:04:05.250001 I | embed: rejected connection from "192.0.2.9:4" (error "x509: certificate has '
        'expired or is not yet valid", ServerName "")\n'
    )
    (finding,) = found(
        [clocks.too_new, faults("certificate", "certificate-name", "certificate-authority")],
        {"etcd-master-1.log": log},
    )
    assert mentions(finding, "expired or is not yet valid")


def test_a_certificate_that_vaults_servers_refuse_each_other_tells_of_a_clock_too() -> None:
    log = (
        '2026-05-02T03:04:05.250Z [ERROR] storage.raft: failed to make requestVote RPC: target="{Voter a b:8201}" '
        'error="x509: certificate has expired or is not yet valid: current time 2026-05-02T03:04:05Z is before '
        '2026-05-02T05:04:05Z"\n'
    )
    (finding,) = found(clocks.too_new, {"vault-0.log": log})
    assert mentions(finding, "vault-0", "2 h behind")


TIMES = (
    "NODE        NTP-SERVER   NODE-TIME                                 NTP-SERVER-TIME\n"
    "192.0.2.1   ntp.example  2026-05-02 03:04:05.250000000 +0000 UTC   2026-05-02 03:05:05.250000000 +0000 UTC\n"
    "192.0.2.2   ntp.example  2026-05-02 03:05:05.350000000 +0000 UTC   2026-05-02 03:05:05.250000000 +0000 UTC\n"
)


def test_of_measured_clocks_only_those_that_are_off_are_told() -> None:
    (finding,) = found(clocks.off, {"times.txt": TIMES})
    assert mentions(finding, "192.0.2.1", "1 min behind", "ntp.example")


def test_a_clock_that_was_set_says_by_how_much_and_where_to() -> None:
    step = "May  2 03:04:05 worker-1 ntpd[9]: 0.0.0.0 c61c 0c clock_step -3600.25 s\n"
    (finding,) = found(clocks.was_set, {"syslog.txt": step})
    assert mentions(finding, "worker-1", "back", "1 h")
    assert not found(clocks.was_set, {"syslog.txt": step.replace("-3600.25", "-0.25")})


def test_a_clock_that_jumped_says_so_without_a_length() -> None:
    log = "May  2 03:04:05 m-1 systemd-journald[9]: Time jumped backwards, rotating.\n"
    (finding,) = found(clocks.was_set, {"journal.txt": log})
    assert mentions(finding, "m-1", "backwards", "unknown")
