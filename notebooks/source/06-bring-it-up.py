# %% [markdown]
# # How do I bring it up?
#
# These steps lead from unconfigured machines to a verified cluster. You rehearse them **on this
# computer**, and no step runs until you approve the plan. Durations and costs are estimates for real infrastructure.

# %%
import meshlab

cluster = meshlab.load()
outline = cluster.plan()
outline.phases().round().rename(columns={"cost_usd_per_month": "USD/month"})

# %% [markdown]
# The phases run in this order. A step that changes nothing is a check or a wait, and the cost is what a phase adds to
# the monthly bill. Every step has a preview of what it sends. This is the first one that cannot be undone:

# %%
outline.preview(outline.to_frame()["irreversible"].idxmax())

# %% [markdown]
# Make sure that nothing it erases is still needed. The panel below pauses before each such step.
#
# ## Connect and check
#
# `emulate()` starts the emulator, or reuses the one that is running. It has real etcd and OpenBao, and emulates AWS,
# Omni, Talos, Kubernetes and the chain nodes. `doctor()` checks accounts, quotas, machines, disks and images.
#
# For real infrastructure, replace `cluster.emulate()` with `cluster.bind("../prod.json")`, the target file that
# `meshlab init` wrote, and complete the steps up to the plan. You can also pass your own clients:
# `cluster.bind(aws=boto3.Session(), omni=(endpoint, key))`. A real cluster also needs a bucket in the spec's `backups`.
#
# To [deploy only Vault and the chain nodes](../docs/deploy.md) to a running cluster, use
# `cluster.bind(kubernetes="~/.kube/config")`, skip `doctor()`, and pass `only="workloads"` to each `plan()`.
# Vault needs `seal: shamir` there.

# %% tags=["varies"]
live = cluster.emulate()
live.doctor()

# %% [markdown]
# A failed check stops the bring-up, so apply its fix first. An unknown one is yours to verify. The open steps are those
# of the [checklist for a first bring-up](../docs/first-bring-up.md). The emulator supplies the accounts, the boot media
# and the servers, so you can go on here without them.
#
# ## Approve and run
#
# Planning compares the spec with what exists, and changes nothing.

# %% tags=["varies"]
plan = live.plan()
plan

# %% [markdown]
# Check the target, what is erased and the bill. Then type the approval phrase. **Run all** and **Run to here** pause
# before each irreversible step; press the button again to confirm it. **Pause** and **Abort** roll nothing back.
#
# After a kernel restart, run all cells again. The panel reattaches to the run and applies nothing twice.

# %% tags=["varies"]
panel = plan.widget()
panel

# %% [markdown]
# ## Verify
#
# The notebook stops here until the panel shows *Done*. The last step checked the running cluster against the spec.

# %% tags=["varies"]
panel.result()
plan.run.checks()

# %% [markdown]
# Each check compares a measurement with the spec. One that was not run has not passed, so look for it again on the
# real cluster.
#
# ## Back up the keys
#
# The bring-up created keys that cannot be recreated, such as Vault's. For a real cluster, run this in the project
# folder, and keep the file and its passphrase on another computer:
#
# ```sh
# meshlab backup cluster.yaml --target prod.json -o strongbox.backup
# ```
#
# Run the cell with `doctor()` again to see the steps that are left.
#
# ## Your turn: which steps will take the longest?

# %%
steps = outline.to_frame()
minutes = steps.nlargest(5, "duration_p95_s")[["duration_p50_s", "duration_p95_s"]] / 60
minutes.round().set_axis(["median (min)", "p95 (min)"], axis="columns")

# %% [markdown]
# A real step that exceeds its p95 deserves a look. `plan.run.plot()` shows the times of your own run.
#
# The emulator keeps running after you close JupyterLab; `live.stop_emulator()` stops it and deletes its data.
#
# Next: [change it while it serves](07-change-it.ipynb).
