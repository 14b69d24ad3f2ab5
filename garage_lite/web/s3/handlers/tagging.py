"""Getting, setting and deleting the tags of objects.

Object tags belong to one version, and changing them does not create a new version. Reading them
requires read permission on the bucket, and setting them requires write permission.
"""

from __future__ import annotations

from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.tags import (
    ATTRIBUTE,
    OBJECT_TAGS_MAX,
    Tags,
    document,
    from_attributes,
)
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.s3.auth.facts import RequestFacts
from garage_lite.web.s3.handlers.object_access import addressed_version, authorize_target
from garage_lite.web.s3.protocol.config_xml import read_body, tree_xml
from garage_lite.web.s3.protocol.context import S3Context
from garage_lite.web.s3.protocol.request import S3Request
from garage_lite.web.s3.protocol.responses import xml_response
from garage_lite.web.s3.protocol.tags import TAGGING_BYTES_MAX, parse_tagging, tagging_tree


async def get_object_tagging(context: S3Context, request: S3Request) -> HttpResponse:
    with addressed_version(request) as version_id:
        version = request.checked_version or await context.objects.head(
            request.bucket.id, request.key, version_id
        )

    tags = from_attributes(version.attributes)
    return xml_response("Tagging", tree_xml(tagging_tree(tags)), *_version_header(version))


async def put_object_tagging(context: S3Context, request: S3Request) -> HttpResponse:
    tags = parse_tagging(await read_body(request, TAGGING_BYTES_MAX), OBJECT_TAGS_MAX)
    facts = RequestFacts(request)
    facts.tags = tags
    await authorize_target(context, facts)
    return HttpResponse(headers=_version_header(await _set(context, request, tags)))


async def delete_object_tagging(context: S3Context, request: S3Request) -> HttpResponse:
    return HttpResponse(204, _version_header(await _set(context, request, ())))


async def _set(context: S3Context, request: S3Request, tags: Tags) -> ObjectVersion:
    value = document(tags) or None
    with addressed_version(request) as version_id:
        return await context.objects.set_attribute(
            request.bucket.id, request.key, version_id, ATTRIBUTE, value
        )


def _version_header(version: ObjectVersion) -> list[tuple[str, str]]:
    return [] if version.null else [("x-amz-version-id", version.version_id)]
