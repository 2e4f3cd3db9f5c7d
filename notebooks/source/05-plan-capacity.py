# %% [markdown]
# # What should I build?
#
# This notebook chooses a design, dates the orders that growth needs, and writes a page for the manager.
# It starts from today's bill.

# %%
import pandas as pd

import meshlab

pd.set_option("display.max_colwidth", 200)
cluster = meshlab.load()
cluster.cost()

# %% [markdown]
# A range means that the price is an estimate. Replace the largest ones with [your
# invoices](../docs/capacity-planning.md) first, since every design below is priced in the same way.
#
# ## Which designs are worth their price?
#
# The search varies each chain's replicas, sites, servers, clients and proxy. Without chains, it varies the nodes.
# It uses the [sites and offers](../docs/hosting.md) of the spec. If there are no offers, an example provider stands in,
# with invented prices. To price a replica near your users, add a candidate site and its offers to the spec, and give
# `users` their `latency` to it.

# %%
market = cluster.with_inputs(example_offers=True)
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
# Set `CHOICE` to any name in the table. If today's design is recommended, pick another to see what a move takes. The
# example site and offers are saved only if the design uses them; then replace them with real ones.

# %%
CHOICE = search.recommended or "today"

design = search.design(CHOICE)
design.save("../design.yaml")
design.plot(color=search.changes(CHOICE))

# %% [markdown]
# Any machine that is new, or runs something else than today, is coloured.
#
# ## Can it promise 99.9 % a month?

# %%
promise = design.availability(objective=0.999)
promise

# %% [markdown]
# One long outage breaks a month's promise, even if the yearly average is good. Missing 8 % of the months means about
# one refund a year. If that is too many, remove the main cause or promise less.
#
# ## What if traffic doubles?
#
# `size_workers` finds the orders that keep N+1 capacity, also for CPU, memory and storage. It allows for the growth and
# the `demand` in the spec. Here, the traffic is also multiplied by `TRAFFIC` a year from now.

# %%
TRAFFIC = 2

future = design.add_demand(at="12mo", scale=TRAFFIC)
sizing = future.size_workers("24mo")
sizing

# %% [markdown]
# Each *order by* date allows for delivery and a chain's first sync. This is only an experiment: if you expect that
# traffic, state it as [`demand`](../docs/capacity-planning.md) in the spec, and the page below counts it too.
#
# ## Write the manager's page

# %%
report = cluster.report("../out/decision.html", "../out/decision.md", against={CHOICE: design})
report

# %% [markdown]
# Send `out/decision.html`. Its first page sets today against the design: what to order when, the cost once and per
# month, the payback, and what users gain. Each number links to its method and sources.
#
# ## Take the first step
#
# The path leads to the design in stages. Each is a cluster that passes `check` against the one before, unless
# `problems` says otherwise. If you keep today's design, there is no stage, and `first` is today's cluster.

# %%
path = search.path(CHOICE)
path.round()

# %%
first = search.design(CHOICE, stage=min(path.index, default=None))
first.save("../stage-1.yaml")
first.check(against=cluster)

# %% [markdown]
# Once the page is approved, confirm the new addresses and `first.gaps`, and run `first.save()`, which writes
# `cluster.yaml`. Keep `design.yaml` as the goal.
#
# Next: [bring it up](06-bring-it-up.ipynb).
