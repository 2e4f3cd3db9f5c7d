"""The real Prometheus Operator turns `hardened`'s monitors and rules into a configuration that Prometheus runs.

There is no kubelet, so `write_generated_config` does the work of the pod's volumes and of its config reloader.
"""

import base64
import gzip
import json
import os
import subprocess
import sys
from pathlib import Path

from operator_scenario import PREFIX, STACK, open_lab, start_programs, start_prometheus

import meshlab
from meshlab.live import yaml_text
from meshlab.live.prometheus_operator import API_VERSION
from meshlab.provision.manifests.monitoring import KUBELET_READER
from support import needs
from support.clock import until
from support.lone_api_server import POD_ADDRESS
from support.real_cluster.prometheus import NAMESPACE

SERVER = STACK | {"version": "v2.34.0"}
"""The operator writes only the settings that this version knows."""
NAME = "prometheus-main"


def start_operator(lab):
    cluster = {
        "server": f"https://{POD_ADDRESS}:6443",
        "certificate-authority": str(lab.folder / "apiserver.crt"),
    }
    kubeconfig = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "lab", "cluster": cluster}],
        "users": [{"name": "admin", "user": {"token": "admin"}}],
        "contexts": [{"name": "lab", "context": {"cluster": "lab", "user": "admin"}}],
        "current-context": "lab",
    }
    (path := lab.folder / "kubeconfig").write_text(json.dumps(kubeconfig))
    log = lab.stack.enter_context((lab.folder / "operator.log").open("w"))
    command = [needs.find_program("prometheus_operator"), "--web.listen-address=127.0.0.1:8080"]
    operator = subprocess.Popen(command, env=os.environ | {"KUBECONFIG": str(path)}, stdout=log, stderr=log)
    lab.stack.callback(operator.kill)


def read_generated_config(lab):
    """Return it as the config reloader of the first shard expands it; empty if there is none yet."""
    if not (secret := lab.admin.find("v1", "Secret", NAME, NAMESPACE)):
        return {}
    text = gzip.decompress(base64.b64decode(secret["data"]["prometheus.yaml.gz"])).decode()
    return yaml_text.load(text.replace("$(SHARD)", "0").replace("$(POD_NAME)", f"{NAME}-1"))


def read_generated_groups(lab):
    maps = lab.admin.list("v1", "ConfigMap", NAMESPACE, labels="prometheus-name=main")
    files = [text for item in maps for text in item.get("data", {}).values()]
    return [group for text in files for group in yaml_text.load(text)["groups"]]


def wait_for_all_objects(lab):
    """The operator leaves out an object that it finds invalid."""
    token = lab.admin.get("v1", "Secret", KUBELET_READER, NAMESPACE)
    lab.admin.merge(
        token, {"data": {"token": base64.b64encode(b"token").decode()}}
    )  # No controller issues it.
    monitors = lab.admin.list(API_VERSION, "PodMonitor", NAMESPACE)
    [rules] = lab.admin.list(API_VERSION, "PrometheusRule", NAMESPACE)
    jobs = {f"podMonitor/{NAMESPACE}/{item['metadata']['name']}/0" for item in monitors}

    def has_all_jobs():
        return {job["job_name"] for job in read_generated_config(lab).get("scrape_configs", ())} == jobs

    until(has_all_jobs, "a job for each monitor", pause_s=0.5)
    until(lambda: read_generated_groups(lab) == rules["spec"]["groups"], "all rules", pause_s=0.5)
    print(len(jobs), "monitors and", sum(len(group["rules"]) for group in rules["spec"]["groups"]), "rules")


def write_generated_config(lab):
    """Only the path of the rules, TLS and the access to the API server differ from the operator's files."""
    (lab.folder / "rules.json").write_text(json.dumps({"groups": read_generated_groups(lab)}))
    config = read_generated_config(lab) | {"rule_files": ["rules.json"]}
    for job in config["scrape_configs"]:
        [discovery] = job["kubernetes_sd_configs"]
        discovery |= lab.api_access
        job["scheme"] = "http"
    (lab.folder / "prometheus.yml").write_text(json.dumps(config))


def check_prometheus_runs_the_result(lab):
    start_programs(lab)
    write_generated_config(lab)
    start_prometheus(lab)
    rows = lab.apply(retries_s=90)[1]
    print(*vars(rows).values(), sep="\n")
    assert {row["status"] for row in vars(rows).values()} == {"passed"}

    # meshlab derives the pods' names from this one, and asks below the route prefix.
    server = lab.admin.get("apps/v1", "StatefulSet", NAME, NAMESPACE)
    assert f"--web.route-prefix={PREFIX}" in server["spec"]["template"]["spec"]["containers"][0]["args"]


def check_advice_for_a_namespace_selector(lab):
    lab.set_prometheus(SERVER | {"ruleNamespaceSelector": {"matchLabels": {"alerts": "on"}}})
    until(lambda: not read_generated_groups(lab), "the operator to drop the rules", pause_s=0.5)
    [notice], rows = lab.apply()
    assert rows.selected["status"] == "failed"
    lab.follow_label_advice(notice)
    wait_for_all_objects(lab)


def main(folder):
    with open_lab(folder) as lab:
        start_operator(lab)
        lab.set_prometheus(SERVER)
        notices, rows = lab.apply()
        assert (notices, rows.selected["status"]) == ([], "passed")
        wait_for_all_objects(lab)
        check_prometheus_runs_the_result(lab)

        # No stand-in answers for Vault or for Solana's exporter, so these are only loaded.
        monitoring = {"namespace": NAMESPACE, "exporters": ["solana"]}
        lab.topology = meshlab.load("hardened").update("hardened", monitoring=monitoring).topology
        check_advice_for_a_namespace_selector(lab)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
