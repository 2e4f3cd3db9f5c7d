# ---
# jupyter:
#   jupytext:
#     text_representation:
#       extension: .py
#       format_name: percent
#   kernelspec:
#     display_name: Python 3 (ipykernel)
#     language: python
#     name: python3
# ---

# %% [markdown]
# # Guided bring-up
#
# Part 2 of 4: [plan the cluster](01-capacity-planning.ipynb) → **build it** →
# [upgrade a client and lose a replica](05-day-two.ipynb) → [write the post-mortem](03-incident-post-mortem.ipynb)
#
# Go from an empty AWS account and unconfigured machines to a verified cluster with Vault and its chain nodes, one step
# at a time. Omni configures the machines if the spec has an orchestrator; otherwise meshlab calls the Talos API.
#
# By default everything runs **on this computer**, in the embedded cluster: real etcd and OpenBao, with emulated AWS,
# Omni, Talos and Kubernetes APIs and emulated chain nodes. No step runs until you approve the plan. You can restart
# the kernel and run all cells again: the notebook reattaches to the run and applies nothing twice.
#
# **Already have a Kubernetes cluster?** Set `KUBECONFIG` to deploy only the spec's Vault and chain nodes to it, without
# AWS, Omni or Talos. The spec's machines must be named after its Nodes, and each workload needs a `storage-class`, or
# folders under its `storage-path`.

# %% tags=["parameters"]
SPEC = None  # your spec; None: "hardened"
OUT = "../out"
TARGET = None  # None: the embedded cluster. For real infrastructure, the path of a target file.
MODE = None  # "omni" or "direct" to override the default
KUBECONFIG = None  # the kubeconfig of a running cluster, to deploy only Vault and the chain nodes there

# %% [markdown]
# The example (`SPEC = None`) starts with the previous release of geth, so that part 3 has a client to upgrade.

# %%
from pathlib import Path

import meshlab

cluster = meshlab.load(SPEC or "hardened")
if not SPEC:
    cluster = cluster.update("ethereum", image="ethereum/client-go:v1.17.11")
only = "workloads" if KUBECONFIG else None

# %% [markdown]
# ## Connect and check
#
# `emulate()` starts the embedded cluster, or reuses the one that is running. `doctor()` checks accounts, quotas,
# machines, disks and images, and changes nothing. A failed check stops a new bring-up; an unknown one only warns.
# For a running cluster, this cell shows its status instead.

# %% tags=["varies"]
live = cluster.bind(TARGET, kubernetes=KUBECONFIG) if TARGET or KUBECONFIG else cluster.emulate(mode=MODE)
live.status() if only else live.doctor(mode=MODE)

# %% [markdown]
# To use **your own clients**, bind them instead:
#
# ```python
# import os
# import boto3
#
# live = cluster.bind(
#     aws=boto3.Session(profile_name="prod"),
#     omni=(os.environ["OMNI_ENDPOINT"], os.environ["OMNI_SERVICE_ACCOUNT_KEY"]),
# )
# ```
#
# For an existing cluster, also pass `talos="~/.talos/config"`,
# `kubernetes=kubernetes.config.new_client_from_config()` and `vault=hvac.Client(...)`. With your own clients the run
# executes inside this kernel, so it stops when the kernel does; continue it from the panel afterwards.

# %% [markdown]
# ## Preview the steps
#
# This preview is computed from the spec alone. Durations and costs are estimates for real infrastructure.

# %%
outline = cluster.plan(mode=MODE, only=only)
outline

# %%
outline.plot()

# %% [markdown]
# Every step has a preview of what it sends. This is the first step that cannot be undone:

# %%
outline.preview(outline.to_frame()["irreversible"].idxmax())

# %% [markdown]
# ## Plan
#
# Planning compares the spec with what already exists and changes nothing.

# %% tags=["varies"]
plan = live.plan(mode=MODE, only=only)
plan

# %% [markdown]
# ## Approve and run
#
# Check the target, account and mode, and type the approval phrase. Select a step to preview it.
#
# - **Next step** runs one step.
# - **Run to here** runs up to and including the selected step.
# - **Run all** runs the rest. Like Run to here, it pauses before each irreversible step; press it again to confirm.
# - **Pause** lets running steps finish. **Abort** stops the runner without waiting for them. Neither rolls anything
#   back.
#
# Without a kernel, the panel is a folded list of the steps and a picture of the cluster.

# %% tags=["varies"]
panel = plan.widget()
panel

# %% [markdown]
# The same controls in Python:
#
# ```python
# run = plan.apply(approve="apply ...", step=True)
# run.step()
# run.run_to("kubernetes/nodes")
# run.resume().wait()
# ```
#
# ## Verify
#
# The notebook stops here until the panel shows *Done*. The last step checked the running cluster against the spec:

# %% tags=["varies"]
panel.result()
run = plan.run
run.checks()

# %% [markdown]
# How long each phase took, including pauses. The step times are also saved to `OUT`.

# %% tags=["varies"]
Path(OUT).mkdir(parents=True, exist_ok=True)
run.to_csv(Path(OUT) / "bring-up.csv")
run.plot()

# %% [markdown]
# ## Next steps
#
# The cluster is running. Next: [upgrade a client and lose a replica](05-day-two.ipynb).
#
# - Inspect the cluster with `live.status()` and `live.drift()`. A bring-up does not deploy the spec's `applications`,
#   so both report them as missing until you do.
# - `live.plan(destroy=True).widget()` deletes the cluster, or with `KUBECONFIG` only what this notebook deployed.
# - The embedded cluster keeps running after you close JupyterLab. `live.stop_emulator()` stops it and deletes its data.
