"""Resources of AWS as Terraform knows them, and the machines that they make."""
