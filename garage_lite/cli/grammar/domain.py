"""The `domain` commands."""

from typing import Final

from garage_lite.cli.shell.command import Positional, command, flag, value_option

_NO_WAIT: Final = flag("--no-wait", "Do not wait for the certificates")

COMMANDS: Final = (
    command(
        "domain status",
        "Show this node's domain and its certificates",
        fails_if="something has failed",
        shows=True,
        run="remote.domain:status",
    ),
    command(
        "domain set",
        "Serve HTTPS under a domain, or change the given settings",
        Positional("DOMAIN", "The S3 endpoint's name, such as example.org", required=False),
        value_option("--email", "ADDRESS", "Your email address, for the certificate authority"),
        flag("--accept-terms", "Accept the certificate authority's terms of service"),
        flag("--http", "Validate the domain on port 80 (HTTP-01, the default)"),
        value_option("--dns", "PROVIDER", "Validate the domain with DNS records (DNS-01)"),
        value_option("--dns-credentials", "FILE", "File with NAME=value lines, or - for stdin"),
        value_option("--dns-resolver", "ADDRESS", "DNS server to ask instead of the system's"),
        value_option("--dns-propagation-check", "on|off", "Wait for all name servers [on]"),
        value_option("--public-console", "on|off", "Serve the console at console.DOMAIN [off]"),
        value_option(
            "--acme-directory", "URL", "ACME directory of the certificate authority [Let's Encrypt]"
        ),
        value_option("--acme-ca", "FILE", "Root certificate of that server, as PEM"),
        _NO_WAIT,
        shows=True,
        examples=(
            "example.org --email me@example.org --accept-terms",
            "--dns cloudflare --dns-credentials cloudflare.env",
        ),
        run="remote.domain:set_domain",
    ),
    command(
        "domain renew",
        "Retry the certificates that have failed",
        flag("--force", "Also renew certificates that are not due yet"),
        _NO_WAIT,
        shows=True,
        run="remote.domain:renew",
    ),
    command(
        "domain remove",
        "Stop serving HTTPS, and delete the settings and certificates",
        flag("--yes", "Confirm the removal"),
        run="remote.domain:remove",
    ),
    command(
        "domain providers",
        "List the DNS providers that the installed lego can use",
        shows=True,
        run="remote.domain:providers",
    ),
)
