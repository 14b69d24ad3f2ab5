"""GET operations for unsupported settings, which respond as AWS does when the setting is absent.

Clients such as Cyberduck, Terraform and backup programs read these settings first. They continue if
nothing is configured, but some of them stop on a 501. Changing these settings returns
NotImplemented.
"""

from __future__ import annotations

from functools import partial
from typing import Final

from garage_lite.web.http.response import HttpResponse
from garage_lite.web.s3.protocol.context import S3Context
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.request import S3Request
from garage_lite.web.s3.protocol.responses import xml_response

_NO_CONFIGURATION: Final = ("NoSuchConfiguration", "The specified configuration does not exist.")

ERRORS: Final = {
    "GetBucketAnalyticsConfiguration": _NO_CONFIGURATION,
    "GetBucketIntelligentTieringConfiguration": _NO_CONFIGURATION,
    "GetBucketInventoryConfiguration": _NO_CONFIGURATION,
    "GetBucketMetricsConfiguration": _NO_CONFIGURATION,
    "GetBucketReplication": (
        "ReplicationConfigurationNotFoundError",
        "The replication configuration was not found",
    ),
}
_NO_MORE: Final = "<IsTruncated>false</IsTruncated>"
DOCUMENTS: Final = {
    "GetBucketAccelerateConfiguration": ("AccelerateConfiguration", ""),
    "GetBucketLogging": ("BucketLoggingStatus", ""),
    "GetBucketRequestPayment": ("RequestPaymentConfiguration", "<Payer>BucketOwner</Payer>"),
    "ListBucketAnalyticsConfigurations": ("ListBucketAnalyticsConfigurationResult", _NO_MORE),
    "ListBucketIntelligentTieringConfigurations": (
        "ListBucketIntelligentTieringConfigurationsOutput",
        _NO_MORE,
    ),
    "ListBucketInventoryConfigurations": ("ListInventoryConfigurationsResult", _NO_MORE),
    "ListBucketMetricsConfigurations": ("ListMetricsConfigurationsResult", _NO_MORE),
}
"""Root element and content, for the operations where AWS returns a default document."""


async def _handle(name: str, context: S3Context, request: S3Request) -> HttpResponse:
    if name in ERRORS:
        raise S3Error(*ERRORS[name])
    return xml_response(*DOCUMENTS[name])


HANDLERS: Final = {name: partial(_handle, name) for name in (*ERRORS, *DOCUMENTS)}
