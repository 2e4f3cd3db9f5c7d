"""Of a chat export, only the messages of the incident's period are stored, with their secrets masked."""

import json
import zipfile
from datetime import UTC, datetime

import pytest

import meshlab
from meshlab.incident.serialization import to_json
from meshlab.incident.store import slack
from meshlab.incident.store.chats import MARGIN_S, MAX_EVIDENCE_S, choose_period
from meshlab.incident.store.notes import is_chat, parse_notes
from meshlab.incident.store.rows import UNBOUNDED_WINDOW
from meshlab.model import InputError

START = datetime(2026, 12, 14, 10, tzinfo=UTC).timestamp()
KEY = "Qw7Er5Ty3Ui1Op9As8Df6Gh4Jk2Lz0Xc"
LOG = "2026-12-14T10:00:00Z INFO started\n2026-12-14T11:00:00Z INFO stopped\n"
PROFILE = {"real_name": "Ana", "email": "ana@corp.example"}
USERS = [{"id": "U01", "name": "ana", "profile": PROFILE}]


def make_message(hours, text, **fields):
    timestamp = f"{START + 3600 * hours:.6f}"
    return {"type": "message", "user": "U01", "text": text, "ts": timestamp, "user_profile": PROFILE} | fields


def write_json(value):
    return json.dumps(value, indent=4).replace("/", "\\/")


DAY = [
    make_message(-6, "breakfast"),
    make_message(0.1, "<@U02> has joined the channel", subtype="channel_join"),
    make_message(0.2, f"using <https://rpc.example/v2/{KEY}|rpc.example/v2/{KEY}>", reactions=["applause"]),
    make_message(0.5, "<@U01> fixed it, pw: qidezoz"),
    make_message(8, "dinner"),
]
EXPORT = {
    "users.json": write_json(USERS),
    "channels.json": write_json([{"id": "C01", "name": "ops", "members": ["U01", "U02"]}]),
    "ops/2026-11-01.json": write_json([make_message(-43 * 24, "salaries")]),
    "ops/2026-12-14.json": write_json(DAY),
}


def write_files(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    return folder


def find_stored(folder, *words):
    data = b"".join(path.read_bytes() for path in folder.rglob("*") if path.is_file())
    return [word for word in words if word.encode() in data]


def list_notes(incident):
    """Return the hour and citation of each message."""
    entries = to_json(incident._summary)["timeline_entries"]
    return [
        ((datetime.fromisoformat(one["at"]).timestamp() - START) / 3600, *one["proof"]) for one in entries
    ]


def list_hours(incident):
    return [hour for hour, _ in list_notes(incident)]


def test_a_chat_with_invalid_bytes_is_read_with_a_notice(tmp_path):
    write_files(tmp_path / "in", {"app.log": LOG})
    (tmp_path / "in/chat.txt").write_text("2026-12-14 10:30 Ana: Zürich is back\n", encoding="cp1252")
    incident = meshlab.load_incident(tmp_path / "in")
    assert list_hours(incident) == [0.5]
    [notice] = to_json(incident._summary)["unread"]
    assert notice["path"] == "chat.txt" and notice["why"].startswith("is not UTF-8 text")


def test_an_archive_leaves_only_the_masked_messages_of_the_evidence_period(tmp_path):
    with zipfile.ZipFile(tmp_path / "slack.zip", "w") as archive:
        for name, text in EXPORT.items():
            archive.writestr(name, text)
    write_files(tmp_path, {"app.log": LOG})
    store = tmp_path / "store"

    incident = meshlab.load_incident([tmp_path / "slack.zip", tmp_path / "app.log"], store=store)

    private = (KEY, "qidezoz", "corp.example", "U02", "applause", "breakfast", "dinner", "salaries")
    assert find_stored(store, *private, "@Ana fixed it") == ["@Ana fixed it"]
    assert [file["path"] for file in to_json(incident._summary)["unread"]] == [
        "slack.zip/ops/2026-11-01.json",
        "slack.zip/users.json",
    ]
    assert list_hours(incident) == [0.2, 0.5] and len(incident.logs()) == 4
    for hour, citation in list_notes(incident):
        name, line = citation.split(":")
        for text in (EXPORT["ops/2026-12-14.json"], (store / "sources" / name).read_text()):
            assert str(round(START + 3600 * hour)) in text.split("\n")[int(line) - 1]


def test_a_stated_period_replaces_that_of_the_evidence_also_when_it_is_read_again(tmp_path):
    statement = "period: [2026-12-14 10:00, 2026-12-14 17:30]\n"
    folder = write_files(tmp_path / "in", EXPORT | {"app.log": LOG, "statement.yaml": statement})

    incident = meshlab.load_incident(folder, store=tmp_path / "first")
    again = meshlab.load_incident(tmp_path / "first", store=tmp_path / "second")
    incident.with_period("2026-12-14 17:00", "2026-12-14 18:00").save(tmp_path / "first")
    meshlab.load_incident(tmp_path / "first", store=tmp_path / "narrow")

    assert list_hours(incident) == [0.2, 0.5, 8]
    assert list_notes(again) == list_notes(incident)
    assert find_stored(tmp_path / "narrow", "fixed it", "dinner") == ["dinner"]


@pytest.mark.parametrize(
    ("requested", "stated", "evidence", "expected"),
    [
        ((1, 2), (3, 4), (5, 6), (1, 2)),
        ((1, UNBOUNDED_WINDOW[1]), (3, 4), (5, 6), (1, 4 + MARGIN_S)),
        (UNBOUNDED_WINDOW, None, (-1e9, 0), (-MAX_EVIDENCE_S - MARGIN_S, MARGIN_S)),
    ],
)
def test_the_most_explicit_period_selects_the_messages(requested, stated, evidence, expected):
    assert choose_period(requested, stated, evidence) == expected


def test_without_a_period_only_a_single_day_is_stored(tmp_path):
    folder = write_files(tmp_path / "in", EXPORT)

    assert list_hours(meshlab.load_incident(folder / "ops/2026-12-14.json")) == [-6, 0.2, 0.5, 8]
    with pytest.raises(InputError, match="--since"):
        meshlab.load_incident(folder, store=tmp_path / "store")
    assert find_stored(tmp_path / "store", "fixed it", "salaries") == []


def test_a_chat_in_plain_text_is_cut_and_keeps_its_lines_and_times(tmp_path):
    chat = (
        "Times are CET\n13/12/2026, 09:00 - Ana: salaries\n  bonuses\n14/12/2026, 11:30 - Bo: panic: oops\n"
    )
    folder = write_files(tmp_path / "in", {"app.log": LOG, "room.txt": chat})

    incident = meshlab.load_incident(folder, store=tmp_path / "store")
    again = meshlab.load_incident(tmp_path / "store", store=tmp_path / "again")

    assert find_stored(tmp_path / "store", "salaries", "bonuses") == []
    assert list_notes(incident) == list_notes(again) == [(0.5, "room.txt:4")]


@pytest.mark.parametrize(
    ("name", "text", "expected"),
    [
        ("chat.txt", "[2026-12-14 10:22] <ana> Paged", True),
        ("chat.txt", "Ana  10:22 AM\nPaged", False),
        ("timeline.md", "- 2026-12-01 10:22 Ana: Deployed\n- 2026-12-14 10:22 Ana: Paged", False),
    ],
)
def test_what_a_person_selected_is_no_export(name, text, expected):
    assert is_chat(name, text) == expected


def test_with_notes_adds_only_the_messages_of_the_period(tmp_path):
    folder = write_files(tmp_path, EXPORT)
    incident = meshlab.load_incident([], "hardened").with_period("2026-12-14 10:00", "2026-12-14 11:00")

    statement = str(incident.with_notes(folder / "ops/2026-12-14.json").statement())

    assert [word for word in ("fixed it", "dinner", KEY) if word in statement] == ["fixed it"]
    with pytest.raises(InputError):
        incident.with_notes(folder / "ops/2026-11-01.json")


@pytest.mark.parametrize(
    ("text", "is_damaged"),
    [
        (f"\ufeff```json\n{json.dumps(DAY)}\n```", False),
        ("\n".join(map(json.dumps, DAY)), False),
        (write_json({"ok": True, "messages": DAY, "has_more": False}), False),
        (write_json([*DAY, make_message(9, "cut")])[:-30], True),
    ],
    ids=["one line", "lines", "API", "cut off"],
)
def test_messages_are_read_in_each_layout(text, is_damaged):
    assert slack.has_messages(text) and slack.is_damaged(text) == is_damaged
    assert [message.author for message in slack.list_messages(text)] == ["Ana"] * 4


@pytest.mark.parametrize(
    ("name", "text", "expected"),
    [
        ("people.json", write_json({"ok": True, "members": USERS}), True),
        ("groups.json", write_json([{"id": "G01", "members": ["U01"]}]), True),
        ("members.csv", "username,email,status\nana,ana@corp.example,Member\n", True),
        ("groups.json", write_json([{"labels": {}, "alerts": []}]), False),
        ("members.json", write_json({"header": {}, "members": [{"ID": 1, "name": "cp-1"}]}), False),
    ],
)
def test_a_member_list_is_recognised_by_its_content(name, text, expected):
    assert slack.is_metadata(name, text) == expected


@pytest.mark.parametrize(
    "fields",
    [
        {"attachments": [{"fallback": "Lag | https://alerts.example", "title": "Lag", "text": "is high"}]},
        {"attachments": [{"fallback": "Lag is high"}]},
        {"blocks": [{"type": "section", "text": {"type": "mrkdwn", "text": "Lag is high"}}]},
    ],
)
def test_an_alert_without_text_is_read_from_its_attachments(fields):
    alert = {"type": "message", "username": "Alertmanager", "ts": f"{START:.6f}", "text": ""} | fields
    assert [(one.author, one.text) for one in slack.list_messages(write_json([alert]))] == [
        ("Alertmanager", "Lag is high")
    ]


OTHER_CHATS = {
    "discord.json": write_json({"messages": [{"content": "salaries", "author": {"name": "ana"}}]}),
    "telegram.json": write_json({"messages": [{"type": "message", "from": "Ana", "text": "salaries"}]}),
    "teams.json": write_json([{"chatId": "1", "from": {"user": "Ana"}, "body": {"content": "salaries"}}]),
    "mattermost.jsonl": json.dumps({"post": {"channel": "ops", "user": "ana", "message": "salaries"}}),
    "discord.csv": "AuthorID,Author,Date,Content\n1,ana,2026-12-14T10:10:00Z,salaries\n",
    "telegram.html": '<html><div class="message"><div class="from_name">Ana</div>salaries</div></html>',
}


def test_a_chat_that_cannot_be_filtered_is_refused(tmp_path):
    record = {"level": "info", "user": "ana", "channel": "rpc", "message": "served", "time": START}
    folder = write_files(tmp_path / "files", OTHER_CHATS | {"app.json": json.dumps(record)})

    incident = meshlab.load_incident(folder, store=tmp_path / "store")

    assert find_stored(tmp_path / "store", "salaries", "served") == ["served"]
    [refusal] = to_json(incident._summary)["unread"]
    assert refusal["why"].startswith(f"and {len(OTHER_CHATS) - 1} more had a chat")


def test_a_mask_is_not_taken_for_emphasis():
    (note,) = parse_notes("10:22 **Ana** used pw: qidezoz today", "notes.md", near=START)
    assert note.text == "Ana used pw: ******** today"


def test_a_secret_of_several_lines_does_not_move_later_citations():
    key = f"-----BEGIN PRIVATE KEY-----\n{KEY * 2}\n{KEY * 2}\n-----END PRIVATE KEY-----"
    notes = parse_notes(f"10:22 Pasted\n{key}\n10:40 Fixed", "notes.md", near=START)
    assert [note.line for note in notes] == [1, 6]


TEXT_CHATS = {
    "element.txt": "Sat, Nov 28, 2026, 22:00:00 - Ana: salaries\nMon, Dec 14, 2026, 10:30:00 - Ana: fixed it\n",
    "irc.ops.log": "[2026-11-28 22:00:00] <ana> salaries\n[2026-12-14 10:30:00] <ana> fixed it\n",
    "Ops [1].txt": "=====\nGuild: Ops\nChannel: rpc\n=====\n\n[11/28/2026 10:00 PM] ana\nsalaries\n\n"
    "[12/14/2026 10:30 AM] ana\nfixed it\n",
    "room": "2026-11-28 22:00:00\tbo\tdid you see the salaries?\n2026-12-14 10:30:00\tana\tI fixed it\n",
}


@pytest.mark.parametrize("name", TEXT_CHATS)
def test_a_text_export_is_recognised_by_its_content(tmp_path, name):
    folder = write_files(tmp_path / "in", {"app.log": LOG, name: TEXT_CHATS[name]})

    incident = meshlab.load_incident(folder, store=tmp_path / "store")
    again = meshlab.load_incident(tmp_path / "store", store=tmp_path / "again")

    assert find_stored(tmp_path / "again", "salaries", "fixed it") == ["fixed it"]
    assert find_stored(tmp_path / "store", "salaries") == []
    assert list_hours(incident) == list_hours(again) == [0.5]


@pytest.mark.parametrize(
    "line",
    [
        "[2026-12-14 10:22:00] <info> device is up",
        "2026-12-14 10:22:00 <main> started",
        "[12/14/2026, 10:22:00 AM] Indexer: started",
        "Dec 14 10:22:00 bastion sshd: session opened",
        "2026-12-14 10:22:00 - backup: done",
        "2026-12-14T10:22:00Z\tinfo\tare you there?",
        "[2026-12-14 10:22] df\n/dev/sda1 97%",
    ],
)
def test_a_log_with_a_name_after_each_time_is_no_chat(line):
    assert not is_chat("output.log", f"{line}\n" * 5)


def test_with_notes_reads_and_refuses_what_ingest_does(tmp_path):
    incident = meshlab.load_incident([], "hardened").with_period("2026-12-14 10:00", "2026-12-14 11:00")

    statement = str(incident.with_notes(write_files(tmp_path / "slack", EXPORT)).statement())

    assert [word for word in ("fixed it", "dinner", "salaries") if word in statement] == ["fixed it"]
    with pytest.raises(InputError, match=r"chat\.txt"):
        incident.with_notes(write_files(tmp_path / "other", OTHER_CHATS) / "discord.json")


def test_a_message_without_text_is_counted(tmp_path):
    day = write_json([make_message(0.2, "paged"), make_message(0.3, "")])
    incident = meshlab.load_incident(write_files(tmp_path, {"app.log": LOG, "day.json": day}))
    assert to_json(incident._summary)["unread"] == [{"path": "day.json", "why": "had 1 message without text"}]
