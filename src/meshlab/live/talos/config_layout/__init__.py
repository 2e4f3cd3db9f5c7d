"""Where a setting is in a machine config: in a v1alpha1 field, or in a document that replaces it."""
