"""Administers a node with the client that openapi-python-client generated from its OpenAPI spec.

Usage, with the `garage_admin` package in the same directory:

    python drive.py URL TOKEN
"""

from __future__ import annotations

import sys
from typing import Any

from garage_admin import AuthenticatedClient
from garage_admin.api.access_key import create_key, delete_key, get_key_info, list_keys
from garage_admin.api.admin_api_token import (
    create_admin_token,
    delete_admin_token,
    get_current_admin_token_info,
    list_admin_tokens,
)
from garage_admin.api.bucket import create_bucket, delete_bucket, get_bucket_info, update_bucket
from garage_admin.api.bucket_alias import add_bucket_alias
from garage_admin.api.cluster import get_cluster_health, get_cluster_status
from garage_admin.api.cluster_layout import get_cluster_layout, get_cluster_layout_history
from garage_admin.api.node import get_node_info
from garage_admin.api.permission import allow_bucket_key
from garage_admin.api.worker import list_workers
from garage_admin.models import (
    ApiBucketKeyPerm,
    ApiBucketQuotas,
    BucketAliasRequest,
    BucketKeyPermChangeRequest,
    CreateBucketRequest,
    ErrorResponse,
    LocalListWorkersRequest,
    UpdateAdminTokenRequestBody,
    UpdateBucketRequestBody,
    UpdateKeyRequestBody,
)


def good(answer: Any) -> Any:
    assert answer is not None and not isinstance(answer, ErrorResponse), answer
    return answer


def main(url: str, token: str) -> None:
    client = AuthenticatedClient(base_url=url, token=token)
    cluster(client)
    bucket_operations(client)
    scoped(client, url)


def cluster(client: AuthenticatedClient) -> None:
    assert good(get_cluster_health.sync(client=client)).status == "healthy"
    (node,) = good(get_cluster_status.sync(client=client)).nodes
    layout = good(get_cluster_layout.sync(client=client))
    assert layout.version == 1 and layout.roles[0].id == node.id
    assert good(get_cluster_layout_history.sync(client=client)).current_version == 1
    info = good(get_node_info.sync(client=client, node="self"))
    assert info.success[node.id].db_engine and not info.error.additional_properties
    workers = good(list_workers.sync(client=client, node="*", body=LocalListWorkersRequest()))
    assert len(workers.success[node.id]) > 3


def bucket_operations(client: AuthenticatedClient) -> None:
    key = good(create_key.sync(client=client, body=UpdateKeyRequestBody(name="generated")))
    assert key.access_key_id in {each.id for each in good(list_keys.sync(client=client))}
    shown = get_key_info.sync(client=client, search="generated", show_secret_key=True)
    assert good(shown).secret_access_key == key.secret_access_key
    made = good(create_bucket.sync(client=client, body=CreateBucketRequest()))
    name = BucketAliasRequest(bucket_id=made.id, global_alias="generated")
    good(add_bucket_alias.sync(client=client, body=name))
    right = BucketKeyPermChangeRequest(made.id, key.access_key_id, ApiBucketKeyPerm(read=True))
    good(allow_bucket_key.sync(client=client, body=right))
    quotas = UpdateBucketRequestBody(quotas=ApiBucketQuotas(max_size=10**9, max_objects=None))
    good(update_bucket.sync(client=client, id=made.id, body=quotas))
    found = good(get_bucket_info.sync(client=client, global_alias="generated"))
    assert found.quotas.max_size == 10**9 and found.keys[0].permissions.read
    assert delete_bucket.sync_detailed(client=client, id=made.id).status_code == 200
    assert delete_key.sync_detailed(client=client, id=key.access_key_id).status_code == 200
    missing = get_bucket_info.sync(client=client, global_alias="generated")
    assert isinstance(missing, ErrorResponse) and missing.code == "NoSuchBucket"


def scoped(client: AuthenticatedClient, url: str) -> None:
    wanted = UpdateAdminTokenRequestBody(name="narrow", scope=["ListKeys"])
    made = good(create_admin_token.sync(client=client, body=wanted))
    narrow = AuthenticatedClient(base_url=url, token=made.secret_token)
    assert good(get_current_admin_token_info.sync(client=narrow)).name == "narrow"
    good(list_keys.sync(client=narrow))
    refused = list_admin_tokens.sync(client=narrow)
    assert isinstance(refused, ErrorResponse) and refused.code == "AccessDenied"
    assert made.id in {each.id for each in good(list_admin_tokens.sync(client=client))}
    assert delete_admin_token.sync_detailed(client=client, id=made.id).status_code == 200
    gone = list_keys.sync(client=narrow)
    assert isinstance(gone, ErrorResponse) and gone.code == "AccessDenied"


if __name__ == "__main__":
    main(*sys.argv[1:])
