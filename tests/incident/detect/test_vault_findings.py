"""Tests of the Vault detectors, including similar logs that must not match."""

from __future__ import annotations

import json

from found_in import faults, found, mentions

from meshlab.incident.detect.vault import peers, seals, servers, terms
from meshlab.model.states import State

PEER = "7c1e0d52-0f3a-4b7d-9a41-2f7e6b8c9d10"


def line(second: float, text: str, level: str = "INFO") -> str:
    timestamp = f"2026-05-02T03:{int(second) // 60:02}:{second % 60:06.3f}Z"
    return f"{timestamp} [{level}]{' ' * (6 - len(level))}{text}\n"


def about(server: str = "vault-2") -> str:
    return f'peer="{{Voter {PEER} {server}.vault-internal:8201}}"'


SILENT = line(10, f"storage.raft: failed to appendEntries to: {about()} error=EOF", "ERROR")
DEPOSED = line(40, f"storage.raft: peer has newer term, stopping replication: {about()}", "ERROR")
RETURNED = line(25, "core: vault is unsealed")
ASKED = line(
    39,
    "storage.raft: heartbeat timeout reached, starting election: last-leader-addr= last-leader-id=",
    "WARN",
)
ACTIVE = line(46, "core: post-unseal setup complete")


def test_a_follower_that_comes_back_and_deposes_the_leader_is_named_and_the_leader_is_well() -> None:
    files = {"vault-0.log": SILENT + DEPOSED, "vault-2.log": RETURNED + ASKED + ACTIVE}
    (finding,) = found(terms.disruptive_rejoin, files)
    assert finding.component == "vault-2"
    assert mentions(finding, "restarted", "14 s")
    assert mentions(finding, "vault-0", "newer term", "stepped down")


def test_a_follower_that_was_cut_off_asked_in_vain_before_it_deposed_the_leader() -> None:
    early_campaign = line(
        5,
        "storage.raft: heartbeat timeout reached, starting election: last-leader-addr=vault-0 last-leader-id=x",
    )
    (finding,) = found(
        terms.disruptive_rejoin, {"vault-0.log": DEPOSED, "vault-2.log": early_campaign + ACTIVE}
    )
    assert mentions(finding, "vault-2", "unreachable", "election")


def test_a_follower_that_was_there_all_the_time_had_its_reasons() -> None:
    assert not found(terms.disruptive_rejoin, {"vault-0.log": DEPOSED, "vault-2.log": ASKED + ACTIVE})


def test_a_leader_that_lost_its_majority_was_not_deposed_without_need() -> None:
    quorum_lost = line(38, "storage.raft: failed to contact quorum of nodes, stepping down", "WARN")
    files = {"vault-0.log": SILENT + quorum_lost + DEPOSED, "vault-2.log": RETURNED + ASKED + ACTIVE}
    assert not found(terms.disruptive_rejoin, files)
    (change,) = found(terms.changes, files)
    assert change.state is State.NO_QUORUM


def test_a_change_of_the_active_server_says_how_long_nobody_answered() -> None:
    log = line(40, "core: leadership lost, stopping active operation", "WARN") + ACTIVE
    (change,) = found(terms.changes, {"vault-0.log": log})
    assert mentions(change, "vault-0", "again", "6 s")


def test_a_first_start_is_no_change_of_the_leader() -> None:
    assert not found(terms.changes, {"vault-0.log": ACTIVE})


REMOVED = line(
    20,
    f"storage.raft.autopilot: Attempting removal of failed server node: id={PEER} name=x address=vault-2:8201",
)


def added(second: float) -> str:
    text = f"storage.raft: updating configuration: command=AddNonvoter server-id={PEER} server-addr=vault-2:8201 "
    return line(second, text + f'servers="[{{Suffrage:Nonvoter ID:{PEER} Address:vault-2:8201}}]"')


def test_autopilot_removes_a_server_that_still_receives_its_snapshot() -> None:
    joiner = line(50, "storage.raft: copied to local snapshot: bytes=2147483648")
    joiner += line(51, "storage.raft: not part of stable configuration, aborting election", "WARN")
    (finding,) = found(servers.removed, {"vault-0.log": added(5) + REMOVED, "vault-2.log": joiner})
    assert finding.component == "vault-2"
    assert mentions(finding, "autopilot", "15 s")
    assert mentions(finding, "2 GiB", "45 s", "threshold")


def test_autopilot_removes_a_server_that_is_long_dead_without_a_word_on_joining() -> None:
    (finding,) = found(servers.removed, {"vault-0.log": REMOVED})
    assert finding.component == "vault-2" and finding.text.endswith("autopilot")


TAKEN_OUT = (
    line(
        20,
        'storage.raft: updating configuration: command=RemoveServer server-id=vault-2 server-addr= servers="[]"',
    )
    + line(20.01, "storage.raft: removed peer, stopping replication: peer=vault-2 last-index=63")
    + line(20.04, "storage.raft.autopilot: removed server: id=vault-2")
)


def remove_peer(second: int) -> str:
    request = {"id": "d68e", "operation": "update", "path": "sys/storage/raft/remove-peer"}
    time = f"2026-05-02T03:00:{second}.05Z"
    auth = {"display_name": "ada"}
    return json.dumps({"time": time, "type": "response", "auth": auth, "request": request}) + "\n"


def test_that_autopilot_says_it_removed_a_server_does_not_say_who_wanted_it() -> None:
    (finding,) = found(servers.removed, {"vault-0.log": TAKEN_OUT + remove_peer(50)})
    assert (finding.fault, finding.end) == ("vault-removed", None)
    assert (finding.component, finding.fault) == (
        "vault-2",
        "vault-removed",
    ) and "remove-peer" not in finding.text


def test_the_audit_log_tells_a_removal_that_somebody_asked_for() -> None:
    (finding,) = found(servers.removed, {"vault-0.log": TAKEN_OUT, "audit.log": remove_peer(20)})
    assert finding.fault == "vault-removed" and "audit.log:1" in finding.proof
    assert mentions(finding, "raft remove-peer")


def test_autopilot_is_known_by_what_vault_says_for_it_in_the_module_of_raft() -> None:
    dead = line(19.99, "storage.raft: removing dead server from raft configuration: id=vault-2")
    (finding,) = found(servers.removed, {"vault-0.log": dead + TAKEN_OUT})
    assert (finding.component, finding.fault) == ("vault-2", "removed-by-autopilot")


def test_a_removal_is_over_when_the_server_is_added_again() -> None:
    (finding,) = found(servers.removed, {"vault-0.log": added(5) + REMOVED + added(50)})
    assert finding.end is not None


def failed(error: str, second: float = 5) -> str:
    return line(
        second,
        f'storage.raft: failed to heartbeat to: peer=vault-2:8201 error="dial tcp 192.0.2.7:8201: {error}"',
    )


ANSWERED = line(8, "system: follower node answered the raft bootstrap challenge: follower_server_id=vault-2")


def test_a_server_that_asks_and_is_not_reached_has_one_way_closed() -> None:
    (finding,) = found(
        servers.one_way, {"vault-0.log": failed("i/o timeout") + ANSWERED + failed("i/o timeout", 12)}
    )
    assert finding.component == "vault-2"
    assert mentions(finding, "vault-0", "vault-2", "192.0.2.7:8201", "i/o timeout", "twice")


def test_a_server_that_was_away_and_is_back_has_no_way_closed() -> None:
    assert not found(servers.one_way, {"vault-0.log": failed("i/o timeout") + ANSWERED})


def test_a_server_that_is_silent_or_refuses_is_another_matter() -> None:
    assert not found(servers.one_way, {"vault-0.log": failed("i/o timeout")})
    assert not found(servers.one_way, {"vault-0.log": failed("connect: connection refused") + ANSWERED})


SEALED = line(5, "core: vault is sealed")


def test_a_server_stays_sealed_until_it_is_seen_to_be_opened() -> None:
    assert [finding.component for finding in found(seals.sealed, {"vault-1.log": SEALED})] == ["vault-1"]
    assert not found(seals.sealed, {"vault-1.log": SEALED + RETURNED})


def test_a_server_that_is_stopped_or_new_is_not_said_to_be_sealed() -> None:
    assert not found(seals.sealed, {"vault-1.log": "==> Vault shutdown triggered\n" + SEALED})
    assert not found(seals.sealed, {"vault-1.log": line(5, "core: security barrier not initialized")})


FULL = 'error="write /vault/audit/audit.log: no space left on device"'


def test_a_full_audit_device_stops_a_server_that_is_well_until_it_can_write_again() -> None:
    log = line(5, f"core: failed to audit request: path=sys/step-down {FULL}", "ERROR")
    (finding,) = found(
        faults("audit-blocked"), {"vault-0.log": log + line(50, "core: audit device recovered")}
    )
    assert (finding.component, finding.state) == ("vault-0", State.DOWN)
    assert mentions(finding, "sys/step-down", "/vault/audit/audit.log", "no space left on device")
    assert finding.end is not None


def test_a_full_disk_of_the_data_is_no_audit_device() -> None:
    assert not found(
        faults("audit-blocked"),
        {"vault-0.log": line(5, f"storage.raft: failed to take snapshot: {FULL}", "ERROR")},
    )


def test_a_server_that_gets_no_key_cannot_be_opened_with_shares() -> None:
    error = "fetching stored unseal keys failed: error decrypting data encryption key: AccessDeniedException"
    (finding,) = found(
        faults("keeper-away"), {"vault-0.log": line(1, f'failed to unseal core: error="{error}"', "WARN")}
    )
    assert (finding.component, finding.fault) == ("vault-0", "keeper-away")
    assert not found(faults("keeper-away"), {"vault-0.log": line(1, "core: vault is sealed", "WARN")})


def test_a_server_without_data_is_no_sealed_one_and_one_that_joins_is_neither() -> None:
    empty = line(1, "core: security barrier not initialized")
    assert found([seals.empty, seals.sealed], {"vault-0.log": empty})[0].fault == "uninitialized"
    join_attempt = line(
        2, "core: attempting to join possible raft leader node: leader_addr=https://vault-1:8200"
    )
    assert not found([seals.empty, seals.sealed], {"vault-0.log": empty + join_attempt})
    snapshot = line(
        1, "storage.raft.snapshot: creating new snapshot: path=/vault/data/raft/snapshots/1-7.tmp"
    )
    assert not found([seals.empty, seals.sealed], {"vault-0.log": snapshot + empty})


def votes(second: int, server: str, error: str = "dial tcp 192.0.2.7:8201: i/o timeout") -> str:
    target = f'target="{{Voter {server} {server}.vault-internal:8201}}"'
    return line(second, f'storage.raft: failed to make requestVote RPC: {target} error="{error}"', "ERROR")


def test_several_servers_out_of_reach_tell_of_the_way_and_one_may_just_restart() -> None:
    (finding,) = found(peers.unreached, {"vault-0.log": votes(1, "vault-1") + votes(2, "vault-2")})
    assert mentions(finding, "vault-0", "vault-1", "vault-2", "twice")
    assert not found(peers.unreached, {"vault-0.log": votes(1, "vault-1")})
    (lost_peer,) = found(peers.unreached, {"vault-0.log": votes(1, "vault-1") + votes(2, "vault-1")})
    assert (lost_peer.component, lost_peer.fault) == ("vault-1", "vault-peer")


def test_elections_that_nobody_wins_leave_vault_without_a_leader() -> None:
    campaigns = "".join(
        line(at, "storage.raft: Election timeout reached, restarting election", "WARN") for at in (1, 9, 17)
    )
    (finding,) = found(peers.in_vain, {"vault-0.log": campaigns})
    assert (finding.kind, finding.state) == ("no-leader", State.NO_LEADER)
    assert not found(peers.in_vain, {"vault-0.log": campaigns + ACTIVE})


def test_a_server_at_the_loopback_is_found_by_nobody_but_alone_it_is_right() -> None:
    pre_vote = (
        "2026-05-02T03:00:0{0}.000Z [DEBUG] storage.raft: "
        "asking for pre-vote: term=5 from=s{0} address={1}:8201\n"
    )
    loopback = pre_vote.format(1, "127.0.0.1")
    routable = pre_vote.format(2, "192.0.2.2")
    (finding,) = found(peers.misaddressed, {"vault.log": loopback + routable})
    assert (finding.component, finding.fault) == ("s1", "vault-loopback")
    assert not found(peers.misaddressed, {"vault.log": loopback})


def test_keys_that_do_not_fit_the_data_are_no_keeper_that_is_away() -> None:
    error = "failed to decrypt encrypted stored keys: cipher: message authentication failed"
    logged = line(1, f'core: failed to unseal: error="{error}"', "ERROR")
    printed = (
        "Error unsealing: Error making API request.\n\nURL: PUT http://192.0.2.1:8200/v1/sys/unseal\n"
        f"Code: 500. Errors:\n\n* {error}\n"
    )
    for files in ({"vault-0.log": logged}, {"notes.txt": printed}):
        (finding,) = found([faults("other-keys"), faults("keeper-away")], files)
        assert finding.fault == "other-keys"


def test_a_server_that_does_not_get_to_join_did_not_lose_its_data() -> None:
    empty = line(1, "core: security barrier not initialized")
    tried = line(2, 'core: join attempt failed: error="context deadline exceeded"', "WARN")
    assert found(seals.empty, {"vault-2.log": empty})
    assert not found(seals.empty, {"vault-2.log": empty + tried})


def test_a_server_that_was_not_heard_for_hours_is_away_however_it_refuses() -> None:
    no_contact = line(1, f"storage.raft: failed to contact: server-id={PEER} time=11h50m59s", "WARN")
    (finding,) = found(peers.unreached, {"vault-0.log": no_contact})
    assert finding.fault == "vault-peer"
    assert not found(peers.unreached, {"vault-0.log": no_contact.replace("11h50m59s", "2.5s")})


def refusing(server: str, *seconds: float) -> str:
    """Return errors in the format of Vault 2.0.1: appends name the server, heartbeats only its address."""
    address = f"10.244.{server[-1]}.7:8201"
    error = f'error="dial tcp {address}: connect: connection refused"'
    return "".join(
        line(
            at,
            f'storage.raft: failed to appendEntries to: peer="{{Voter {server} {address}}}" {error}',
            "ERROR",
        )
        + line(at, f"storage.raft: failed to heartbeat to: peer={address} backoff time=1s {error}", "ERROR")
        for at in seconds
    )


MISSED = line(
    42,
    "storage.raft: heartbeat timeout reached, starting election: last-leader-addr=10.244.0.7:8201"
    " last-leader-id=vault-0",
    "WARN",
)
WON = line(45, "storage.raft: election won: term=4 tally=2")


def test_a_leader_that_was_killed_is_known_by_who_missed_it() -> None:
    files = {"vault-1.log": MISSED + WON + ACTIVE + refusing("vault-0", 47, 60)}
    (change,) = found(terms.changes, files)
    assert mentions(change, "vault-1", "vault-0", "4 s", "heartbeat timeout")
    (stopped,) = found(peers.ended, files)
    assert (stopped.component, stopped.fault) == ("vault-0", "vault-ended")


def test_two_servers_that_refuse_are_one_fault() -> None:
    (stopped,) = found(peers.ended, {"vault-0.log": refusing("vault-1", 5, 20) + refusing("vault-2", 6, 21)})
    assert (stopped.fault, "vault-1 and vault-2" in stopped.text) == ("vaults-ended", True)


def test_a_server_that_restarts_or_says_that_it_is_sealed_has_not_ended() -> None:
    refused = refusing("vault-1", 5, 20)
    resumed = line(30, 'storage.raft: pipelining replication: peer="{Voter vault-1 10.244.1.7:8201}"')
    assert not found(peers.ended, {"vault-0.log": refusing("vault-1", 5, 8)})
    assert not found(peers.ended, {"vault-0.log": refused + resumed})
    assert not found(peers.ended, {"vault-0.log": refused, "vault-1.log": line(4, "core: marked as sealed")})
