"""Read the diagnosis of imported logs (`PipelineResult.to_dict`), for the terminal, the notebook and the report."""
