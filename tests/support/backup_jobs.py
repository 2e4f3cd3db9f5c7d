"""Run the containers of a backup CronJob as processes, in a folder that stands for their root."""

from __future__ import annotations

import os
import shutil
import subprocess

from meshlab.model.components.services import Backups
from meshlab.provision.state.backup_bucket import KEY_ID_VARIABLE, SECRET_KEY_VARIABLE
from support import needs
from support.s3_server import BUCKET

NO_BACKUPS = {"rule": "no-backups", "reason": "The cluster is disposable."}
"""The entry of `accepted-risks` with which a test's cluster needs no bucket."""


def describe_bucket(server, prefix):
    return Backups(f"s3://{BUCKET}/{prefix}", "us-east-1", server.url)


def set_access_key(monkeypatch, name="alice", secret=""):
    monkeypatch.setenv(KEY_ID_VARIABLE, name)
    monkeypatch.setenv(SECRET_KEY_VARIABLE, secret or f"key-of-{name}")


def get_containers(cron_job):
    """Return the container that saves the snapshot, and the one that uploads it."""
    pod = cron_job["spec"]["jobTemplate"]["spec"]["template"]["spec"]
    return pod["initContainers"][0], pod["containers"][0]


def mount(folder, **volumes):
    """Create an empty `work`, and a folder for each volume's files."""
    shutil.rmtree(folder / "work", ignore_errors=True)
    for volume, files in ({"work": {}} | volumes).items():
        (folder / volume).mkdir(parents=True, exist_ok=True)
        for name, content in files.items():
            (folder / volume / name).write_bytes(content)


def run_container(command, folder, **variables):
    environment = {"PATH": os.environ["PATH"], "HOME": str(folder / "missing")} | variables
    return subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, check=False)


def upload(cron_job, folder):
    """Run the uploading container, and return the finished process."""
    if not (shutil.which("gpg") and shutil.which("curl")):
        needs.skip("GnuPG and curl")
    return run_container(get_containers(cron_job)[1]["command"], folder)


def read_stored_name(process):
    assert process.returncode == 0, process.stderr
    return process.stdout.strip().rpartition("/")[2]
