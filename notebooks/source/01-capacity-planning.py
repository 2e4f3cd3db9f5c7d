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
# # Capacity planning
#
# Part 1 of 4: **plan the cluster** → [build it](02-guided-bring-up.ipynb) →
# [upgrade a client and lose a replica](05-day-two.ipynb) → [write the post-mortem](03-incident-post-mortem.ipynb)
#
# The example in all four parts is `hardened`: a Talos cluster that Omni manages and KubeSpan connects. Three EC2
# control-plane nodes run etcd and Vault. Six bare-metal workers run two replicas each of Solana, Ethereum and Tron.
#
# How many servers does this cluster need, when must you order them, and what can you promise its users?
# Set `SPEC` and `USAGE` to your own files and run all cells. No live system is contacted.
#
# `meshlab init` sets `SPEC` to the project's spec. To follow the example instead, set it to `None` in each notebook.

# %% tags=["parameters"]
SPEC = None  # your spec; None: "hardened", which has two replicas each of Solana, Ethereum and Tron
USAGE = None  # Prometheus JSON or CSV files, or a DataFrame; None: use the spec's growth rates
PRICES = None  # a CSV file of your prices
TRAFFIC = 2  # the factor by which demand rises in 12 months; 1: only the growth rates apply
OBJECTIVE, STRICTER_OBJECTIVE = 0.999, 0.9999  # monthly availability
HORIZON = "24mo"  # how long the cluster has to last
BUDGET = None  # USD per month
SCENARIOS = "../scenarios"
OUT = "../out"

# %% [markdown]
# A chain's load follows from its peak request rate and the limit of one replica, which depends on your hardware and
# your requests. The rates below are examples, not measurements, and apply only if `SPEC` is `None`. In your own
# spec, state `requests-per-second` and `max-requests-per-second`. Without them, the load is unknown.

# %%
import meshlab

cluster = meshlab.load(SPEC or "hardened").with_inputs(usage=USAGE, prices=PRICES)
if SPEC in (None, "hardened"):
    for name, peak, limit in [("solana", 1200, 2000), ("ethereum", 3000, 4000), ("tron", 400, 1000)]:
        rates = {"requests_per_second": peak, "max_requests_per_second": limit}
        cluster = cluster.update(name, **rates, planned_restarts="12/y")
cluster.chains()

# %% [markdown]
# ## My traffic doubles in a year. What do I buy, and when?
#
# With these orders, nothing runs out, and the cluster survives the loss of any one node or zone (*N+1 capacity*).
# The date of an order allows for delivery and the first sync. `sizing.fixed.save("fixed.yaml")` writes the spec with
# all of them.

# %%
future = cluster.add_demand(at="12mo", scale=TRAFFIC) if TRAFFIC != 1 else cluster
sizing = future.size_workers(HORIZON, budget=BUDGET)
sizing

# %% [markdown]
# ## Can I promise 99.9 % a month?
#
# One long outage breaks a month's promise, even if the yearly average is good. The chance of that is computed from
# the failure rates, repair times and planned restarts in the spec.

# %%
promise = cluster.availability(objective=OBJECTIVE)
promise

# %% [markdown]
# ## What would 99.99 % cost?
#
# One design gives each chain another replica. The other moves one replica of each to a second site, which has the same
# failure rates and uplinks as the first; its price leaves out any fixed rent. Add your own designs to `designs`.
# For a cluster without chains, only today's design is shown.

# %%
chains = [workload for workload in cluster.workloads if workload.is_blockchain and workload.machines]
designs = {"today": cluster}
more = cluster
for chain in chains:
    more = more.add_machine(f"{chain.name}-extra", like=chain.machines[0])
    more = designs["one more replica"] = more.update(chain, machines=[*chain.machines, f"{chain.name}-extra"])

# %%
first = cluster[chains[0].machines[0]] if chains else None
if first and not first.zone and not first.host:
    spread = cluster if all(chain.replicas > 1 for chain in chains) else more
    spread = spread.add_site("second-site", like=first.site)
    for chain in chains:
        spread = spread.update(spread[chain.name].machines[-1], site="second-site")
    designs["second site"] = spread
comparison = meshlab.compare(designs, horizon=HORIZON, objective=STRICTER_OBJECTIVE)
comparison

# %% [markdown]
# ## Try failures and changes
#
# Click a machine, zone or link to fail it. Edit the design to compare it with the original; `editor.cluster` is the
# result.

# %%
editor = cluster.widget(OUT)
editor

# %% [markdown]
# ## How long does recovery take?
#
# A simulation adds elections, timeouts, reboots and unsealing. Here a control-plane node fails, with its zone if it
# has one. *Degraded* means serving with reduced redundancy.

# %%
node = (cluster.control_plane or cluster.machines)[0]
outage = cluster.simulate(fail=node.zone or node, duration="20m", replicates=20)
outage.widget(SCENARIOS)

# %% [markdown]
# ## What if a data centre's uplink is down for six hours?
#
# A blockchain node is stale without its peers, and stays so until it has caught up.

# %%
site = cluster[(cluster.workers or cluster.machines)[0].site]
has_link = any(site.name in (link.a, link.b) and link.a != link.b for link in cluster.links)
has_uplink = any(part.kind == "uplink" and part.site == site.name for part in cluster)
cut = f"{site.name} has no uplink in the spec."
if has_uplink or (has_link and site.place == "datacentre"):
    cut = cluster.simulate(fail=f"{site.name}-uplink", duration="6h", replicates=10)
cut

# %% [markdown]
# ## Share the plan
#
# The first page has the chains, the orders above and the main risks, for whoever signs the order. Each number links to
# its method and sources in the appendix.

# %%
report = future.report(f"{OUT}/decision.html", f"{OUT}/decision.md", horizon=HORIZON, budget=BUDGET)
report.links

# %% [markdown]
# ## Go further
#
# Each result has `.to_frame()` and `.to_csv(file)`, and most have `.plot()`.
#
# | Question | Call |
# |---|---|
# | Does the design have known flaws? | `cluster.review()` |
# | How long does each resource last? | `cluster.capacity()` |
# | How fast are requests? | `cluster.latency()` |
# | What does it cost? | `cluster.cost()`, `cluster.cost(by="namespace")` |
# | Where can I save, given my measured usage? | `cluster.rightsize()` |
# | What if I add a chain next year? | `cluster.add_workload("sol", role="solana", starts="12mo").size_workers()` |
# | How many more replicas fit? | `cluster.headroom()` |
# | What should I do while a node is down? | `cluster.advise(node)` |
# | Which of many variants is best? | `cluster.explore(masters=[3, 5])` |
#
# Next: [build the cluster](02-guided-bring-up.ipynb) in the emulator.
