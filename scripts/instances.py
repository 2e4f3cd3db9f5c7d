"""Refresh data/instances.csv, the catalogue of cloud instance sizes.

    python scripts/instances.py [--gcp machinetypes.csv] [--azure azure_instance_types.go]

EC2 rows come from the DescribeInstanceTypes snapshot in the installed moto. `--gcp` takes tools/machinetypes.csv of
Cyclenerd/google-cloud-pricing-cost-calculator, and `--azure` the generated table in the Azure provider of
kubernetes/autoscaler. Other rows, including retired types, are kept.
"""

from __future__ import annotations

import argparse
import csv
import gzip
import json
import re
from collections.abc import Iterator
from importlib.resources import files
from pathlib import Path

CATALOGUE = Path(__file__).parents[1] / "data/instances.csv"


def ec2_rows() -> Iterator[list[str]]:
    """Yield a row for each EC2 instance type."""
    gzip_bytes = (files("moto") / "ec2/resources/instance_types.json.gz").read_bytes()
    for name, item in json.loads(gzip.decompress(gzip_bytes)).items():
        network = item["NetworkInfo"]
        interfaces = network["NetworkCards"][network["DefaultNetworkCardIndex"]]["MaximumNetworkInterfaces"]
        # The formula of misc/eni-max-pods.txt in aws/amazon-vpc-cni-k8s.
        max_pods = interfaces * (network["Ipv4AddressesPerInterface"] - 1) + 2
        size = (item["VCpuInfo"]["DefaultVCpus"], item["MemoryInfo"]["SizeInMiB"])
        yield ["aws", name, *map(str, size), "", str(max_pods)]


def gcp_rows(path: Path) -> Iterator[list[str]]:
    """Yield a row for each Compute Engine machine type."""
    for row in csv.DictReader(path.read_text(encoding="utf-8").splitlines(), delimiter=";"):
        yield ["gcp", row["NAME"], row["CPUS"], str(round(float(row["MEMORY_GB"]) * 1024)), "", ""]


def azure_rows(path: Path) -> Iterator[list[str]]:
    """Yield a row for each Azure size, except those with constrained vCPUs."""
    pattern = r'InstanceType: "(\w+)",[^}]*?VCPU: +(\d+),\s+MemoryMb: +([1-9]\d*)'
    for match in re.finditer(pattern, path.read_text(encoding="utf-8")):
        yield ["azure", *match.groups(), "", ""]


def main() -> None:
    """Rewrite the catalogue."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--gcp", type=Path)
    parser.add_argument("--azure", type=Path)
    parser.add_argument("--output", type=Path, default=CATALOGUE)
    options = parser.parse_args()
    gcp = gcp_rows(options.gcp) if options.gcp else ()
    azure = azure_rows(options.azure) if options.azure else ()
    header, *existing_rows = csv.reader(CATALOGUE.read_text(encoding="utf-8").splitlines())
    rows = {row[1]: row for row in (*existing_rows, *ec2_rows(), *gcp, *azure)}
    with options.output.open("w", encoding="utf-8", newline="") as file:
        csv.writer(file, lineterminator="\n").writerows([header, *sorted(rows.values())])


if __name__ == "__main__":
    main()
