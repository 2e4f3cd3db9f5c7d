"""Tests of the etcd detectors, including similar logs that must not match."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
from detector_harness import make_detector, mentions, run_detectors

from meshlab.incident.detect.etcd import disk, leaders, learners, members, peers, storage
from meshlab.incident.pipeline import analyse_files
from meshlab.model.states import State

MEMBER_1 = "1ad0c5b7a2d4c311"
MEMBER_2 = "2bf21d07e5a84c22"
MEMBER_3 = "3c710e9b35f26c33"
DECIMAL_IDS = {id_: int(id_, 16) for id_ in (MEMBER_1, MEMBER_2, MEMBER_3)}


def make_line(second: float, message: str, **fields: Any) -> str:
    timestamp = f"2026-05-02T03:{int(second) // 60:02}:{second % 60:06.3f}Z"
    named = {name.replace("_", "-"): value for name, value in fields.items()}
    return json.dumps({"level": "info", "ts": timestamp, "msg": message, **named}) + "\n"


def make_member_list(*ids: str, status: str = "started") -> str:
    return "".join(
        f"{id_}, {status}, m-{id_[0]}, https://192.0.2.{id_[0]}:2380, https://192.0.2.{id_[0]}:2379, false\n"
        for id_ in ids
    )


FAILOVER_LOG = (
    make_line(1, f"{MEMBER_2} lost leader {MEMBER_1} at term 7")
    + make_line(1, f"{MEMBER_2} became candidate at term 8")
    + make_line(3, f"{MEMBER_2} became leader at term 8")
)


def test_leader_change_names_leaders_and_downtime() -> None:
    (change,) = run_detectors(
        leaders.detect_leader_changes,
        {"etcd-master-2.log": FAILOVER_LOG, "members.txt": make_member_list(MEMBER_1, MEMBER_2, MEMBER_3)},
    )
    assert mentions(change, "m-2", "term 8", "m-1", "2 s")
    assert change.state is State.NO_LEADER


def test_leadership_transfer_is_recognized() -> None:
    transfer = make_line(2.9, f"{MEMBER_1} [term 7] starts to transfer leadership to {MEMBER_2}")
    (change,) = run_detectors(
        leaders.detect_leader_changes, {"etcd-master-2.log": FAILOVER_LOG, "etcd-master-1.log": transfer}
    )
    assert mentions(change, "transfer")


def test_follower_learning_of_leader_is_not_a_change() -> None:
    late = make_line(30, f"{MEMBER_3} elected leader {MEMBER_2} at term 8")
    assert not run_detectors(leaders.detect_leader_changes, {"etcd-master-3.log": late})


def test_many_elections_are_summarized() -> None:
    log = "".join(
        make_line(term, f"{(MEMBER_1, MEMBER_2)[term % 2]} became leader at term {term}")
        for term in range(2, 22)
    )
    (change,) = run_detectors(leaders.detect_leader_changes, {"etcd.log": log})
    assert mentions(change, "20 elections", "2", "21")


def test_one_leaderless_member_is_not_an_outage() -> None:
    alone = make_line(1, f"{MEMBER_3} lost leader {MEMBER_1} at term 7")
    others = make_line(0, f"{MEMBER_2} elected leader {MEMBER_1} at term 7")
    (lost,) = run_detectors(
        leaders.detect_leaderless_members, {"etcd-master-3.log": alone, "etcd-master-2.log": others}
    )
    assert (lost.component, lost.state) == ("master-3", None)


def test_slow_disk_reports_duration_and_election() -> None:
    slow = make_line(2, "slow fdatasync", took="3.5s") + make_line(
        2, "failed to send out heartbeat on time", exceeded_duration="3.1s"
    )
    slow += make_line(2, "starting member", local_member_id=MEMBER_1)
    (finding,) = run_detectors(
        disk.detect_slow_disks, {"etcd-master-1.log": slow, "etcd-master-2.log": FAILOVER_LOG}
    )
    assert finding.component == "master-1"
    assert mentions(finding, "3.5 s", "heartbeats", "3.1 s")
    assert mentions(finding, "master-2", "elected", "term 8")


def test_slow_requests_are_not_a_slow_disk() -> None:
    slow = make_line(2, "apply request took too long", took="3.5s")
    late = make_line(2, "failed to send out heartbeat on time", exceeded_duration="3ms")
    assert not run_detectors(disk.detect_slow_disks, {"etcd-master-1.log": slow + late})


def test_late_heartbeats_alone_suggest_disk_or_cpu() -> None:
    late = make_line(2, "leader failed to send out heartbeat on time", exceeded_duration="288ms")
    (finding,) = run_detectors(disk.detect_slow_disks, {"etcd-master-1.log": late})
    assert (finding.kind, finding.fault) == ("slow-disk", "late-heartbeats")
    assert mentions(finding, "disk", "CPU")


REMOVED = make_line(9, "server error", error="the member has been permanently removed from the cluster")


def test_removed_member_reports_remaining_quorum() -> None:
    log = make_line(8, "starting etcd server", local_member_id=MEMBER_3) + REMOVED
    (finding,) = run_detectors(
        members.detect_removed_running_members,
        {"etcd-master-3.log": log, "members.txt": make_member_list(MEMBER_1, MEMBER_2)},
    )
    assert finding.component == "master-3"
    assert mentions(finding, "2 voters", "both", "loses quorum")


def test_rejoined_member_is_not_degraded() -> None:
    files = {"etcd-master-3.log": make_line(8, "starting etcd server", local_member_id=MEMBER_3) + REMOVED}
    (finding,) = run_detectors(
        members.detect_removed_running_members,
        files | {"members.txt": make_member_list(MEMBER_1, MEMBER_2, MEMBER_3)},
    )
    assert finding.text.endswith("it is a member again")
    assert finding.state is None


def test_removal_by_omni_is_attributed() -> None:
    omni = {
        "level": "warn",
        "ts": 1777691040.5,
        "msg": "etcd audit: removed orphan",
        "id": MEMBER_3,
        "component": "omni",
    }
    log = make_line(8, "starting etcd server", local_member_id=MEMBER_3) + REMOVED
    (finding,) = run_detectors(
        members.detect_removed_running_members,
        {"etcd-master-3.log": log, "omni.log": json.dumps(omni) + "\n"},
    )
    assert mentions(finding, "master-3", "removed", "running", "Omni")


def test_removal_of_dead_member_is_a_plain_change() -> None:
    log = make_line(9, "removed member", removed_remote_peer_id=MEMBER_3)
    files = {"etcd-master-1.log": log, "etcd-master-2.log": log}
    assert not run_detectors(members.detect_removed_running_members, files)
    (finding,) = run_detectors(members.detect_membership_changes, files)
    assert finding.text == f"{MEMBER_3} was removed from etcd's members"


STORED_MEMBER = (
    f"{{ID:{MEMBER_3} RaftAttributes:{{PeerURLs:[https://192.0.2.3:2380] IsLearner:false}} "
    "Attributes:{Name:m-3 ClientURLs:[]}}"
)
ZOMBIE_DETECTED = make_line(5, "Detected member only in v3store but missing in v2store", member=STORED_MEMBER)


def test_zombie_voters_count_towards_quorum() -> None:
    log = make_line(4, "starting etcd server", local_server_version="3.6.2") + ZOMBIE_DETECTED
    files = {
        "etcd-master-1.log": log,
        "before.txt": make_member_list(MEMBER_1, MEMBER_2),
        "after.txt": make_member_list(MEMBER_1, MEMBER_2, MEMBER_3),
    }
    (finding,) = run_detectors(members.detect_zombie_voters, files)
    assert finding.component == "m-1" or finding.component == "master-1"
    assert mentions(finding, "3.6.2", "m-3", "192.0.2.3", "voters")
    assert "voters known before: 2, after: 3" in finding.text
    assert not run_detectors(members.detect_member_list_differences, files)  # the log explains the difference


def make_stored_member_line(member: str) -> str:
    return (
        ZOMBIE_DETECTED.replace(MEMBER_3, member)
        .replace("m-3", f"m-{member[0]}")
        .replace(".3:", f".{member[0]}:")
    )


def test_restart_before_first_snapshot_lists_live_members() -> None:
    log = "".join(map(make_stored_member_line, (MEMBER_1, MEMBER_2, MEMBER_3)))
    assert not run_detectors(members.detect_zombie_voters, {"etcd-m-1.log": log})
    log += "".join(
        make_line(second, "lost TCP streaming connection with remote peer", remote_peer_id=MEMBER_3)
        for second in (9, 400)
    )
    (finding,) = run_detectors(peers.detect_lost_peers, {"etcd-m-1.log": log})
    assert finding.component == "m-3"


def test_member_newer_than_snapshot_is_no_zombie_once_it_connects() -> None:
    log = ZOMBIE_DETECTED + make_line(6, "peer became active", peer_id=MEMBER_3)
    assert not run_detectors(members.detect_zombie_voters, {"etcd-m-1.log": log})


@pytest.mark.parametrize(
    ("message", "faults"), [("controller failed", ["omni-etcd-full"]), ("manifest sync failed", [])]
)
def test_omni_has_its_own_etcd(message: str, faults: list[str]) -> None:
    error = "etcdserver: mvcc: database space exceeded"
    log = make_line(1, message, level="error", component="omni_runtime", error=error)
    findings = run_detectors(make_detector("omni-etcd-full", "nospace"), {"server.log": log})
    assert [finding.fault for finding in findings] == faults


def test_listed_member_is_not_assumed_to_be_a_machine(tmp_path: Path) -> None:
    def get_zombie_text(folder: str, **extra_files: str) -> str:
        (tmp_path / folder).mkdir()
        for name, text in {
            "etcd-m-1.log": ZOMBIE_DETECTED,
            "after.txt": make_member_list(MEMBER_1, MEMBER_2, MEMBER_3),
            **extra_files,
        }.items():
            (tmp_path / folder / name).write_text(text)
        findings = analyse_files([tmp_path / folder], tmp_path / f"{folder}-read").findings
        return next(finding.text for finding in findings if finding.fault == "zombie-voters")

    assert "are in no list of machines among these files" in get_zombie_text("alone")
    machine_log = "2026-05-02T03:00:10+0000 m-3 systemd[1]: Started etcd.service.\n"
    assert "no list of machines" not in get_zombie_text("with", journal=machine_log)


def test_replayed_configuration_is_ignored() -> None:
    log = ZOMBIE_DETECTED + make_line(
        6, f"{MEMBER_1} switched to configuration voters=({DECIMAL_IDS[MEMBER_1]})"
    )
    log += make_line(
        6.1,
        f"{MEMBER_1} switched to configuration voters=({DECIMAL_IDS[MEMBER_1]} "
        f"{DECIMAL_IDS[MEMBER_2]} {DECIMAL_IDS[MEMBER_3]})",
    )
    (finding,) = run_detectors(members.detect_zombie_voters, {"etcd-master-1.log": log})
    assert "known before" not in finding.text


def make_replacement_log(removed: float, added: float) -> str:
    urls = ["https://192.0.2.2:2380"]
    removal = make_line(
        removed, "removed member", removed_remote_peer_id=MEMBER_2, removed_remote_peer_urls=urls
    )
    return removal + make_line(
        added, "added member", added_peer_id="4d61fe69d02b48a6", added_peer_peer_urls=urls
    )


PEER_INACTIVE = make_line(10, "peer became inactive (message send to peer failed)", peer_id=MEMBER_2)


def test_immediate_readd_of_lost_member_is_diskless() -> None:
    files = {
        "etcd-master-1.log": PEER_INACTIVE + make_replacement_log(70, 70.1),
        "before.txt": make_member_list(MEMBER_1, MEMBER_2, MEMBER_3),
    }
    (finding,) = run_detectors(members.detect_wiped_members, files)
    assert (finding.kind, finding.component) == ("diskless", "m-2")
    assert finding.end is not None and round(finding.end[0] - finding.start[0]) == 60


@pytest.mark.parametrize(
    "log",
    [
        make_replacement_log(70, 70.1),
        PEER_INACTIVE
        + make_line(20, "peer became active", peer_id=MEMBER_2)
        + make_replacement_log(70, 70.1),
        PEER_INACTIVE + make_replacement_log(70, 200),
        make_line(5, "starting etcd server") + PEER_INACTIVE + make_replacement_log(12, 12.1),
    ],
    ids=["never lost", "reconnected", "manual replacement", "replayed"],
)
def test_other_replacements_are_not_diskless(log: str) -> None:
    assert not run_detectors(members.detect_wiped_members, {"etcd-master-1.log": log})


def test_member_only_in_store_is_not_a_voter() -> None:
    assert not run_detectors(
        members.detect_zombie_voters,
        {"etcd-master-1.log": ZOMBIE_DETECTED, "members.txt": make_member_list(MEMBER_1, MEMBER_2)},
    )


def test_member_lists_are_ordered_by_file_name() -> None:
    files = {
        "members-before.txt": make_member_list(MEMBER_1, MEMBER_2, MEMBER_3),
        "members-after.txt": make_member_list(MEMBER_1, MEMBER_2),
    }
    (finding,) = run_detectors(members.detect_member_list_differences, files)
    assert mentions(finding, "before: 3", "after: 2", "m-3 left", "2 voters")
    assert not run_detectors(
        members.detect_member_list_differences,
        {
            "a.txt": make_member_list(MEMBER_1, MEMBER_2, MEMBER_3),
            "b.txt": make_member_list(MEMBER_1, MEMBER_2),
        },
    )


def test_unstarted_voter_counts_towards_quorum() -> None:
    files = {
        "members.txt": make_member_list(MEMBER_1, MEMBER_2)
        + f"{MEMBER_3}, unstarted, , https://192.0.2.3:2380, , false\n"
    }
    (finding,) = run_detectors(members.detect_member_list_differences, files)
    assert finding.text.startswith("192.0.2.3 never started")
    assert mentions(finding, "2 of 3", "both")


LEARNER = make_line(
    1,
    f"{MEMBER_1} switched to configuration voters=({DECIMAL_IDS[MEMBER_1]}) learners=({DECIMAL_IDS[MEMBER_2]})",
    local_member_id=MEMBER_1,
)


def test_stuck_learner_blocks_next_member() -> None:
    refused = (
        "192.0.2.3: user: warning: [2026-05-02T03:01:05Z]: [talos] retrying error: error adding member: "
    )
    refused += "etcdserver: too many learner members in cluster\n"
    files = {"etcd-master-1.log": LEARNER, "paste.txt": refused, "members.txt": make_member_list(MEMBER_1)}
    (finding,) = run_detectors(learners.detect_stuck_learners, files)
    assert "192.0.2.3 waits for it" in finding.text
    assert mentions(finding, "1 voter", "1 learner", "loses quorum")


def test_brief_promotion_rejections_are_ignored() -> None:
    refused = make_line(2, "rejecting promote learner: learner is not ready")
    assert not run_detectors(learners.detect_stuck_learners, {"etcd.log": LEARNER + refused})
    promoted = make_line(50, "rejecting promote learner: learner is not ready")
    promoted += make_line(51, "promote member", promoted_member_id=MEMBER_2)
    assert not run_detectors(learners.detect_stuck_learners, {"etcd.log": LEARNER + promoted})


SERVICES = (
    "NODE        SERVICE   STATE     HEALTH   LAST CHANGE   LAST EVENT\n"
    "192.0.2.2   etcd      Running   Fail     9m0s ago      "
    "Health check failed: etcdserver: rpc not supported for learner\n"
)


def test_learner_is_detected_from_tables() -> None:
    files = {
        "members.txt": make_member_list(MEMBER_1) + make_member_list(MEMBER_2).replace("false", "true"),
        "services.txt": SERVICES,
    }
    (finding,) = run_detectors(learners.detect_stuck_learners, files)
    assert mentions(finding, "m-2", "learner", "9 min")
    assert finding.kind == "learner-stuck"


def test_successful_join_clears_wait() -> None:
    dmesg = "192.0.2.3: user: warning: [2026-05-02T03:01:05Z]: [talos] "
    refused = dmesg + "retrying error: error adding member: etcdserver: too many learner members in cluster\n"
    (finding,) = run_detectors(learners.detect_stuck_learners, {"paste.txt": refused})
    assert finding.text.startswith("192.0.2.3 waits to join etcd")
    joined = dmesg.replace("03:01", "03:02") + "service[etcd](Running): Health check successful\n"
    assert not run_detectors(learners.detect_stuck_learners, {"paste.txt": refused + joined})


STREAM_LOST = make_line(1, "lost TCP streaming connection with remote peer", remote_peer_id=MEMBER_1)


def test_lost_peer_reports_remaining_quorum() -> None:
    elected = make_line(3, f"{MEMBER_2} became leader at term 8")
    (finding,) = run_detectors(
        peers.detect_lost_peers,
        {
            "etcd-master-2.log": STREAM_LOST + elected,
            "members.txt": make_member_list(MEMBER_1, MEMBER_2, MEMBER_3),
        },
    )
    assert mentions(finding, "m-2", "leader", "term 8")
    assert mentions(finding, "2 of 3", "both")


def test_reconnected_or_logging_peer_is_not_lost() -> None:
    reconnected = make_line(4, "peer became active", peer_id=MEMBER_1)
    assert not run_detectors(peers.detect_lost_peers, {"etcd-master-2.log": STREAM_LOST + reconnected})
    peer_log = make_line(0, "starting member", local_member_id=MEMBER_1) + make_line(
        9, f"{MEMBER_1} became leader at term 8"
    )
    assert not run_detectors(
        peers.detect_lost_peers, {"etcd-master-2.log": STREAM_LOST, "etcd-master-1.log": peer_log}
    )


def test_one_recovery_report_separates_two_losses() -> None:
    second_loss = make_line(50, "lost TCP streaming connection with remote peer", remote_peer_id=MEMBER_1)
    with_recovery = STREAM_LOST + make_line(4, "peer became active", peer_id=MEMBER_1) + second_loss
    without_recovery = STREAM_LOST + second_loss
    (finding,) = run_detectors(
        peers.detect_lost_peers, {"etcd-master-2.log": with_recovery, "etcd-master-3.log": without_recovery}
    )
    assert finding.proof[0] in ("etcd-master-2.log:3", "etcd-master-3.log:2")


def test_isolated_member_does_not_determine_quorum() -> None:
    both = STREAM_LOST + make_line(
        1, "lost TCP streaming connection with remote peer", remote_peer_id=MEMBER_2
    )
    (finding,) = run_detectors(
        peers.detect_lost_peers,
        {"etcd-master-3.log": both, "members.txt": make_member_list(MEMBER_1, MEMBER_2, MEMBER_3)},
    )
    assert "quorum" not in finding.text


STATUS = (
    "NODE        MEMBER             DB SIZE   IN USE            RAFT TERM   LEARNER   ERRORS\n"
    f"192.0.2.1   {MEMBER_1}   2.1 GB    90 MB (4.3%)      9           false\n"
)


def test_full_database_differs_from_full_disk() -> None:
    full = make_line(1, "alarm raised", alarm="NOSPACE", **{"from": MEMBER_1})
    (finding,) = run_detectors(
        [storage.detect_nospace_alarms, make_detector("full-disk")], {"etcd.log": full, "status.txt": STATUS}
    )
    assert mentions(finding, "NOSPACE", "192.0.2.1")
    assert mentions(finding, "90 MB", "2.1 GB", "192.0.2.1", "fragmentation")
    disk_full = make_line(
        1, "failed to save entries", error="write /var/lib/etcd/0.wal: no space left on device"
    )
    (finding,) = run_detectors(
        [storage.detect_nospace_alarms, make_detector("full-disk")], {"etcd-master-1.log": disk_full}
    )
    assert finding.component == "master-1" and mentions(finding, "no space left on device")


def test_disarming_ends_alarm() -> None:
    log = make_line(1, "alarm raised", alarm="NOSPACE", **{"from": MEMBER_1})
    log += make_line(59, "alarm disarmed", alarm="NOSPACE", **{"from": MEMBER_1})
    (finding,) = run_detectors(storage.detect_nospace_alarms, {"etcd.log": log})
    assert finding.end is not None and finding.end[0] > finding.start[1]


def test_full_vault_disk_is_not_an_etcd_alarm() -> None:
    log = '2026-05-02T03:04:05.250Z [ERROR] storage.raft: failed to take snapshot: error="no space left on device"\n'
    assert not run_detectors(storage.detect_nospace_alarms, {"vault-0.log": log})


def test_corrupt_alarm_names_its_member() -> None:
    log = make_line(1, "found different hash values from remote peer", remote_peer_id=MEMBER_2)
    log += make_line(1, "alarm raised", alarm="CORRUPT", **{"from": MEMBER_2})
    (finding,) = run_detectors(storage.detect_inconsistent_data, {"etcd.log": log})
    assert (finding.component, finding.kind) == (MEMBER_2, "corrupt")


def test_damaged_files_differ_from_hash_mismatch() -> None:
    for text, damage in (
        ("snap file is corrupt", "corrupt"),
        ("freepages: failed to get all reachable pages (page 7: multiple references)", "reachable pages"),
        ("failed to open WAL: wal: file not found", "wal: file not found"),
    ):
        log = json.dumps({"level": "panic", "ts": "2026-05-02T03:04:05Z", "msg": text}) + "\n"
        (finding,) = run_detectors(
            [storage.detect_inconsistent_data, storage.detect_damaged_data], {"etcd-master-1.log": log}
        )
        assert finding.component == "master-1"
        assert mentions(finding, f"({damage})")


def test_lost_log_differs_from_damaged_files() -> None:
    # etcd 2 and 3.0 omit the hint that the Raft log may have been lost.
    panic = "panic: tocommit(9) is out of range [lastIndex(0)]"
    (finding,) = run_detectors(
        [storage.detect_inconsistent_data, storage.detect_damaged_data], {"etcd-master-1.log": f"{panic}\n"}
    )
    assert finding.fault == "lost-log"
    assert mentions(finding, "entry 0", "entry 9")


@pytest.mark.parametrize(
    ("cut_at", "fault"), [("03:04:04", ""), ("01:00:00", "lost-log"), ("03:04:30", "lost-log")]
)
def test_recent_wal_repair_indicates_corruption(cut_at: str, fault: str) -> None:
    cut = {"level": "info", "ts": f"2026-05-02T{cut_at}Z", "msg": "repaired WAL", "error": "unexpected EOF"}
    panic = {
        "level": "panic",
        "ts": "2026-05-02T03:04:05Z",
        "msg": "tocommit(90) is out of range [lastIndex(7)]",
    }
    (finding,) = run_detectors(
        [storage.detect_damaged_data], {"etcd-master-1.log": f"{json.dumps(cut)}\n{json.dumps(panic)}\n"}
    )
    assert (finding.fault, len(finding.proof)) == (fault, 1 if fault else 2)
    assert not run_detectors(
        [storage.detect_inconsistent_data, storage.detect_damaged_data],
        {"etcd-master-1.log": f"{json.dumps(cut)}\n"},
    )


def test_chain_database_corruption_is_ignored() -> None:
    log = "03:04:05.120 ERROR [main] [DB](LevelDbDataSourceImpl.java:155) Database account corrupted, please delete"
    assert not run_detectors(
        [storage.detect_inconsistent_data, storage.detect_damaged_data], {"tron.log": log}
    )


def test_cluster_id_mismatch_in_legacy_logs() -> None:
    log = f"2026-05-02 03:04:05.120301 E | rafthttp: request cluster ID mismatch (got {MEMBER_1} want {MEMBER_2})\n"
    reason = f"(cluster ID mismatch: peer[{MEMBER_3}]={MEMBER_1}, local={MEMBER_2})"
    journal = f"May 02 03:04:06 m-2 etcd[7]: request sent was ignored {reason}"
    for files in ({"etcd-m-1.log": log}, {"journal.txt": journal}):
        (finding,) = run_detectors(members.detect_cluster_id_mismatches, files)
        assert finding.fault == "second-cluster"
        assert f"({MEMBER_1} and {MEMBER_2})" in finding.text


def test_removal_by_controller_is_attributed() -> None:
    console = (
        '2026-05-02T03:00:05Z\tINFO\tcontrollers.ControlPlane\tremoving orphaned member\t{"member": "m-2", "id": '
        f"{DECIMAL_IDS[MEMBER_2]}}}\n"
    )
    (removed,) = run_detectors(members.detect_membership_changes, {"controller.log": console})
    assert mentions(removed, "m-2", "removed", "ControlPlane")


def test_misjoined_member_quotes_error() -> None:
    log = make_line(1, "discovery failed", error=f"member {MEMBER_1} has already been bootstrapped")
    (finding,) = run_detectors(make_detector("misjoined"), {"etcd-m-1.log": log})
    assert (finding.component, finding.fault) == ("m-1", "misjoined")
    assert mentions(finding, "has already been bootstrapped")


def test_repeated_request_timeouts_are_detected() -> None:
    timeout = "$ kubectl delete pod geth-0\nError from server: etcdserver: request timed out\n"
    (finding,) = run_detectors(make_detector("etcd-mute"), {"terminal.txt": timeout * 2})
    assert (finding.component, finding.fault) == ("etcd", "etcd-mute")
    assert not run_detectors(make_detector("etcd-mute"), {"terminal.txt": timeout})


def test_too_large_resource_version_indicates_restore() -> None:
    line = "E0502 03:04:05.120301  7 reflector.go:178] Failed to list *v1.Pod: Timeout: "
    log = f"{line}Too large resource version: 910, current: 7\n"
    (finding,) = run_detectors(make_detector("revision-back"), {"controller.log": log})
    assert mentions(finding, "910", "current: 7")
    assert finding.fault == "revision-back"


def test_learner_is_detected_from_service_list() -> None:
    services = "NODE   SERVICE   STATE     HEALTH   LAST CHANGE   LAST EVENT\n"
    services += (
        "cp-1   etcd      Running   Fail     13m24s ago    Health check failed: etcdserver: rpc not supported"
    )
    (finding,) = run_detectors(learners.detect_stuck_learners, {"services.txt": f"{services} for learner\n"})
    assert (finding.kind, finding.component) == ("learner-stuck", "cp-1")


def test_rejected_reconfiguration_in_talos_log() -> None:
    refused = "etcdserver: re-configuration failed due to not enough started members"
    log = f"192.0.2.1: user: warning: [2026-05-02T03:04:05.25Z]: [talos] upgrade failed: {refused}\n"
    (finding,) = run_detectors(make_detector("too-few-started"), {"dmesg.txt": log})
    assert (finding.fault, "not enough started members" in finding.text) == ("too-few-started", True)


def test_slow_requests_are_reported_without_slow_syncs() -> None:
    late = '2026-05-02 03:04:0{}.000000 W | etcdserver: read-only range request "key" took too long ({}) to execute\n'
    sync = "2026-05-02 03:04:09.000000 W | wal: sync duration of 2.5s, expected less than 1s\n"
    (finding,) = run_detectors(
        disk.detect_slow_requests, {"etcd.log": late.format(1, "1.5s") + late.format(2, "300ms")}
    )
    assert finding.count == 1 and mentions(finding, "1.5 s")
    assert not run_detectors(
        disk.detect_slow_requests, {"etcd.log": late.format(1, "1.5s") + late.format(2, "2s") + sync}
    )
    assert not run_detectors(
        disk.detect_slow_requests, {"etcd.log": late.format(1, "150ms") + late.format(2, "300ms")}
    )
