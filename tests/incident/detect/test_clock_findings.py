"""Tests of the clock and certificate detectors."""

from __future__ import annotations

from detector_harness import make_detector, mentions, run_detectors

from meshlab.incident.detect import clocks


def make_rejection(now: str, direction: str, limit: str) -> str:
    return (
        f'2026-05-02 {now}.250001 I | embed: rejected connection from "192.0.2.9:4" (error "tls: failed to verify '
        "certificate: x509: certificate has expired or is not yet valid: "
        f"current time 2026-05-02T{now}Z is {direction} "
        f'{limit}", ServerName "one")\n'
    )


def test_not_yet_valid_certificate_is_clock_skew() -> None:
    log = make_rejection("03:04:05", "before", "2026-05-02T03:14:05Z")
    (finding,) = run_detectors(
        [
            clocks.detect_not_yet_valid_certificates,
            make_detector("certificate", "certificate-name", "certificate-authority"),
        ],
        {"etcd-master-1.log": log + log},
    )
    assert (finding.kind, finding.component) == ("clock-skew", "master-1")
    assert "at least 10 min behind" in finding.text
    assert mentions(finding, "once", "03:14:05", "03:04:05")


def test_clock_at_1970_is_reported_as_unset() -> None:
    log = (
        '192.0.2.1: user: warning: [1970-01-01T00:00:20Z]: [talos] controller failed {"error": "x509: certificate has '
        'expired or is not yet valid: current time 1970-01-01T00:00:20Z is before 2026-05-02T03:14:05Z"}\n'
    )
    (finding,) = run_detectors(clocks.detect_not_yet_valid_certificates, {"paste.txt": log})
    assert mentions(finding, "192.0.2.1", "not set")


def test_expired_certificate_is_not_clock_skew() -> None:
    log = make_rejection("03:04:05", "after", "2026-05-01T03:04:05Z")
    (finding,) = run_detectors(
        [
            clocks.detect_not_yet_valid_certificates,
            make_detector("certificate", "certificate-name", "certificate-authority"),
        ],
        {"etcd-master-1.log": log},
    )
    assert finding.kind == "certificate"
    assert mentions(finding, "expired", "2026-05-01", "03:04:05", "master-1", "24 h")


def test_rejection_without_timestamps_stays_ambiguous() -> None:
    log = (
        '2026-05-02 03:04:05.250001 I | embed: rejected connection from "192.0.2.9:4" (error "x509: certificate has '
        'expired or is not yet valid", ServerName "")\n'
    )
    (finding,) = run_detectors(
        [
            clocks.detect_not_yet_valid_certificates,
            make_detector("certificate", "certificate-name", "certificate-authority"),
        ],
        {"etcd-master-1.log": log},
    )
    assert mentions(finding, "expired or is not yet valid")


def test_vault_certificate_rejection_shows_skew() -> None:
    log = (
        '2026-05-02T03:04:05.250Z [ERROR] storage.raft: failed to make requestVote RPC: target="{Voter a b:8201}" '
        'error="x509: certificate has expired or is not yet valid: current time 2026-05-02T03:04:05Z is before '
        '2026-05-02T05:04:05Z"\n'
    )
    (finding,) = run_detectors(clocks.detect_not_yet_valid_certificates, {"vault-0.log": log})
    assert mentions(finding, "vault-0", "2 h behind")


NTP_TABLE = (
    "NODE        NTP-SERVER   NODE-TIME                                 NTP-SERVER-TIME\n"
    "192.0.2.1   ntp.example  2026-05-02 03:04:05.250000000 +0000 UTC   2026-05-02 03:05:05.250000000 +0000 UTC\n"
    "192.0.2.2   ntp.example  2026-05-02 03:05:05.350000000 +0000 UTC   2026-05-02 03:05:05.250000000 +0000 UTC\n"
)


def test_only_skewed_clocks_are_reported() -> None:
    (finding,) = run_detectors(clocks.detect_clock_skew, {"times.txt": NTP_TABLE})
    assert mentions(finding, "192.0.2.1", "1 min behind", "ntp.example")


def test_clock_step_has_size_and_direction() -> None:
    step = "May  2 03:04:05 worker-1 ntpd[9]: 0.0.0.0 c61c 0c clock_step -3600.25 s\n"
    (finding,) = run_detectors(clocks.detect_clock_steps, {"syslog.txt": step})
    assert mentions(finding, "worker-1", "back", "1 h")
    assert not run_detectors(clocks.detect_clock_steps, {"syslog.txt": step.replace("-3600.25", "-0.25")})


def test_clock_jump_of_unknown_size_is_reported() -> None:
    log = "May  2 03:04:05 m-1 systemd-journald[9]: Time jumped backwards, rotating.\n"
    (finding,) = run_detectors(clocks.detect_clock_steps, {"journal.txt": log})
    assert mentions(finding, "m-1", "backwards", "unknown")
