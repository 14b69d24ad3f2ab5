"""The S3 operations that import and mirror need.

    async with S3Client(Endpoint(url, key_id, secret), clock) as client:
        async for page in client.list_objects("photos"):
            ...

Every method raises RemoteError. Temporary failures are retried with backoff, except while a body
is streamed: the caller repeats such a transfer, because only it can restart the other side.
"""

from __future__ import annotations

from base64 import b64encode
from collections import deque
from collections.abc import (
    AsyncGenerator,
    AsyncIterable,
    AsyncIterator,
    Iterator,
    Mapping,
    Sequence,
)
from contextlib import asynccontextmanager, contextmanager, suppress
from dataclasses import replace
from hashlib import md5
from typing import Final, NamedTuple, Self

from aiohttp import ClientResponse

from garage_lite.core.ports import Buffer, Clock
from garage_lite.core.text.message import said
from garage_lite.outgoing.client import STALL_SECONDS
from garage_lite.services.transfer.client import documents, errors
from garage_lite.services.transfer.client.backoff import Backoff
from garage_lite.services.transfer.client.bodies import read_chunks
from garage_lite.services.transfer.client.connection import Connection, Reply, Request, headers_of
from garage_lite.services.transfer.client.documents import (
    Head,
    Listed,
    ListedBucket,
    ListedUpload,
    bare_etag,
    is_true,
    name_in,
)
from garage_lite.services.transfer.client.endpoint import Endpoint
from garage_lite.services.transfer.client.providers import DEFAULT_REGION, OTHER
from garage_lite.web.s3.protocol import xml
from garage_lite.web.s3.protocol.headers import FREE_BYTES_HEADER
from garage_lite.web.s3.protocol.xml import Element, MalformedXml, escape

PAGE_KEYS: Final = 1000
EMPTY_PAGES_MAX: Final = 10_000
"""Empty pages in a row. AWS returns them while it skips delete markers."""
POSITIONS_KEPT: Final = 256
BACKOFF: Final = Backoff()

Body = bytes | AsyncIterable[Buffer]


class Download(NamedTuple):
    head: Head
    chunks: AsyncIterator[bytes]
    """The stored bytes, never decompressed. Raises Truncated or Stalled."""


class _LoopCheck:
    """Detects a listing that never ends."""

    def __init__(self, host: str) -> None:
        self._host = host
        self._positions: deque[object] = deque(maxlen=POSITIONS_KEPT)
        self._pages: deque[object] = deque(maxlen=POSITIONS_KEPT)
        self._empty_pages = 0

    def advance(self, position: Mapping[str, str], entries: Sequence[object]) -> None:
        """Record a truncated page, and the query that continues it. Raises BadListing."""
        if not any(position.values()):
            raise errors.BadListing(
                said(t"{self._host} truncates a listing without a way to continue.")
            )
        self._empty_pages = 0 if entries else self._empty_pages + 1
        repeated = position in self._positions or (entries and entries[-1] in self._pages)
        if repeated or self._empty_pages > EMPTY_PAGES_MAX:
            raise errors.BadListing(said(t"{self._host} repeats the pages of a listing."))
        self._positions.append(position)
        self._pages.extend(entries[-1:])


class S3Client:
    def __init__(
        self,
        endpoint: Endpoint,
        clock: Clock,
        *,
        backoff: Backoff = BACKOFF,
        stall_s: float = STALL_SECONDS,
        page_keys: int = PAGE_KEYS,
    ) -> None:
        self.endpoint = endpoint
        self._connection = Connection(endpoint, clock, backoff, stall_s)
        self._page_keys = page_keys
        self._lists_v2 = True

    async def __aenter__(self) -> Self:
        """Raises InvalidArgument if the CA certificate is unusable."""
        await self._connection.open()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._connection.close()

    @contextmanager
    def _parsing(self) -> Iterator[None]:
        try:
            yield
        except MalformedXml:
            raise errors.NotS3(
                said(
                    t"{self.endpoint.host} responds, but not as an S3 server does. Check that the"
                    t" address is that of the S3 API and not of a web console."
                )
            ) from None

    async def _document(self, request: Request, root: str) -> Element:
        reply = await self._connection.fetch(request)
        with self._parsing():
            return documents.document(reply.body, root)

    # --- listings

    async def list_buckets(self) -> list[ListedBucket]:
        found: list[ListedBucket] = []
        position: dict[str, str] = {}
        check = _LoopCheck(self.endpoint.host)
        while True:
            page = await self._document(Request("GET", query=position), "ListAllMyBucketsResult")
            with self._parsing():
                entries = documents.buckets(page)
            found += entries
            if not (token := page.value("ContinuationToken")):
                return found
            position = {"continuation-token": token}
            check.advance(position, entries)

    async def _page(self, bucket: str, query: Mapping[str, str], root: str) -> Element:
        """Fetch one page. If long keys make it too large, ask for fewer."""
        count = self._page_keys
        size_name = "max-uploads" if "uploads" in query else "max-keys"
        while True:
            asked = {**query, "encoding-type": "url", size_name: str(count)}
            try:
                return await self._document(Request("GET", bucket, query=asked), root)
            except errors.ResponseTooLarge:
                if count < 100:
                    raise
                count //= 4

    async def list_objects(
        self, bucket: str, prefix: str = "", *, any_order: bool = False
    ) -> AsyncGenerator[list[Listed]]:
        """Yield non-empty pages of the keys, in UTF-8 byte order, each once.

        Entries that the server repeats from the previous page are dropped. Raises BadListing if
        the listing loops or is out of order, so a listing that ends has skipped nothing. With
        `any_order`, the keys come in the server's order, whatever that is.
        """
        last = token = ""
        previous: set[str] = set()
        check = _LoopCheck(self.endpoint.host)
        while True:
            page = await self._objects_page(bucket, prefix, last, token)
            with self._parsing():
                entries = documents.listed(page)
            if not any_order:
                entries.sort(key=lambda each: _order(each.key))
            fresh = []
            for entry in entries:
                if any_order:
                    fresh += [] if entry.key in previous else [entry]
                    last = entry.key
                elif _order(entry.key) > _order(last):
                    fresh.append(entry)
                    last = entry.key
                elif entry.key != last and entry.key not in previous:
                    raise errors.BadListing(said(t"{self.endpoint.host} lists keys out of order."))
            if fresh:
                yield fresh
            if not is_true(page.value("IsTruncated")):
                return
            previous = {entry.key for entry in entries} or previous
            token = page.value("NextContinuationToken") or ""
            if not token and page.child("KeyCount") is None:
                self._lists_v2 = False  # The server ignored `list-type`.
            if not token and not entries:
                last = max(last, name_in(page, page.value("NextMarker")), key=_order)
            check.advance({"token": token, "after": last, "v2": str(self._lists_v2)}, fresh)

    async def _objects_page(self, bucket: str, prefix: str, after: str, token: str) -> Element:
        if self._lists_v2:
            position = {"continuation-token": token} if token else {"start-after": after}
            query = _given({"list-type": "2", "prefix": prefix, **position})
            try:
                return await self._page(bucket, query, "ListBucketResult")
            except errors.Unsupported, errors.RequestRejected:
                if token:
                    raise
        query = _given({"prefix": prefix, "marker": after})
        page = await self._page(bucket, query, "ListBucketResult")
        self._lists_v2 = False
        return page

    async def list_versions(
        self, bucket: str, prefix: str = "", after: str = ""
    ) -> AsyncGenerator[list[Listed]]:
        """Yield pages of the versions and delete markers of the keys after `after`.

        They are in the server's order: by key, and newest first. Raises Unsupported if the server
        has no versions.
        """
        position = {"key-marker": after}
        previous: set[tuple[str, str]] = set()
        check = _LoopCheck(self.endpoint.host)
        while True:
            query = {"versions": "", **_given({"prefix": prefix, **position})}
            try:
                page = await self._page(bucket, query, "ListVersionsResult")
            except errors.NotS3:
                await self._objects_page(bucket, prefix, "", "")
                raise errors.Unsupported(
                    said(t"{self.endpoint.host} cannot list versions.")
                ) from None
            with self._parsing():
                entries = documents.listed(page)
            if fresh := [each for each in entries if (each.key, each.version_id) not in previous]:
                yield fresh
            if not is_true(page.value("IsTruncated")):
                return
            previous = {(each.key, each.version_id) for each in entries}
            position = {
                "key-marker": name_in(page, page.value("NextKeyMarker")),
                "version-id-marker": page.value("NextVersionIdMarker") or "",
            }
            if entries and not position["key-marker"]:
                final = entries[-1]
                position = {"key-marker": final.key, "version-id-marker": final.version_id}
            check.advance(position, entries)

    async def list_uploads(self, bucket: str, prefix: str = "") -> AsyncIterator[ListedUpload]:
        """Yield the unfinished multipart uploads. MinIO needs a whole key as the prefix."""
        position: dict[str, str] = {}
        check = _LoopCheck(self.endpoint.host)
        while True:
            query = {"uploads": "", **_given({"prefix": prefix, **position})}
            page = await self._page(bucket, query, "ListMultipartUploadsResult")
            entries = [
                ListedUpload(name_in(page, each.value("Key")), each.value("UploadId") or "")
                for each in page.all("Upload")
            ]
            for entry in entries:
                yield entry
            if not is_true(page.value("IsTruncated")):
                return
            position = {
                "key-marker": name_in(page, page.value("NextKeyMarker")),
                "upload-id-marker": page.value("NextUploadIdMarker") or "",
            }
            check.advance(position, entries)

    # --- buckets

    async def probe(self, bucket: str, prefix: str) -> Mapping[str, str]:
        """Check that the keys under `prefix` can be listed, and return the response's headers."""
        query = _given({"prefix": prefix, "max-keys": "1", "encoding-type": "url"})
        reply = await self._connection.fetch(Request("GET", bucket, query=query))
        with self._parsing():
            documents.document(reply.body, "ListBucketResult")
        return reply.headers

    async def free_bytes(self, bucket: str) -> int | None:
        """Return what is left of a bucket's quota. Only a Garage Lite server tells."""
        with suppress(errors.Denied, errors.Unsupported, errors.RequestRejected, errors.NotS3):
            request = Request("HEAD", bucket, headers={FREE_BYTES_HEADER: "?"})
            async with await self._connection.stream(request) as response:
                text = headers_of(response).get(FREE_BYTES_HEADER, "")
            if text.isascii() and text.isdigit() and len(text) < 20:
                return int(text)
        return None

    async def check_region(self, bucket: str, probed: Mapping[str, str]) -> None:
        """Raise WrongRegion if data must not be sent to the bucket. `probed` is from `probe`."""
        regions = self.endpoint.regions
        regions.check_settings()
        reported = probed.get("x-amz-bucket-region", "")
        if regions.named and not reported:
            with suppress(errors.Denied, errors.Unsupported, errors.RequestRejected):
                reported = documents.location(await self.get_subresource(bucket, "location") or b"")
        regions.check_bucket(bucket, reported or self._connection.region_of(bucket))

    async def create_bucket(self, bucket: str) -> None:
        """Create a bucket in the named region, or else the server's. It may exist already."""
        self.endpoint.regions.check_settings()
        try:
            await self.get_subresource(bucket, "location")  # Learns the region.
        except errors.Missing, errors.Denied, errors.Unsupported:
            pass
        else:
            return
        regions, region, body = self.endpoint.regions, self._connection.region_of(bucket), b""
        # A server with a region such as "garage" accepts no other.
        if regions.provider is not OTHER or OTHER.has_region(region):
            region = regions.named or region
        if region not in (DEFAULT_REGION, "auto"):
            constraint = f"<LocationConstraint>{region}</LocationConstraint>"
            body = xml.document("CreateBucketConfiguration", constraint)
        try:
            await self._connection.fetch(Request("PUT", bucket, body=body))
        except errors.RequestRejected as error:
            if error.code != "BucketAlreadyOwnedByYou":
                raise

    async def get_subresource(self, bucket: str, name: str) -> bytes | None:
        """Return a bucket setting such as "cors" or "policy", or None if it is not set.

        Raises Unsupported if the server does not know it.
        """
        return (await self.subresource_reply(bucket, name)).body or None

    async def subresource_reply(self, bucket: str, name: str) -> Reply:
        """Like `get_subresource`, with the headers. The body is empty if nothing is set."""
        try:
            reply = await self._connection.fetch(Request("GET", bucket, query={name: ""}))
        except errors.BucketMissing:
            raise
        except (errors.Missing, errors.NotS3) as error:
            if error.status != 404:  # Garage's 404 for a setting has no error document.
                raise
            return Reply({}, b"")
        if b"<ListBucketResult" in reply.body[:200]:
            raise errors.Unsupported(
                said(t"{self.endpoint.host} does not support the setting {name}.")
            )
        return reply

    async def put_subresource(
        self, bucket: str, name: str, body: bytes, headers: Mapping[str, str]
    ) -> None:
        """Replace a bucket setting."""
        headers = {**headers, **content_md5(body)}
        await self._connection.fetch(Request("PUT", bucket, "", {name: ""}, headers, body))

    async def server_headers(self, bucket: str, origin: str) -> dict[str, str]:
        """Return the headers of a response to a page at `origin`, or none if it is refused."""
        refusals = (errors.Denied, errors.Missing, errors.Unsupported, errors.RequestRejected)
        for query in ({"location": ""}, {"max-keys": "1"}):
            with suppress(*refusals):
                request = Request("GET", bucket, query=query, headers={"origin": origin})
                return (await self._connection.fetch(request)).headers
        return {}

    # --- reading objects

    async def head(
        self,
        bucket: str,
        key: str,
        *,
        version_id: str = "",
        part_number: int = 0,
        etag: str = "",
        checksum: bool = False,
        size: int | None = None,
    ) -> Head:
        """Raises Missing, or Changed if `etag` is given and is not the object's."""
        query = _given({"versionId": version_id, "partNumber": str(part_number or "")})
        request = Request(
            "HEAD", bucket, key, query, _if_match(key, etag) | _checksum_mode(checksum)
        )
        async with await self._as_stored(request, size) as response:
            return self._expect(Head(headers_of(response)), etag)

    async def _as_stored(self, request: Request, size: int | None) -> ClientResponse:
        """Request an object in the encoding in which it is stored. `size` is the expected one.

        No Accept-Encoding suits every server. R2 and Google unpack gzip unless it is accepted, and
        proxies compress other objects if it is. A suspect response is compared with the other one.
        """

        async def ask(gzip: bool) -> tuple[ClientResponse, Head]:
            headers = {**request.headers, "accept-encoding": "gzip" if gzip else "identity"}
            response = await self._connection.stream(replace(request, headers=headers))
            return response, Head(headers_of(response))

        gzip = self.endpoint.regions.provider.decompresses
        response, first = await ask(gzip)
        if not any(signs := first.signs_of_recoding(size)):
            return response
        response.release()
        response, second = await ask(not gzip)
        is_same = first.headers.get("content-encoding") == second.headers.get("content-encoding")
        if is_same or second.signs_of_recoding(size) < signs:
            return response
        response.release()
        return (await ask(gzip))[0]

    def _expect(self, head: Head, etag: str) -> Head:
        if etag and head.etag and head.etag != etag:  # The server ignored If-Match.
            raise errors.Changed(said(t"The object on {self.endpoint.host} has changed."))
        return head

    @asynccontextmanager
    async def get(
        self,
        bucket: str,
        key: str,
        *,
        version_id: str = "",
        part_number: int = 0,
        etag: str = "",
        checksum: bool = False,
        size: int | None = None,
        start: int = 0,
        end: int | None = None,
    ) -> AsyncIterator[Download]:
        """Stream an object, a part, or the bytes from `start` up to but excluding `end`.

        Raises Missing, or Changed if `etag` is given and is not the object's.
        """
        query = _given({"versionId": version_id, "partNumber": str(part_number or "")})
        headers = _if_match(key, etag) | _checksum_mode(checksum)
        if start or end is not None:
            headers["range"] = f"bytes={start}-{'' if end is None else end - 1}"
        request = Request("GET", bucket, key, query, headers)
        async with await self._as_stored(request, size) as response:
            head = self._expect(Head(headers_of(response)), etag)
            ranged = head.headers.get("content-range", "").startswith(f"bytes {start}-")
            if not ranged and (start or end not in (None, head.length)):
                raise errors.Unsupported(said(t"{self.endpoint.host} ignores the requested range."))
            yield Download(head, read_chunks(response, self.endpoint.host))

    async def get_tags(
        self, bucket: str, key: str, *, version_id: str = ""
    ) -> list[tuple[str, str]]:
        """Raises Unsupported if the server has no object tags, as Garage."""
        query = {"tagging": "", **_given({"versionId": version_id})}
        return documents.tags(await self._document(Request("GET", bucket, key, query), "Tagging"))

    # --- writing objects

    async def put_tags(self, bucket: str, key: str, tags: Sequence[tuple[str, str]]) -> None:
        pairs = "".join(
            f"<Tag><Key>{escape(name)}</Key><Value>{escape(value)}</Value></Tag>"
            for name, value in tags
        )
        body = xml.document("Tagging", f"<TagSet>{pairs}</TagSet>")
        request = Request("PUT", bucket, key, {"tagging": ""}, content_md5(body), body)
        await self._connection.fetch(request)

    async def put(
        self, bucket: str, key: str, body: Body, length: int, headers: Mapping[str, str]
    ) -> str:
        """Store an object and return its ETag. A generator is closed, and its error passed on."""
        return await self._upload(Request("PUT", bucket, key, {}, headers, body, length))

    async def _upload(self, request: Request) -> str:
        try:
            reply = await self._connection.fetch(request)
        finally:
            if isinstance(request.body, AsyncGenerator):
                await request.body.aclose()
        if not (etag := Head(reply.headers).etag):
            raise errors.NotS3(
                said(t"{self.endpoint.host} did not confirm an upload with an ETag.")
            )
        return etag

    async def create_upload(self, bucket: str, key: str, headers: Mapping[str, str]) -> str:
        """Start a multipart upload and return its id."""
        request = Request("POST", bucket, key, {"uploads": ""}, headers)
        result = await self._document(request, "InitiateMultipartUploadResult")
        if not (upload_id := result.value("UploadId")):
            raise errors.NotS3(said(t"{self.endpoint.host} returned no id for a multipart upload."))
        return upload_id

    async def put_part(
        self,
        bucket: str,
        key: str,
        upload_id: str,
        number: int,
        body: Body,
        length: int,
        headers: Mapping[str, str] | None = None,
    ) -> str:
        """Store a part and return its ETag."""
        query = {"uploadId": upload_id, "partNumber": str(number)}
        return await self._upload(Request("PUT", bucket, key, query, headers or {}, body, length))

    async def complete_upload(
        self, bucket: str, key: str, upload_id: str, etags: Sequence[str]
    ) -> str:
        """Join the parts 1 to `len(etags)`, and return the object's ETag."""
        parts = "".join(
            f'<Part><PartNumber>{number}</PartNumber><ETag>"{escape(etag)}"</ETag></Part>'
            for number, etag in enumerate(etags, 1)
        )
        body = xml.document("CompleteMultipartUpload", parts)
        request = Request("POST", bucket, key, {"uploadId": upload_id}, {}, body)
        result = await self._document(request, "CompleteMultipartUploadResult")
        return bare_etag(result.value("ETag") or "")

    async def abort_upload(self, bucket: str, key: str, upload_id: str) -> None:
        """Abort a multipart upload. It may be gone already."""
        await self._delete(Request("DELETE", bucket, key, {"uploadId": upload_id}))

    async def delete(self, bucket: str, key: str) -> None:
        """Delete an object. It may be gone already."""
        await self._delete(Request("DELETE", bucket, key))

    async def _delete(self, request: Request) -> None:
        if not request.key:
            raise ValueError("an empty key would address the bucket")
        try:
            await self._connection.fetch(request)
        except errors.BucketMissing:
            raise
        except errors.Missing:
            return


def _order(key: str) -> bytes:
    return key.encode("utf-8", "surrogateescape")


def _given(query: Mapping[str, str]) -> dict[str, str]:
    return {name: value for name, value in query.items() if value}


def _checksum_mode(is_wanted: bool) -> dict[str, str]:
    return {"x-amz-checksum-mode": "ENABLED"} if is_wanted else {}


def _if_match(key: str, etag: str) -> dict[str, str]:
    """For a key that ends with a slash, only the response's ETag is checked. See `bare_etag`."""
    return {"if-match": f'"{etag}"'} if etag and not key.endswith("/") else {}


def content_md5(*buffers: Buffer) -> dict[str, str]:
    digest = md5(usedforsecurity=False)
    for buffer in buffers:
        digest.update(buffer)
    return {"content-md5": b64encode(digest.digest()).decode()}
