"""Platform software: storage drivers, replicated databases, cluster DNS and admission webhooks.

`profiles` describes each kind of software as data. `platform` applies the profiles to the workloads of one cluster;
start there. The rules for availability that use the result are in `model.health.serving`.

`chain_service` groups the workloads of a chain into Services, by the data that `chain_data` describes.
"""
