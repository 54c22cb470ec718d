"""Use the API through the package "generated". The arguments are the server's URL and its token."""

import importlib
import pkgutil
import sys
from typing import Any

import generated
from generated import models

for module in pkgutil.walk_packages(generated.__path__, "generated."):
    importlib.import_module(module.name)

client = generated.AuthenticatedClient(sys.argv[1], sys.argv[2])


def call(operation: str, *args: Any, **options: Any) -> Any:
    return importlib.import_module("generated.api.default." + operation).sync(*args, client=client, **options)


assert "txn" in call("get_api_about").features
assert call("get_api_status").nodes

assert call("put_api_maps_name", "counts", key="a/b", body=1).ok is False
for _ in range(2):
    assert call("post_api_maps_name_add", "counts", key="a/b", body=2, idempotency_key="once").value == 3
assert call("get_api_maps_name_get", "counts", key="a/b") == 3
assert [e.key for e in call("get_api_maps_name", "counts").entries] == ["a/b"]

missing = call("get_api_maps_name_get", "counts", key="none")
assert isinstance(missing, models.Problem), missing
assert (missing.code, missing.field) == ("not_found", "key")

unchanged = models.Condition(key="a/b", value=3)
move = models.Transaction(if_=[unchanged], put=[models.Put(key="c", value=3)], delete=["a/b"])
assert call("post_api_maps_name_txn", "counts", body=move).ok
assert call("post_api_maps_name_txn", "counts", body=move).key == "a/b"

order = models.PutApiMapsOrdersBody.from_dict({"SKU": "apple", "Count": 2})
call("put_api_maps_orders", key="1", body=order)
assert call("get_api_maps_orders_get", key="1").to_dict() == order.to_dict()

assert call("put_api_queues_name_jobs_policy", "mails", body=models.JobPolicy(max_attempts=1)).ok
key = call("post_api_queues_name", "mails", body="hello").key
job = call("post_api_queues_name_take", "mails", wait="10s")
assert (job.key, job.value, job.attempt) == (key, "hello", 1)
assert call("post_api_queues_name_jobs_id_fail", "mails", job.id, body="broken").ok
assert call("get_api_queues_name", "mails", state="failed").entries[0].last_error == "broken"
assert call("post_api_queues_name_take", "mails") is None

lease = call("post_api_locks_name_acquire", "nightly")
assert call("post_api_locks_name_leases_id_release", "nightly", lease.id).ok
