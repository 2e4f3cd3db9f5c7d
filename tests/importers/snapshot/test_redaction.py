"""Credentials in a pod spec never reach a record."""

import json
import zipfile

import pytest

from meshlab.importers.snapshot import Snapshot, kubernetes_record
from meshlab.importers.snapshot.storage import RECORDS, save_snapshot

SECRET = "hunter"


@pytest.mark.parametrize(
    "container",
    [
        {"env": [{"name": "HARMLESS_NAME", "value": SECRET}]},
        {"args": [f"--db-password=two {SECRET}"]},
        {"args": ["--requirepass", SECRET]},
        {"command": ["tunnel", "--token"], "args": [SECRET]},
        {"args": [f"-Dspring.datasource.password={SECRET}"]},
        {"args": [f"--database=postgres://app:{SECRET}@db/shop"]},
        {"args": [f"--source=app:{SECRET}@tcp(db:3306)/shop"]},
        {"args": [f"--repo=https://{SECRET}@git.example/a.git"]},
        {"args": [f"--rpc=https://rpc.example/v3/9aa3d95b3bc440fa88{SECRET}"]},
        {"args": [f"--url=https://example.com/?a=1&api_key={SECRET}"]},
        {"args": [json.dumps({"password": SECRET})]},
        {"args": ["--config", json.dumps({"db": {"pw": SECRET, "mnemonic": f"a {SECRET}"}})]},
        {"command": ["sh", "-c", f"export PGPASSWORD='a {SECRET}'\npsql"]},
        {"command": ["sh", "-c", f"curl -u admin:{SECRET} -H 'Authorization: Bearer {SECRET}' example"]},
        {"command": ["sh", "-c", f"mysql -uroot -p{SECRET} shop"]},
        {"command": ["sh", "-c", f"tool --password 'a {SECRET}'"]},
        {"livenessProbe": {"exec": {"command": ["redis-cli", "-a", SECRET, "ping"]}}},
        {"livenessProbe": {"httpGet": {"httpHeaders": [{"name": "X-Id", "value": SECRET}]}}},
        {"livenessProbe": {"httpGet": {"path": f"/health?token={SECRET}"}}},
    ],
    ids=json.dumps,
)
def test_template_and_last_applied_credentials_are_masked(container):
    metadata = {"annotations": {"kubectl.kubernetes.io/last-applied-configuration": json.dumps(container)}}
    data = {"metadata": metadata, "spec": {"template": {"spec": {"initContainers": [container]}}}}
    assert SECRET not in json.dumps(kubernetes_record("Deployment", data, "test").data)


def test_labels_references_and_ordinary_arguments_are_kept():
    container = {
        "args": [
            "server",
            "--cluster-cidr=10.244.0.0/16",
            "--authorization-mode=Node,RBAC",
            "--datadir",
            "/data",
        ],
        "env": [{"name": "PASSWORD", "valueFrom": {"secretKeyRef": {"name": "db", "key": "password"}}}],
    }
    pod = {"metadata": {"labels": {"env": "prod"}}, "spec": {"containers": [container]}}
    record = kubernetes_record("Pod", json.loads(json.dumps(pod)), "test")
    assert {key: record.data[key] for key in pod} == pod


def test_saved_snapshot_has_no_solana_key_and_no_password_that_resembles_a_host(tmp_path):
    values = {
        "UPSTREAM": f"{SECRET}-two",
        "LICENSE_HOST": f"{SECRET}.shop",
        "DB_HOST": "db.shop",
        "URL": "http://gone",
    }
    container = {
        "command": ["sh", "-c", f"echo '{list(range(100, 164))}' > id.json"],
        "env": [{"name": name, "value": value} for name, value in values.items()],
    }
    status = {"state": {"terminated": {"message": f"cannot read {f'5K{SECRET}' * 11}"}}}
    pod = {"spec": {"containers": [container]}, "status": {"containerStatuses": [status]}}
    records = [
        kubernetes_record("Pod", pod | {"metadata": {"name": "web", "namespace": "shop"}}, "test"),
        kubernetes_record("Service", {"metadata": {"name": "db", "namespace": "shop"}}, "test"),
    ]

    with zipfile.ZipFile(save_snapshot(Snapshot(records), tmp_path / "saved.zip")) as archive:
        text = archive.read(RECORDS).decode()

    assert SECRET not in text and "131" not in text
    assert '"db.shop"' in text and '"gone"' in text
