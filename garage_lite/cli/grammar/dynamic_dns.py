"""The `dynamic-dns` commands."""

from typing import Final

from garage_lite.cli.shell.command import Positional, command, value_option

COMMANDS: Final = (
    command(
        "dynamic-dns status",
        "Show this node's dynamic DNS name",
        fails_if="its updates fail",
        shows=True,
        run="remote.dynamic_dns:status",
    ),
    command(
        "dynamic-dns set",
        "Keep a name pointing to this network, or change its settings",
        Positional("NAME", "The name, such as example.duckdns.org", required=False),
        value_option("--protocol", "duckdns|dyndns2", "[dyndns2 with --username, else duckdns]"),
        value_option("--server", "URL", "The provider's update server"),
        value_option("--username", "NAME", "Your user name at a dyndns2 provider"),
        value_option("--secret-file", "FILE", "File with the password or token, or - for stdin"),
        value_option("--check-url", "URL", "Page that shows your public IPv4 address"),
        value_option("--ipv6", "on|off", "Also publish this machine's IPv6 address [on]"),
        shows=True,
        examples=("example.duckdns.org --secret-file token.txt", "--ipv6 off"),
        run="remote.dynamic_dns:set_name",
    ),
    command(
        "dynamic-dns remove",
        "Stop updating the name, and delete its settings",
        run="remote.dynamic_dns:remove",
    ),
)
