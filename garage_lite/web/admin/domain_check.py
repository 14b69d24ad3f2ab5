"""`/check?domain=`: whether a domain is served here, for proxies that obtain certificates on
demand.

As in Garage, no token is needed: the response reveals no more than a request to the domain would.
"""

from __future__ import annotations

from aiohttp import web

from garage_lite.context.node import NodeContext
from garage_lite.core.errors import BadRequest, NoSuchBucket
from garage_lite.core.store.host_names import find_site
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.site.host import bucket_name, domain_of, site_aliases


async def check_domain(context: NodeContext, request: web.BaseRequest) -> str:
    """Return the response text for a domain that is served. Raises AdminError for any other
    domain."""
    domains = request.query.getall("domain", [])
    if len(domains) != 1:
        raise bad_request("Missing argument `domain` for endpoint")
    if not await is_served(context, domains[0]):
        raise bad_request(f"Bad request: Domain '{domains[0][:300]}' is not managed by Garage")
    return f"Domain '{domains[0]}' is managed by Garage"


async def is_served(context: NodeContext, text: str) -> bool:
    """Return whether the domain addresses a bucket on the S3 port, or a website. Raises
    QuorumNotReached."""
    if ":" in text:
        return False  # a domain has no port
    try:
        domain = domain_of(text)
    except BadRequest:
        return False
    facts = context.facts
    if not context.catalog.is_fresh:
        await context.catalog.ensure_fresh()
    if (name := bucket_name(domain, facts.s3_root_domain)) == domain:
        aliases, rules = site_aliases(domain, facts.site_root_domain), context.buckets.hosts.rules
        return await find_site(context.catalog, rules, domain, aliases) is not None
    try:
        await context.catalog.find(name)
    except NoSuchBucket:
        return False
    return True
