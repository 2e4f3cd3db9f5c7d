"""Evidence collectors, one module per system. `interface` defines them and `table` registers them."""
