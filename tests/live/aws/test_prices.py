"""Live prices, fetched with boto3 from a fake AWS Pricing API."""

from __future__ import annotations

import json
import threading
from collections.abc import Iterator
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import boto3
import pytest

import meshlab
from meshlab.base.errors import LiveError
from meshlab.capacity.cost import monthly_cost
from meshlab.live.aws.prices import fetch_prices
from meshlab.live.aws.session import AwsSession
from meshlab.model.spec import reference

PRICES = {"m6i.xlarge": "0.2000000000", "gp3": "0.0850000000", "io2": "0.1300000000"}


class Pricing(BaseHTTPRequestHandler):
    """AWSPriceListService.GetProducts: products of one offer each, two pages for an instance."""

    asked: list[dict[str, str]]

    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        filters = {f["Field"]: f["Value"] for f in body["Filters"]}
        type(self).asked.append({"operation": self.headers["X-Amz-Target"], **filters})
        name = filters.get("instanceType") or filters["volumeApiName"]
        response: dict[str, Any] = {"FormatVersion": "aws_v1", "PriceList": []}
        if "NextToken" not in body and name in PRICES:
            response["PriceList"] = [self.product(PRICES[name]), self.product("0.0000000000")]
            response["NextToken"] = "more"
        text = json.dumps(response).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/x-amz-json-1.1")
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    def product(self, price: str) -> str:
        dimension = {"unit": "Hrs", "pricePerUnit": {"USD": price}}
        return json.dumps({"terms": {"OnDemand": {"A.B": {"priceDimensions": {"A.B.C": dimension}}}}})

    def log_message(self, format: str, *args: object) -> None:
        pass


@pytest.fixture
def session() -> Iterator[AwsSession]:
    Pricing.asked = []
    server = ThreadingHTTPServer(("127.0.0.1", 0), Pricing)
    thread = threading.Thread(target=server.serve_forever, args=(0.01,))
    thread.start()
    session = AwsSession("us-east-1", endpoint_url=f"http://127.0.0.1:{server.server_address[1]}")
    yield session
    session.close()
    server.shutdown()
    thread.join()
    server.server_close()


def test_live_prices_override_table(session: AwsSession) -> None:
    prices = fetch_prices(session, "us-east-1", ["m6i.xlarge"])
    assert prices["m6i.xlarge"].mid == 0.2
    assert prices["gp3"].mid == 0.085
    assert {a["operation"] for a in Pricing.asked} == {"AWSPriceListService.GetProducts"}
    instances = next(i for i in monthly_cost(reference(), live_prices=prices) if i.item == "EC2 m6i.xlarge")
    assert instances.monthly.mid == pytest.approx(3 * 0.2 * 730.5)
    assert "AWS Pricing API" in instances.source


def test_missing_price_raises(session: AwsSession) -> None:
    with pytest.raises(LiveError, match=r"no price for instanceType m99\.mega"):
        fetch_prices(session, "us-east-1", ["m99.mega"])


def test_volume_types_are_priced_separately(session: AwsSession) -> None:
    prices = fetch_prices(session, "us-east-1", [], ["io2", "gp3"])
    assert {kind: row.mid for kind, row in prices.items()} == {"gp3": 0.085, "io2": 0.13}
    assert all("AWS Pricing API, us-east-1" in row.source for row in prices.values())


def test_user_prices_override_live_prices(session: AwsSession, monkeypatch: pytest.MonkeyPatch) -> None:
    user_session = boto3.Session("key", "secret", region_name="eu-west-1")
    monkeypatch.setattr(
        user_session, "client", partial(user_session.client, endpoint_url=session.endpoint_url)
    )
    cluster = (
        meshlab.reference()
        .update("master-1", instance_type="m99.mega", cores=4, memory="16GiB")
        .bind(aws=user_session)
    )
    cluster.cost(live_prices=False, samples=100)
    assert not Pricing.asked
    bill = cluster.cost(prices=[{"item": "gp3", "price": "0.01 USD/GiB-month"}], samples=100)
    monthly = bill.to_frame()["usd_per_month"]
    assert (monthly["EC2 m6i.xlarge"], monthly["EBS gp3"]) == pytest.approx((2 * 0.2 * 730.5, 3))
    assert monthly.isna()["EC2 m99.mega"]
    monkeypatch.setattr(Pricing, "do_POST", lambda self: self.send_error(403))
    denied = cluster.cost(samples=100)
    assert denied.to_frame()["usd_per_month"]["EC2 m6i.xlarge"] == pytest.approx(2 * 0.192 * 730.5)
    assert any("Pricing API" in note for note in denied.notes)
