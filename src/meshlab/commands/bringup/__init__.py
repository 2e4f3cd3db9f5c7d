"""Commands that provision and maintain a cluster. Start with `plans`, which has `plan`, `apply` and `destroy`."""
