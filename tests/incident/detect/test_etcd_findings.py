"""Tests of the etcd detectors, including similar logs that must not match."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
from found_in import faults, found, mentions

from meshlab.incident.detect.etcd import disk, leaders, learners, members, peers, storage
from meshlab.incident.pipeline import gather
from meshlab.model.states import State

ONE = "1ad0c5b7a2d4c311"
TWO = "2bf21d07e5a84c22"
THREE = "3c710e9b35f26c33"
NUMBERS = {id_: int(id_, 16) for id_ in (ONE, TWO, THREE)}


def line(second: float, message: str, **fields: Any) -> str:
    timestamp = f"2026-05-02T03:{int(second) // 60:02}:{second % 60:06.3f}Z"
    named = {name.replace("_", "-"): value for name, value in fields.items()}
    return json.dumps({"level": "info", "ts": timestamp, "msg": message, **named}) + "\n"


def listed(*ids: str, status: str = "started") -> str:
    return "".join(
        f"{id_}, {status}, m-{id_[0]}, https://192.0.2.{id_[0]}:2380, https://192.0.2.{id_[0]}:2379, false\n"
        for id_ in ids
    )


LOST = (
    line(1, f"{TWO} lost leader {ONE} at term 7")
    + line(1, f"{TWO} became candidate at term 8")
    + line(3, f"{TWO} became leader at term 8")
)


def test_a_change_of_the_leader_says_who_and_how_long_nobody_led() -> None:
    (change,) = found(leaders.changes, {"etcd-master-2.log": LOST, "members.txt": listed(ONE, TWO, THREE)})
    assert mentions(change, "m-2", "term 8", "m-1", "2 s")
    assert change.state is State.NO_LEADER


def test_a_leader_that_hands_over_was_not_lost() -> None:
    transfer = line(2.9, f"{ONE} [term 7] starts to transfer leadership to {TWO}")
    (change,) = found(leaders.changes, {"etcd-master-2.log": LOST, "etcd-master-1.log": transfer})
    assert mentions(change, "transfer")


def test_a_leader_that_the_others_hear_of_late_is_no_new_one() -> None:
    late = line(30, f"{THREE} elected leader {TWO} at term 8")
    assert not found(leaders.changes, {"etcd-master-3.log": late})


def test_many_elections_are_one_fact() -> None:
    log = "".join(line(term, f"{(ONE, TWO)[term % 2]} became leader at term {term}") for term in range(2, 22))
    (change,) = found(leaders.changes, {"etcd.log": log})
    assert mentions(change, "20 elections", "2", "21")


def test_one_member_without_a_leader_does_not_mean_that_etcd_has_none() -> None:
    alone = line(1, f"{THREE} lost leader {ONE} at term 7")
    others = line(0, f"{TWO} elected leader {ONE} at term 7")
    (lost,) = found(leaders.leaderless, {"etcd-master-3.log": alone, "etcd-master-2.log": others})
    assert (lost.component, lost.state) == ("master-3", None)


def test_a_slow_disk_says_how_long_it_took_and_who_was_elected_meanwhile() -> None:
    slow = line(2, "slow fdatasync", took="3.5s") + line(
        2, "failed to send out heartbeat on time", exceeded_duration="3.1s"
    )
    slow += line(2, "starting member", local_member_id=ONE)
    (finding,) = found(disk.slow_disk, {"etcd-master-1.log": slow, "etcd-master-2.log": LOST})
    assert finding.component == "master-1"
    assert mentions(finding, "3.5 s", "heartbeats", "3.1 s")
    assert mentions(finding, "master-2", "elected", "term 8")


def test_requests_that_take_long_are_no_slow_disk() -> None:
    slow = line(2, "apply request took too long", took="3.5s")
    late = line(2, "failed to send out heartbeat on time", exceeded_duration="3ms")
    assert not found(disk.slow_disk, {"etcd-master-1.log": slow + late})


def test_heartbeats_that_are_late_without_a_slow_sync_do_not_say_why() -> None:
    late = line(2, "leader failed to send out heartbeat on time", exceeded_duration="288ms")
    (finding,) = found(disk.slow_disk, {"etcd-master-1.log": late})
    assert (finding.kind, finding.fault) == ("slow-disk", "late-heartbeats")
    assert mentions(finding, "disk", "CPU")


REMOVED = line(9, "server error", error="the member has been permanently removed from the cluster")


def test_a_member_that_was_removed_while_it_ran_leaves_two_that_are_both_needed() -> None:
    log = line(8, "starting etcd server", local_member_id=THREE) + REMOVED
    (finding,) = found(members.removed_alive, {"etcd-master-3.log": log, "members.txt": listed(ONE, TWO)})
    assert finding.component == "master-3"
    assert mentions(finding, "2 voters", "both", "loses quorum")


def test_a_member_that_joined_anew_is_not_missing_any_more() -> None:
    files = {"etcd-master-3.log": line(8, "starting etcd server", local_member_id=THREE) + REMOVED}
    (finding,) = found(members.removed_alive, files | {"members.txt": listed(ONE, TWO, THREE)})
    assert finding.text.endswith("it is a member again")
    assert finding.state is None


def test_a_member_that_omni_removed_is_told_with_who_did_it() -> None:
    omni = {
        "level": "warn",
        "ts": 1777691040.5,
        "msg": "etcd audit: removed orphan",
        "id": THREE,
        "component": "omni",
    }
    log = line(8, "starting etcd server", local_member_id=THREE) + REMOVED
    (finding,) = found(members.removed_alive, {"etcd-master-3.log": log, "omni.log": json.dumps(omni) + "\n"})
    assert mentions(finding, "master-3", "removed", "running", "Omni")


def test_a_member_that_was_dead_when_it_was_removed_is_only_removed() -> None:
    log = line(9, "removed member", removed_remote_peer_id=THREE)
    files = {"etcd-master-1.log": log, "etcd-master-2.log": log}
    assert not found(members.removed_alive, files)
    (finding,) = found(members.changed, files)
    assert finding.text == f"{THREE} was removed from etcd's members"


STORED = (
    f"{{ID:{THREE} RaftAttributes:{{PeerURLs:[https://192.0.2.3:2380] IsLearner:false}} "
    "Attributes:{Name:m-3 ClientURLs:[]}}"
)
RETURNED = line(5, "Detected member only in v3store but missing in v2store", member=STORED)


def test_members_that_come_back_with_a_new_version_count_for_the_quorum() -> None:
    log = line(4, "starting etcd server", local_server_version="3.6.2") + RETURNED
    files = {"etcd-master-1.log": log, "before.txt": listed(ONE, TWO), "after.txt": listed(ONE, TWO, THREE)}
    (finding,) = found(members.returned, files)
    assert finding.component == "m-1" or finding.component == "master-1"
    assert mentions(finding, "3.6.2", "m-3", "192.0.2.3", "voters")
    assert "voters known before: 2, after: 3" in finding.text
    assert not found(members.compared, files)  # the log explains the difference


def test_that_etcd_lists_a_member_does_not_make_it_a_machine(tmp_path: Path) -> None:
    def get_zombie_text(folder: str, **more: str) -> str:
        (tmp_path / folder).mkdir()
        for name, text in {"etcd-m-1.log": RETURNED, "after.txt": listed(ONE, TWO, THREE), **more}.items():
            (tmp_path / folder / name).write_text(text)
        findings = gather([tmp_path / folder], tmp_path / f"{folder}-read").findings
        return next(finding.text for finding in findings if finding.fault == "zombie-voters")

    assert "are in no list of machines among these files" in get_zombie_text("alone")
    machine_log = "2026-05-02T03:00:10+0000 m-3 systemd[1]: Started etcd.service.\n"
    assert "no list of machines" not in get_zombie_text("with", journal=machine_log)


def test_what_a_member_replays_at_its_start_was_not_before() -> None:
    log = RETURNED + line(6, f"{ONE} switched to configuration voters=({NUMBERS[ONE]})")
    log += line(
        6.1, f"{ONE} switched to configuration voters=({NUMBERS[ONE]} {NUMBERS[TWO]} {NUMBERS[THREE]})"
    )
    (finding,) = found(members.returned, {"etcd-master-1.log": log})
    assert "known before" not in finding.text


def replaced(removed: float, added: float) -> str:
    urls = ["https://192.0.2.2:2380"]
    removal = line(removed, "removed member", removed_remote_peer_id=TWO, removed_remote_peer_urls=urls)
    return removal + line(added, "added member", added_peer_id="4d61fe69d02b48a6", added_peer_peer_urls=urls)


AWAY = line(10, "peer became inactive (message send to peer failed)", peer_id=TWO)


def test_a_member_that_is_away_and_replaced_at_once_came_back_empty() -> None:
    files = {"etcd-master-1.log": AWAY + replaced(70, 70.1), "before.txt": listed(ONE, TWO, THREE)}
    (finding,) = found(members.came_back_empty, files)
    assert (finding.kind, finding.component) == ("diskless", "m-2")
    assert finding.end is not None and round(finding.end[0] - finding.start[0]) == 60


@pytest.mark.parametrize(
    "log",
    [
        replaced(70, 70.1),
        AWAY + line(20, "peer became active", peer_id=TWO) + replaced(70, 70.1),
        AWAY + replaced(70, 200),
        line(5, "starting etcd server") + AWAY + replaced(12, 12.1),
    ],
    ids=["never lost", "reconnected", "manual replacement", "replayed"],
)
def test_other_members_that_are_replaced_say_nothing_of_a_disk(log: str) -> None:
    assert not found(members.came_back_empty, {"etcd-master-1.log": log})


def test_members_that_only_stand_in_the_store_are_no_voters() -> None:
    assert not found(members.returned, {"etcd-master-1.log": RETURNED, "members.txt": listed(ONE, TWO)})


def test_lists_that_differ_without_a_log_are_compared_by_what_their_files_say() -> None:
    files = {"members-before.txt": listed(ONE, TWO, THREE), "members-after.txt": listed(ONE, TWO)}
    (finding,) = found(members.compared, files)
    assert mentions(finding, "before: 3", "after: 2", "m-3 left", "2 voters")
    assert not found(members.compared, {"a.txt": listed(ONE, TWO, THREE), "b.txt": listed(ONE, TWO)})


def test_a_voter_that_never_started_counts_all_the_same() -> None:
    files = {"members.txt": listed(ONE, TWO) + f"{THREE}, unstarted, , https://192.0.2.3:2380, , false\n"}
    (finding,) = found(members.compared, files)
    assert finding.text.startswith("192.0.2.3 never started")
    assert mentions(finding, "2 of 3", "both")


LEARNER = line(
    1,
    f"{ONE} switched to configuration voters=({NUMBERS[ONE]}) learners=({NUMBERS[TWO]})",
    local_member_id=ONE,
)


def test_a_learner_that_is_not_promoted_keeps_the_next_one_out() -> None:
    refused = (
        "192.0.2.3: user: warning: [2026-05-02T03:01:05Z]: [talos] retrying error: error adding member: "
    )
    refused += "etcdserver: too many learner members in cluster\n"
    files = {"etcd-master-1.log": LEARNER, "paste.txt": refused, "members.txt": listed(ONE)}
    (finding,) = found(learners.stuck, files)
    assert "192.0.2.3 waits for it" in finding.text
    assert mentions(finding, "1 voter", "1 learner", "loses quorum")


def test_a_learner_that_is_promoted_after_some_refusals_only_joins() -> None:
    refused = line(2, "rejecting promote learner: learner is not ready")
    assert not found(learners.stuck, {"etcd.log": LEARNER + refused})
    promoted = line(50, "rejecting promote learner: learner is not ready")
    promoted += line(51, "promote member", promoted_member_id=TWO)
    assert not found(learners.stuck, {"etcd.log": LEARNER + promoted})


SERVICES = (
    "NODE        SERVICE   STATE     HEALTH   LAST CHANGE   LAST EVENT\n"
    "192.0.2.2   etcd      Running   Fail     9m0s ago      "
    "Health check failed: etcdserver: rpc not supported for learner\n"
)


def test_a_learner_is_told_from_tables_alone_and_is_not_said_to_be_down() -> None:
    files = {"members.txt": listed(ONE) + listed(TWO).replace("false", "true"), "services.txt": SERVICES}
    (finding,) = found(learners.stuck, files)
    assert mentions(finding, "m-2", "learner", "9 min")
    assert finding.kind == "learner-stuck"


def test_who_had_to_wait_and_then_joined_does_not_wait() -> None:
    dmesg = "192.0.2.3: user: warning: [2026-05-02T03:01:05Z]: [talos] "
    refused = dmesg + "retrying error: error adding member: etcdserver: too many learner members in cluster\n"
    (finding,) = found(learners.stuck, {"paste.txt": refused})
    assert finding.text.startswith("192.0.2.3 waits to join etcd")
    joined = dmesg.replace("03:01", "03:02") + "service[etcd](Running): Health check successful\n"
    assert not found(learners.stuck, {"paste.txt": refused + joined})


GONE = line(1, "lost TCP streaming connection with remote peer", remote_peer_id=ONE)


def test_etcd_that_lost_one_of_three_goes_on_and_may_lose_no_other() -> None:
    elected = line(3, f"{TWO} became leader at term 8")
    (finding,) = found(
        peers.unreached, {"etcd-master-2.log": GONE + elected, "members.txt": listed(ONE, TWO, THREE)}
    )
    assert mentions(finding, "m-2", "leader", "term 8")
    assert mentions(finding, "2 of 3", "both")


def test_a_peer_that_is_back_or_still_talks_is_not_lost() -> None:
    reconnected = line(4, "peer became active", peer_id=ONE)
    assert not found(peers.unreached, {"etcd-master-2.log": GONE + reconnected})
    peer_log = line(0, "starting member", local_member_id=ONE) + line(9, f"{ONE} became leader at term 8")
    assert not found(peers.unreached, {"etcd-master-2.log": GONE, "etcd-master-1.log": peer_log})


def test_a_loss_is_not_dated_by_an_earlier_one_of_whose_end_only_one_member_told() -> None:
    second_loss = line(50, "lost TCP streaming connection with remote peer", remote_peer_id=ONE)
    with_recovery = GONE + line(4, "peer became active", peer_id=ONE) + second_loss
    without_recovery = GONE + second_loss
    (finding,) = found(
        peers.unreached, {"etcd-master-2.log": with_recovery, "etcd-master-3.log": without_recovery}
    )
    assert finding.proof[0] in ("etcd-master-2.log:3", "etcd-master-3.log:2")


def test_who_loses_all_others_says_nothing_of_the_quorum() -> None:
    both = GONE + line(1, "lost TCP streaming connection with remote peer", remote_peer_id=TWO)
    (finding,) = found(peers.unreached, {"etcd-master-3.log": both, "members.txt": listed(ONE, TWO, THREE)})
    assert "quorum" not in finding.text


STATUS = (
    "NODE        MEMBER             DB SIZE   IN USE            RAFT TERM   LEARNER   ERRORS\n"
    f"192.0.2.1   {ONE}   2.1 GB    90 MB (4.3%)      9           false\n"
)


def test_a_full_database_is_told_from_a_full_disk() -> None:
    full = line(1, "alarm raised", alarm="NOSPACE", **{"from": ONE})
    (finding,) = found([storage.nospace, faults("full-disk")], {"etcd.log": full, "status.txt": STATUS})
    assert mentions(finding, "NOSPACE", "192.0.2.1")
    assert mentions(finding, "90 MB", "2.1 GB", "192.0.2.1", "fragmentation")
    disk_full = line(1, "failed to save entries", error="write /var/lib/etcd/0.wal: no space left on device")
    (finding,) = found([storage.nospace, faults("full-disk")], {"etcd-master-1.log": disk_full})
    assert finding.component == "master-1" and mentions(finding, "no space left on device")


def test_an_alarm_ends_when_it_is_disarmed() -> None:
    log = line(1, "alarm raised", alarm="NOSPACE", **{"from": ONE})
    log += line(59, "alarm disarmed", alarm="NOSPACE", **{"from": ONE})
    (finding,) = found(storage.nospace, {"etcd.log": log})
    assert finding.end is not None and finding.end[0] > finding.start[1]


def test_a_disk_that_is_full_elsewhere_is_no_alarm_of_etcd() -> None:
    log = '2026-05-02T03:04:05.250Z [ERROR] storage.raft: failed to take snapshot: error="no space left on device"\n'
    assert not found(storage.nospace, {"vault-0.log": log})


def test_copies_that_differ_are_told_by_whose_alarm_it_is() -> None:
    log = line(1, "found different hash values from remote peer", remote_peer_id=TWO)
    log += line(1, "alarm raised", alarm="CORRUPT", **{"from": TWO})
    (finding,) = found(storage.corrupt, {"etcd.log": log})
    assert (finding.component, finding.kind) == (TWO, "corrupt")


def test_a_member_with_damaged_files_is_told_from_members_that_differ() -> None:
    for text, damage in (
        ("snap file is corrupt", "corrupt"),
        ("freepages: failed to get all reachable pages (page 7: multiple references)", "reachable pages"),
        ("failed to open WAL: wal: file not found", "wal: file not found"),
    ):
        log = json.dumps({"level": "panic", "ts": "2026-05-02T03:04:05Z", "msg": text}) + "\n"
        (finding,) = found([storage.corrupt, storage.damaged], {"etcd-master-1.log": log})
        assert finding.component == "master-1"
        assert mentions(finding, f"({damage})")


def test_a_member_that_lost_its_log_is_told_from_one_with_damaged_files() -> None:
    # etcd 2 and 3.0 omit the hint that the Raft log may have been lost.
    panic = "panic: tocommit(9) is out of range [lastIndex(0)]"
    (finding,) = found([storage.corrupt, storage.damaged], {"etcd-master-1.log": f"{panic}\n"})
    assert finding.fault == "lost-log"
    assert mentions(finding, "entry 0", "entry 9")


@pytest.mark.parametrize(
    ("cut_at", "fault"), [("03:04:04", ""), ("01:00:00", "lost-log"), ("03:04:30", "lost-log")]
)
def test_a_log_that_etcd_has_just_cut_at_a_record_that_it_cannot_read_was_damaged(
    cut_at: str, fault: str
) -> None:
    cut = {"level": "info", "ts": f"2026-05-02T{cut_at}Z", "msg": "repaired WAL", "error": "unexpected EOF"}
    panic = {
        "level": "panic",
        "ts": "2026-05-02T03:04:05Z",
        "msg": "tocommit(90) is out of range [lastIndex(7)]",
    }
    (finding,) = found([storage.damaged], {"etcd-master-1.log": f"{json.dumps(cut)}\n{json.dumps(panic)}\n"})
    assert (finding.fault, len(finding.proof)) == (fault, 1 if fault else 2)
    assert not found([storage.corrupt, storage.damaged], {"etcd-master-1.log": f"{json.dumps(cut)}\n"})


def test_what_a_chain_says_of_its_own_database_is_not_about_etcd() -> None:
    log = "03:04:05.120 ERROR [main] [DB](LevelDbDataSourceImpl.java:155) Database account corrupted, please delete"
    assert not found([storage.corrupt, storage.damaged], {"tron.log": log})


def test_two_clusters_are_known_by_the_text_of_old_versions_too() -> None:
    log = f"2026-05-02 03:04:05.120301 E | rafthttp: request cluster ID mismatch (got {ONE} want {TWO})\n"
    reason = f"(cluster ID mismatch: peer[{THREE}]={ONE}, local={TWO})"
    journal = f"May 02 03:04:06 m-2 etcd[7]: request sent was ignored {reason}"
    for files in ({"etcd-m-1.log": log}, {"journal.txt": journal}):
        (finding,) = found(members.other_cluster, files)
        assert finding.fault == "second-cluster"
        assert f"({ONE} and {TWO})" in finding.text


def test_a_controller_that_removes_members_is_named() -> None:
    console = (
        '2026-05-02T03:00:05Z\tINFO\tcontrollers.ControlPlane\tremoving orphaned member\t{"member": "m-2", "id": '
        f"{NUMBERS[TWO]}}}\n"
    )
    (removed,) = found(members.changed, {"controller.log": console})
    assert mentions(removed, "m-2", "removed", "ControlPlane")


def test_a_member_that_is_configured_for_another_membership_says_what_is_refused() -> None:
    log = line(1, "discovery failed", error=f"member {ONE} has already been bootstrapped")
    (finding,) = found(faults("misjoined"), {"etcd-m-1.log": log})
    assert (finding.component, finding.fault) == ("m-1", "misjoined")
    assert mentions(finding, "has already been bootstrapped")


def test_requests_that_etcd_gave_up_tell_that_it_takes_no_writes() -> None:
    timeout = "$ kubectl delete pod geth-0\nError from server: etcdserver: request timed out\n"
    (finding,) = found(faults("etcd-mute"), {"terminal.txt": timeout * 2})
    assert (finding.component, finding.fault) == ("etcd", "etcd-mute")
    assert not found(faults("etcd-mute"), {"terminal.txt": timeout})


def test_clients_that_know_newer_versions_than_the_api_tell_of_a_restored_etcd() -> None:
    line = "E0502 03:04:05.120301  7 reflector.go:178] Failed to list *v1.Pod: Timeout: "
    log = f"{line}Too large resource version: 910, current: 7\n"
    (finding,) = found(faults("revision-back"), {"controller.log": log})
    assert mentions(finding, "910", "current: 7")
    assert finding.fault == "revision-back"


def test_the_list_of_services_tells_of_a_learner_as_well() -> None:
    services = "NODE   SERVICE   STATE     HEALTH   LAST CHANGE   LAST EVENT\n"
    services += (
        "cp-1   etcd      Running   Fail     13m24s ago    Health check failed: etcdserver: rpc not supported"
    )
    (finding,) = found(learners.stuck, {"services.txt": f"{services} for learner\n"})
    assert (finding.kind, finding.component) == ("learner-stuck", "cp-1")


def test_a_member_that_may_not_leave_is_told_by_whoever_says_it() -> None:
    refused = "etcdserver: re-configuration failed due to not enough started members"
    log = f"192.0.2.1: user: warning: [2026-05-02T03:04:05.25Z]: [talos] upgrade failed: {refused}\n"
    (finding,) = found(faults("too-few-started"), {"dmesg.txt": log})
    assert (finding.fault, "not enough started members" in finding.text) == ("too-few-started", True)


def test_slow_answers_are_told_where_nothing_is_said_of_the_disk() -> None:
    late = '2026-05-02 03:04:0{}.000000 W | etcdserver: read-only range request "key" took too long ({}) to execute\n'
    sync = "2026-05-02 03:04:09.000000 W | wal: sync duration of 2.5s, expected less than 1s\n"
    (finding,) = found(disk.slow_answers, {"etcd.log": late.format(1, "1.5s") + late.format(2, "300ms")})
    assert finding.count == 1 and mentions(finding, "1.5 s")
    assert not found(disk.slow_answers, {"etcd.log": late.format(1, "1.5s") + late.format(2, "2s") + sync})
    assert not found(disk.slow_answers, {"etcd.log": late.format(1, "150ms") + late.format(2, "300ms")})
