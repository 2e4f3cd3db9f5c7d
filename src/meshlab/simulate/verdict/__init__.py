"""The one verdict on a chain: resolved design, table of losses, findings, and only then text.

1. `losses` lists the single losses of a design, and groups those that are alike.
2. `row` asks the request model what one loss does to one Service, and whether that meets its objectives.
3. `table` has those rows for every Service and loss.
4. `finding` says which losses a Service survives, from the rows alone.
5. `headlines` puts rows and findings into words.

Every result that evaluates a chain reads `table.get_loss_table`, so no two of them can disagree.
"""
