"""Seeded property test: a secret in any text field reaches no snapshot, spec, diagnosis, evidence store or report."""

import json
import random
import string
import zipfile
from collections import Counter

import pytest

import meshlab
from meshlab.base.masking.text import mask_text
from meshlab.importers.snapshot import kubernetes_record
from meshlab.incident.collect.files.masking.stream import mask_secrets

FORMS = (
    "DSN=shop:%s@tcp(ledger:3306)/shop",
    "shop:a@b/%s@unix(/run/db.sock)/shop",
    "robot:%s@registry.example/shop/api:1.4",
    'Failed to pull image "robot:%s@registry.example:5000/api"',
    "postgres://app:a@%s@db/shop",
    "amqp://app:a/%s@queue:5672",
    "https://%s@git.example/shop.git",
    "https://rpc.example/v2/%s",
    "wss://shop.quiknode.pro/%s/",
    'Get "https://maps.example/find?q=1&key=%s": timeout',
    "https://hooks.slack.com/services/T01/B02/%s",
    "Exec lifecycle hook ([flush -uroot -p%s]) for Container main failed",
    "Exec lifecycle hook ([/bin/sh -c register --license-key %s]) for Container main failed",
    "Exec lifecycle hook ([/bin/sh -c set -e\nflush -p%s\n]) for Container main failed",
    "error: command 'warm -a %s' exited with 1",
    'Liveness probe failed: command "check -w %s" timed out after 1s',
    'execCommand=["drain","--auth","%s"] containerName="main"',
    "+ redis-cli -h cache -a %s ping",
    "+ curl -u admin:%s example",
    "starting with --db-password %s",
    "Server=db;Uid=app;Pwd=%s;",
)
HARMLESS = (
    "registry.example/api:1.4@sha256:0123abcd",
    "caller:client/v3@v3.5.9/retry.go:62",
    "user:alice@example.com is forbidden",
    "enode://6f8a80d1@10.3.58.6:30303",
    'Get "https://10.0.0.1:6443/api/v1/pods?fieldSelector=spec.nodeName%3Dcp-1&resourceVersion=12345678": EOF',
    "https://registry.example/v2/shop/api/manifests/Release-2026a",
    'secret "db-password" not found; volume default-token not mounted',
    "mkdir -p /data; journalctl -u kubelet; etcdctl endpoint status -w table",
)
STRUCTURAL_KEYS = (
    "apiVersion",
    "kind",
    "name",
    "namespace",
    "nodeName",
    "type",
    "status",
    "phase",
    "cpu",
    "memory",
)


def draw_secret(rng):
    return "zq" + "".join(rng.choices(string.ascii_letters + string.digits, k=rng.randint(4, 12))) + "K7"


def mask_stream(text):
    return b"".join(mask_secrets([text.encode()], Counter())).decode()


def build_objects():
    container = {
        "name": "main",
        "image": "",
        "workingDir": "",
        "command": [""],
        "env": [{"name": "TARGET", "value": ""}],
        "resources": {"requests": {"cpu": "1"}},
        "lifecycle": {"preStop": {"httpGet": {"host": "", "path": ""}}},
    }
    state = {
        "name": "main",
        "image": "",
        "imageID": "",
        "ready": False,
        "state": {"waiting": {"message": ""}},
    }
    metadata = {"name": "api", "namespace": "shop", "annotations": {"note": ""}, "finalizers": [""]}
    conditions = [{"type": "Ready", "status": "False", "message": "", "reason": ""}]
    size = {"cpu": "4", "memory": "8Gi"}
    objects = {
        "Node": {
            "metadata": {"name": "cp-1"},
            "status": {
                "capacity": size,
                "allocatable": size,
                "conditions": conditions,
                "images": [{"names": [""]}],
            },
        },
        "Pod": {
            "spec": {"nodeName": "cp-1", "containers": [container], "volumes": [{"nfs": {"server": ""}}]},
            "status": {"phase": "Running", "conditions": conditions, "containerStatuses": [state]},
        },
        "Service": {"spec": {"externalName": ""}},
        "Event": {"type": "Warning", "message": "", "involvedObject": {"kind": "Pod", "name": "api"}},
    }
    return [
        {"apiVersion": "v1", "kind": kind, "metadata": metadata, **data} for kind, data in objects.items()
    ]


def plant(value, rng, secrets):
    """Return a copy with a new secret in every text field that does not give the objects their structure."""
    if isinstance(value, dict):
        return {
            key: child if key in STRUCTURAL_KEYS and isinstance(child, str) else plant(child, rng, secrets)
            for key, child in value.items()
        }
    if isinstance(value, list):
        return [plant(item, rng, secrets) for item in value]
    if not isinstance(value, str):
        return value
    secrets.append(draw_secret(rng))
    return rng.choice(FORMS) % secrets[-1]


@pytest.mark.parametrize("form", FORMS)
def test_text_and_streams_mask_each_form(form):
    secret = draw_secret(random.Random(form))
    assert secret not in mask_text(form % secret)
    assert secret not in mask_stream(form % secret)
    record = json.loads(mask_stream(json.dumps({"msg": form % secret, "level": "error"})))
    assert secret not in record["msg"] and record["level"] == "error"


@pytest.mark.parametrize("text", HARMLESS)
def test_similar_text_is_kept(text):
    assert mask_text(text) == mask_stream(text) == text


@pytest.mark.parametrize(
    "command", [["mysql", "-pHunter2"], ["redis-cli", "-a", "Hunter2"], ["--token", "Hunter2"]]
)
def test_argument_lists_are_masked_in_streams(command):
    yaml = "".join(f"  - {argument}\n" for argument in command)
    for text in (json.dumps(command), json.dumps(command, indent=2), yaml):
        assert "Hunter2" not in mask_stream(text)


def test_no_field_of_a_record_keeps_a_secret():
    for seed in range(60):
        secrets = []
        objects = plant(build_objects(), random.Random(seed), secrets)
        text = json.dumps([kubernetes_record(item["kind"], item, "").data for item in objects])
        assert [secret for secret in secrets if secret in text] == [], seed


@pytest.mark.long
@pytest.mark.parametrize("seed", range(3))
def test_no_output_has_a_secret(seed, tmp_path):
    secrets = []
    items = plant(build_objects(), random.Random(seed), secrets)
    source = tmp_path / "cluster.json"
    source.write_text(
        json.dumps({"apiVersion": "v1", "kind": "List", "items": items}, indent=seed * 2 or None)
    )
    output = tmp_path / "output"
    incident = meshlab.load_incident(source, store=output / "store")
    incident.report(output / "report.md")
    snapshot = meshlab.load_snapshot(source)
    snapshot.cluster().save(output / "cluster.yaml")
    with zipfile.ZipFile(snapshot.save(tmp_path / "snapshot.zip")) as archive:
        archive.extractall(output)

    texts = [path.read_text(errors="replace") for path in output.rglob("*") if path.is_file()]
    text = "\n".join([*texts, incident.logs().to_csv(), incident._repr_html_()])
    assert "Pod shop/api" in list(incident.failing()["object"])
    assert [secret for secret in secrets if secret in text] == []
