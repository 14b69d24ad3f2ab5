"""The types of the Admin API operations on domains and certificates."""

from typing import Annotated, Literal, NotRequired, TypedDict

from garage_lite.web.admin.api.common import DateTime, Schema


class HttpsSettings(TypedDict):
    """Garage Lite: a node's domain, and how it gets certificates"""

    domain: str
    """The name of the S3 endpoint. Websites and the console are under it."""
    email: str
    """The owner's address, for the certificate authority"""
    challenge: Annotated[str, Schema(enum=["http-01", "dns-01"])]
    """ACME challenge type"""
    dnsProvider: str | None
    """The code of the DNS provider, for dns-01"""
    dnsResolver: str | None
    """The IP address and port of the DNS server to ask instead of the system's"""
    directoryUrl: str
    """The ACME directory"""
    caCertificate: str | None
    """The root certificate of the ACME server's own TLS, as PEM"""
    acceptTerms: bool
    """Whether the owner accepts the authority's terms of service"""
    dnsPropagationCheck: bool
    """Whether to wait until all name servers have the record"""
    publicConsole: bool
    """Whether the console is served at console.DOMAIN"""
    dnsCredentialNames: list[str]
    """The names of the saved variables. Their values are never returned."""
    routerPorts: bool
    """Whether the node asks the router to forward the HTTP and HTTPS ports"""


class HttpsStatusWebsitesInner(TypedDict):
    """Garage Lite: a website that has a public name"""

    bucket: str
    """A global alias of the bucket"""
    host: str
    """The public name"""
    url: str | None
    """The public address"""


class HttpsStatusCertificatesInner(TypedDict):
    """Garage Lite: a certificate that the node needs"""

    name: str
    """Its name"""
    state: Literal["pending", "valid", "failed", "expired"]
    """Whether the certificate can be used"""
    isBusy: bool
    """Whether an order is running or waiting for its turn"""
    expiresAt: DateTime | None
    """When the certificate expires"""
    nextAttemptAt: DateTime | None
    """When the next order starts"""
    error: str | None
    """Why the last order failed"""


class HttpsStatusDnsProvidersInner(TypedDict):
    """Garage Lite: a DNS provider, and the variables that hold its credentials"""

    code: str
    """The value for dnsProvider"""
    name: str
    """Its name"""
    required: list[str]
    """The variables that it needs"""
    optional: list[str]
    """The other variables that it accepts"""
    inDebian: bool
    """Whether the lego of Debian 12 and 13 can use this provider"""


class HttpsStatus(TypedDict):
    """Garage Lite: a node's domain and certificates. An address is null until it works."""

    settings: HttpsSettings | None
    """Null if no domain is set"""
    s3Url: str | None
    """The public S3 endpoint"""
    consoleUrl: str | None
    """The public address of the console"""
    websites: list[HttpsStatusWebsitesInner]
    """The websites that have a public name"""
    certificates: list[HttpsStatusCertificatesInner]
    """The certificates that the node needs"""
    errors: list[str]
    """Problems that do not concern a single certificate, such as a port in use"""
    isLegoInstalled: bool
    """Whether the ACME client was found"""
    isEmailRequired: NotRequired[bool]
    """Whether the installed lego needs an email address"""
    unavailableDnsProviders: NotRequired[list[str]]
    """The names of the providers that need another build of lego"""
    dnsProviders: list[HttpsStatusDnsProvidersInner]
    """The providers that the installed lego can use, or Debian's if there is none, and the one that
    is set"""


class SetHttpsSettingsRequest(TypedDict, total=False):
    """Garage Lite: the settings to change. The first request needs domain, email and
    acceptTerms."""

    domain: str | None
    """The name of the S3 endpoint. Websites and the console are under it."""
    email: str | None
    """The owner's address, for the certificate authority"""
    acceptTerms: bool | None
    """Must be given again when directoryUrl changes"""
    challenge: str | None
    """http-01 (the default) or dns-01"""
    dnsProvider: str | None
    """The code of the DNS provider, for dns-01"""
    dnsCredentials: dict[str, str] | None
    """The provider's variables. They replace the saved ones."""
    dnsResolver: str | None
    """The IP address and port of the DNS server to ask instead of the system's"""
    dnsPropagationCheck: bool | None
    """Whether to wait until all name servers have the record"""
    publicConsole: bool | None
    """Whether the console is served at console.DOMAIN"""
    directoryUrl: str | None
    """The ACME directory. The default, and an empty string, mean Let's Encrypt."""
    caCertificate: str | None
    """The root certificate of the ACME server's own TLS, as PEM"""


class RenewCertificatesRequest(TypedDict, total=False):
    """Garage Lite: which certificates to order"""

    force: bool | None
    """Also replace those that are not due"""


class CheckDomainRequest(TypedDict):
    """The domain to check"""

    domain: str
    """The domain. A scheme, a final slash or dot, capitals and a leading `*.` are ignored"""
    challenge: NotRequired[str | None]
    """`http-01`, which is the default, or `dns-01`"""


class DomainFinding(TypedDict):
    """One result of the check"""

    code: str
    """Identifies the kind of result"""
    level: Annotated[str, Schema(enum=["ok", "note", "unknown", "problem"])]
    """`unknown` if the check can't tell from inside the node's network"""
    message: str
    """The explanation in English"""
    address: str | None
    """The IP address concerned"""
    expected: str | None
    """The address that the record should have"""
    ports: list[int]
    """The TCP ports concerned"""


class DomainRecord(TypedDict):
    """A DNS record that the domain should have"""

    name: str
    """The record's name"""
    type: str
    """A or AAAA"""
    value: str | None
    """The address, or null if the node does not know it"""
    optional: bool
    """Whether the domain works without the record"""


class CheckDomainResponse(TypedDict):
    """What is missing before the domain points to this node"""

    domain: str
    """The domain in lower-case ASCII"""
    verdict: Annotated[str, Schema(enum=["ok", "note", "unknown", "problem"])]
    """The most serious level among the findings"""
    findings: list[DomainFinding]
    """The results, the most serious first"""
    records: list[DomainRecord]
    """The DNS records to create"""
    lanAddress: str | None
    """The node's IPv4 address towards the router"""
    canAskRouter: bool
    """Whether SetRouterWebPorts may help"""


class RouterWebPorts(TypedDict):
    """The forwarding of the HTTP and HTTPS ports"""

    open: bool
    """Whether the node asks the router to forward them"""
