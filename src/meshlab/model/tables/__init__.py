"""The tables of prices, growth and requirements, and the rows that apply to a workload."""
