"""The `domain` commands: HTTPS settings and certificates."""

from __future__ import annotations

import sys

from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.follow import follow
from garage_lite.cli.shell.inputs import parse_switch, read_text
from garage_lite.cli.shell.tables import Row, or_dash, print_table
from garage_lite.cli.shell.terminal import print_error
from garage_lite.core.text.normalize import printable, trim, unquote
from garage_lite.web.admin.api import ops
lazy from garage_lite.web.admin.api.certificates import HttpsStatus, SetHttpsSettingsRequest


async def status(context: Context, api: Api) -> int:
    return _print_status(context, await api.call(ops.GetHttpsStatus()))


async def set_domain(context: Context, api: Api) -> int:
    values = context.values
    if values["http"] and values["dns"] is not None:
        raise CommandFailed("Give either --http or --dns.")
    request: SetHttpsSettingsRequest = {
        "domain": values["domain"],
        "email": values["email"],
        "acceptTerms": values["accept_terms"] or None,
        "dnsProvider": values["dns"],
        "dnsResolver": values["dns_resolver"],
        "dnsPropagationCheck": parse_switch(
            "--dns-propagation-check", values["dns_propagation_check"]
        ),
        "publicConsole": parse_switch("--public-console", values["public_console"]),
        "directoryUrl": values["acme_directory"],
    }
    if values["http"] or values["dns"] is not None:
        request["challenge"] = "http-01" if values["http"] else "dns-01"
    if values["dns_credentials"] is not None:
        request["dnsCredentials"] = parse_credentials(read_text(values["dns_credentials"]))
    if values["acme_ca"] is not None:
        request["caCertificate"] = read_text(values["acme_ca"])
    return await _finish(context, api, await api.call(ops.SetHttpsSettings(request), named=False))


def parse_credentials(text: str) -> dict[str, str]:
    """Parse `NAME=value` lines, as written for a shell or for Docker. Raises CommandFailed."""
    found = {}
    for number, line in enumerate(map(trim, text.splitlines()), 1):
        if not line or line.startswith("#"):
            continue
        name, equals, value = (part.strip() for part in line.removeprefix("export ").partition("="))
        if not equals or not name.isidentifier() or not name.isupper():
            raise CommandFailed(f"Line {number} of the credentials is not of the form NAME=value.")
        found[name] = unquote(value)
    return found


async def renew(context: Context, api: Api) -> int:
    call = ops.RenewCertificates({"force": bool(context.values["force"])})
    return await _finish(context, api, await api.call(call, named=False))


async def _finish(context: Context, api: Api, found: HttpsStatus) -> int:
    """Wait until each certificate has been tried once, unless --no-wait, and print the status."""
    waiting = {each["name"] for each in found["certificates"]}

    def is_running(found: HttpsStatus) -> bool:
        waiting.intersection_update(
            each["name"] for each in found["certificates"] if each["isBusy"]
        )
        return bool(waiting)

    if is_running(found) and not context.values["no_wait"]:
        print("Waiting for the certificate authority. The node continues if you press Ctrl-C.")
        found = await follow(found, is_running, lambda _: api.call(ops.GetHttpsStatus()), pause=0.5)
    return _print_status(context, found)


async def remove(context: Context, api: Api) -> None:
    context.require_yes("Add --yes to stop serving HTTPS and delete the certificates.")
    await api.call(ops.DeleteHttpsSettings())
    print("This node has no domain now. You can stop forwarding ports 80 and 443 to it.")


async def providers(context: Context, api: Api) -> None:
    rows: list[Row] = [("Provider", "Name", "Credentials")]
    found = await api.call(ops.GetHttpsStatus())
    others = found.get("unavailableDnsProviders", [])
    context.json.show({"dnsProviders": found["dnsProviders"], "unavailableDnsProviders": others})
    for each in found["dnsProviders"]:
        names = [*each["required"], *(f"[{name}]" for name in each["optional"])]
        rows.append((each["code"], each["name"], " ".join(names)))
    print_table(rows)
    if others:
        print(
            f"These need a full build of the current lego 5: {', '.join(others)}.", file=sys.stderr
        )


def _print_status(context: Context, found: HttpsStatus) -> int:
    """Print the status. Return 1 if it has an error that is not being retried right now."""
    context.json.show(found)
    settings, errors = found["settings"], list(found["errors"])
    if settings is None:
        print("No domain is set. Set one with `garage-lite domain set`.")
    else:
        console = found["consoleUrl"] or "not available yet"
        print_table(
            [
                ("Domain:", settings["domain"]),
                ("Challenge:", f"{settings['challenge']} {settings['dnsProvider'] or ''}".strip()),
                ("Authority:", settings["directoryUrl"]),
                ("S3 endpoint:", found["s3Url"] or "not available yet"),
                ("Console:", console if settings["publicConsole"] else "not public"),
                *(
                    (f"Website {each['bucket']}:", each["url"] or "not available yet")
                    for each in found["websites"]
                ),
            ]
        )
        rows: list[Row] = [("Certificate", "State", "Expires", "Next order")]
        for each in found["certificates"]:
            when = "now" if each["isBusy"] else or_dash(each["nextAttemptAt"])
            rows.append((each["name"], each["state"], or_dash(each["expiresAt"]), when))
            if each["error"] and not each["isBusy"]:
                errors.append(f"{each['name']}: {each['error']}")
        print()
        print_table(rows)
    for error in errors:
        print_error(printable(error))
    return 1 if errors else 0
