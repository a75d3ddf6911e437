"""Uses the client that was generated from the OpenAPI document. The argument is the API's address."""

import datetime
import ssl
import sys

from generated import AuthenticatedClient, models as m
from generated.api.default import get_explain, get_status, get_whoami, post_orders, post_reload_preview

client = AuthenticatedClient(
    f"https://{sys.argv[1]}",
    token=open("alice.token").read(),
    verify_ssl=ssl.create_default_context(cafile="ca.pem"),
)


def give(what, **options):
    return post_orders.sync(client=client, body=m.Order(reason="test", what=what), **options)


assert get_whoami.sync(client=client).owner == "alice (credential alice)"
assert get_status.sync(client=client)["site"] == "fra1"
assert get_explain.sync_detailed(client=client, name="shop").status_code == 200
assert "dry run" in post_reload_preview.sync(client=client).said

expires = datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(hours=1)
drain = m.OverrideOrder(m.Override(region="ap", kind=m.OverrideKind.DRAIN, expires=expires))
assert "alice (credential alice)" in give(drain).said
dial = m.DialOrder(m.Dial(service="shop", shares=m.DialShares.from_dict({"us": 1})))
assert "is dialled" in give(dial, idempotency_key="one").said
assert give(dial, idempotency_key="one").repeated is True
assert give(m.ReleaseOrder(m.Release(region="ap"))).status == 403
stage = m.StageSubject(m.Stage(execution="none", stage="ask"))
assert give(m.SteerOrder(m.Steer(of=stage, word=m.SteerWord.APPROVE))).status == 409
