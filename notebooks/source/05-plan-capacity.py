# %% [markdown]
# # What should I build?
#
# This notebook chooses a design, dates the orders that growth needs, and writes a page for the manager.
# It starts from today's bill.

# %%
import meshlab

cluster = meshlab.load()
cluster.cost()

# %% [markdown]
# A range means that the price is an estimate. Replace the largest ones with [your
# invoices](../docs/capacity-planning.md) first, since every design below is priced in the same way.
#
# ## What can be bought?
#
# The search uses the [sites and offers](../docs/hosting.md) of the spec. If it has no offers, this example provider
# stands in, with invented prices. A candidate site costs nothing until a design uses it. To price a replica near your
# users, add a candidate site and its offers to the spec, and give `users` their `latency` to it.

# %%
spec = cluster.to_dict()
site = f"example-site-{len(spec['sites']) + 1}"
server = {"sites": [site], "storage": "7.68TB", "network_rate": "10Gbps", "delivery": "3d"}
medium = {"name": "example-medium", "cores": 24, "memory": "128GiB", "monthly_cost": 600, **server}
large = {"name": "example-large", "cores": 48, "memory": "768GiB", "monthly_cost": 1900, **server}
offers = spec.get("offers", [medium, large])
offered_in = {name for offer in offers for name in offer.get("sites", [])}
new_sites = offered_in - {known["name"] for known in spec["sites"]}

market = cluster
for name in new_sites:
    market = market.add_site(name, place="hosted", candidate=True, included_traffic="500TB")
market = market.update(market.name, offers=offers)

# %% [markdown]
# ## Which designs are worth their price?
#
# The search varies each chain's replicas, sites, servers, clients and proxy. Without chains, it varies the nodes.

# %%
search = market.explore()
search

# %% [markdown]
# The headline says which design to build, if any. For chains, it is the cheapest that is no worse than today's and has
# *N+1 capacity*: after the loss of any machine, the rest stay within `max-load`. To require the loss of a site or a
# provider too, set the chain's [`survives`](../docs/chains.md#request-capacity).
#
# For the best design within a budget, pass `budget=5000`. For the cheapest one that keeps a promise and makes no other
# chain worse, pass `min_availability={"CHAIN": 0.9999}`.

# %%
search.plot()

# %% [markdown]
# Lower is better, and further left is cheaper. Where the line falls steeply, a little money buys much; where it is
# flat, stop paying. A cheap design may lie low and still lack N+1 capacity, so the recommended one can be above the
# line.
#
# ## Pick one and save it
#
# Set `CHOICE` to any name in the table. `review().fixed` also applies the review's mechanical fixes. The example site
# and offers are saved only if the design uses them; then replace them with real ones.

# %%
CHOICE = search.recommended or "today"

design = search.design(CHOICE).review().fixed
examples = {offer["name"]: offer for offer in (medium, large)}
used = sorted(examples.keys() & {machine.offer for machine in design.machines})
design = design.update(design.name, offers=spec.get("offers", [examples[name] for name in used] or None))
for unused in new_sites & {candidate.name for candidate in design.candidates}:
    design = design.update(design.name, users=spec.get("users")).remove(unused)

design.save("../design.yaml")
design.plot(color=search.changes(CHOICE))

# %% [markdown]
# Any machine that is new, or runs something else than today, is coloured. This is what the change buys:

# %%
meshlab.compare({"today": cluster, "chosen": design})

# %% [markdown]
# Here, N+1 capacity also covers CPU, memory and storage. So it is unknown while their sizes are assumed, and a design
# lacks it if a disk is too small; the orders below correct that.
# If the difference is worth its price, run `design.save()`, which writes `cluster.yaml`, and then run this notebook
# again. Before a bring-up, confirm the new addresses and `design.gaps`. The cells below are about the cluster in
# `cluster.yaml`.
#
# ## When must I order?
#
# `size_workers` looks for the orders that keep N+1 capacity for two years. It allows for the growth and the `demand`
# in the spec. If it has no `demand`, the traffic is multiplied by `TRAFFIC` a year from now.

# %%
TRAFFIC = 2

example = cluster.add_demand(at="12mo", scale=TRAFFIC).to_dict()["demand"]
future = cluster.update(cluster.name, demand=spec.get("demand", example))
sizing = future.size_workers("24mo")
sizing

# %% [markdown]
# If there are orders, put the first *order by* date in your calendar: it allows for delivery and a chain's first
# sync. `sizing.fixed` is the cluster with all orders.
#
# ## Can I promise 99.9 % a month?

# %%
promise = cluster.availability(objective=0.999)
promise

# %% [markdown]
# One long outage breaks a month's promise, even if the yearly average is good. Missing 8 % of the months means about
# one refund a year. If that is too many, remove the main cause or promise less.
#
# ## Write the manager's page

# %%
report = future.report("../out/decision.html", "../out/decision.md", horizon="24mo")
report

# %% [markdown]
# Send `out/decision.html`. Its first page has the decision, the bill and the main risks, and each number links to its
# method and sources.
#
# ## Your turn: what fills up first?
#
# `forecast()` gives the use of each resource over time, without the orders. These come closest to their limits.

# %%
forecast = future.capacity(horizon="24mo").forecast()
forecast["percent"] = 100 * forecast["p50"] / forecast["limit"]
used = forecast.groupby(["component", "resource"])["percent"].agg(["first", "max"])
used.nlargest(5, "max").round().set_axis(["today (%)", "highest (%)"], axis="columns")

# %% [markdown]
# At 100 %, a resource runs out even without a failure, so the orders above can come earlier. Use `p90` for a cautious
# plan. [Capacity planning](../docs/capacity-planning.md) also covers `headroom()` and the size of the control plane.
#
# Next: [bring it up](06-bring-it-up.ipynb).
