"""Uses a box from outside its home: through WireGuard, and through nginx as its HTTPS front."""

from __future__ import annotations

import os
import subprocess
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
from playwright.sync_api import expect, sync_playwright

from tests.cluster.machines import home_network
from tests.e2e.browser import NAME, PASSWORD, check_accessible, check_fits, launch, opened, picture
from tests.e2e.default_boxes import Box, chromium_on, open_first_files, press, t
from tests.e2e.networks import add_addresses, post_form, remove_ipv4, run_on
from tests.support.requirements import require_programs
from tests.support.waiting import until

OWN_NAME, TAILSCALE_NAME = "nas.vpn.example.org", "garage.tail1234.ts.net"
FRONT = """
daemon off; master_process off; pid {at}/pid; error_log {at}/errors; events {{}}
http {{
    access_log off; client_body_temp_path {at}; proxy_temp_path {at};
    fastcgi_temp_path {at}; uwsgi_temp_path {at}; scgi_temp_path {at};
    server {{
        listen 8443 ssl; ssl_certificate {at}/cert; ssl_certificate_key {at}/key;
        location / {{
            proxy_pass http://127.0.0.1:3903;
            proxy_set_header Host $http_host;
            proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
            proxy_set_header X-Forwarded-Proto $scheme;
        }}
    }}
}}
"""


def start_on(stack, machine, *words):
    process = subprocess.Popen([*machine.prefix, *words], stdout=subprocess.DEVNULL)
    stack.callback(process.wait)
    stack.callback(process.terminate)


def connect_by_wireguard(stack, machines, subnet, bits):
    """Give two machines the VPN addresses .1 and .2. The interfaces' names do not suggest a VPN."""
    keys = [run_on(each, "wg", "genkey") for each in machines]
    for own, machine in enumerate(machines):
        name, other = f"fam{os.getpid()}x{own}", 1 - own
        add_addresses(machine, f"203.0.113.{own + 1}/24")
        start_on(stack, machine, "wireguard-go", "--foreground", name)
        until(Path(f"/run/wireguard/{name}.sock").exists)
        peer = run_on(machine, "wg", "pubkey", text=keys[other]).strip()
        settings = (
            f"listen-port 51820 private-key /dev/stdin peer {peer} allowed-ips {subnet}.0/24"
            f" endpoint 203.0.113.{other + 1}:51820"
        )
        run_on(machine, "wg", "set", name, *settings.split(), text=keys[own])
        run_on(machine, "ip", "addr", "add", f"{subnet}.{own + 1}/{bits}", "dev", name)
        run_on(machine, "ip", "link", "set", name, "up")
        run_on(machine, "ip", "route", "replace", f"{subnet}.{other + 1}", "dev", name)


def start_front(stack, machine, at):
    request = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=front"
    run_on(machine, *request.split(), "-keyout", f"{at}/key", "-out", f"{at}/cert")
    (at / "nginx.conf").write_text(FRONT.format(at=at))
    start_on(stack, machine, "nginx", "-e", f"{at}/errors", "-c", f"{at}/nginx.conf")
    until((at / "pid").exists)


@pytest.fixture
def world(tmp_path, request):
    """Provide a new box, a laptop in its home, and a phone elsewhere that is in its VPN."""
    require_programs("chromium", "curl", "nginx", "openssl", "wg", "wireguard-go")
    subnet, bits = request.param
    with ExitStack() as stack:
        machine, laptop, phone = stack.enter_context(home_network(3))
        remove_ipv4(phone)
        connect_by_wireguard(stack, (machine, phone), subnet, bits)
        start_front(stack, machine, tmp_path)
        box = Box(machine, tmp_path / "log")
        stack.callback(box.destroy)
        box.switch_on()
        yield stack, box, laptop, phone, f"{subnet}.1"


@pytest.mark.parametrize("world", [("100.101.1", 32), ("10.77.0", 32)], indirect=True)
def test_a_peer_sets_the_first_password_and_logs_in_through_the_front(world):
    _, box, _, phone, vpn = world
    fields = {"code": box.setup_code(), "password": PASSWORD}
    to_vpn = ("--connect-to", f"::{vpn}:")
    front = f"https://{TAILSCALE_NAME}:8443"
    for url, options in (("http://203.0.113.1", ()), (front, to_vpn)):
        status, text = post_form(phone, f"{url}/setup/claim", *options, **fields)
        assert status == 403 and f"http://{vpn}" in text
    assert post_form(phone, f"http://{vpn}/setup/claim", **fields)[0] == 303

    def log_in(url, *options):
        return post_form(phone, f"{url}/login", *to_vpn, *options, password=PASSWORD)

    status, text = log_in(front, "--include")
    assert status == 303 and "Secure" in text
    for origin in (f"https://{TAILSCALE_NAME}", f"http://{TAILSCALE_NAME}:8443"):
        assert log_in(front, "-H", f"Origin: {origin}")[0] == 403
    status, text = log_in(f"https://{OWN_NAME}:8443")
    assert status == 421 and f"http://{vpn}" in text
    untrusted = ("-H", "X-Forwarded-Proto: https", "-H", f"Origin: https://{TAILSCALE_NAME}")
    assert log_in(f"http://{TAILSCALE_NAME}", *untrusted)[0] == 403


def look_at(page, name):
    for width, height in ((390, 844), (1280, 800)):
        page.set_viewport_size({"width": width, "height": height})
        check_fits(page)
        picture(page, f"{name}-{width}", full_page=False)
    check_accessible(page)


def call(page, path, **options):
    return page.evaluate(
        "async ([path, options]) => (await import('/static/api.js')).request(path, options)",
        [path, options],
    )


@pytest.mark.parametrize("world", [("10.77.0", 24)], indirect=True)
def test_what_is_set_up_at_home_works_through_the_vpn(world, tmp_path):
    stack, box, laptop, phone, vpn = world
    playwright = stack.enter_context(sync_playwright())

    def page_on(machine, names):
        browser = launch(playwright, names, chromium_on(machine, tmp_path))
        opening = opened(stack.enter_context(closing(browser)), ignore_https_errors=True)
        page, watched = stack.enter_context(opening)
        watched.hosts |= set(names)
        return page

    page = page_on(laptop, {NAME: box.machine.host})
    open_first_files(page, box)
    links = f"/api/objects/{page.url.split('/')[5]}/links"
    file = {"name": "note.txt", "mimeType": "text/plain", "buffer": b"hello"}
    page.get_by_test_id("files").set_input_files(file)
    expect(page.get_by_role("button", name="note.txt", exact=True)).to_be_visible()
    link = call(page, f"{links}?key=note.txt", body={"seconds": 600})
    (other,) = link["others"]
    assert (link["reach"], other["reach"]) == ("home", "vpn")
    assert run_on(phone, "curl", "-sS", "--noproxy", "*", other["url"]) == "hello"

    page.goto(f"http://{NAME}/#/settings/domain")
    offer = page.get_by_text(t("domain.proxy_found", url=f"http://{vpn}:3900"))
    offer.scroll_into_view_if_needed()
    look_at(page, "vpn-offer")
    press(page, "domain.proxy_set")
    field = page.get_by_role("textbox", name=t("domain.proxy_url"))
    expect(field).to_have_value(f"http://{vpn}:3900")
    expect(page.get_by_label(t("domain.proxy_vpn"))).to_be_checked()
    look_at(page, "vpn-form")
    field.fill(f"http://{OWN_NAME}:3900")
    press(page.get_by_role("dialog"), "save")
    expect(offer).to_have_count(0)

    box.run("key", "create", "app").check_returncode()
    box.run("bucket", "allow", "--read", "files", "--key", "app").check_returncode()
    (key,) = call(page, "/v2/ListKeys")
    page.goto(f"http://{NAME}/#/keys/{key['id']}")
    expect(page.locator("dl.facts").first).to_contain_text(
        f"http://{OWN_NAME}:3900{t('key.reach_vpn')}http://{NAME}:3900{t('key.reach_home')}"
    )
    look_at(page, "vpn-key")

    away = page_on(phone, {OWN_NAME: vpn})
    away.goto(f"https://{OWN_NAME}:8443/login")
    away.locator("input[name=password]").fill(PASSWORD)
    away.keyboard.press("Enter")
    expect(away.get_by_role("navigation").first).to_be_visible()
    link = call(away, f"{links}?key=note.txt", body={"seconds": 600})
    assert link["reach"] == "vpn" and link["url"].startswith(f"http://{OWN_NAME}:3900/")
    fetch = ("curl", "-sS", "--noproxy", "*", "--connect-to", f"::{vpn}:", link["url"])
    assert run_on(phone, *fetch) == "hello"

    key = call(page, "/api/drives", body={"name": "Laptop"})
    drive = call(page, f"/api/drives/address?key={key['accessKeyId']}")
    assert [each["reach"] for each in (drive, *drive["others"])] == ["vpn", "home"]
    login = ("--digest", "-u", f"{key['accessKeyId']}:{key['secretAccessKey']}")
    note = f"{drive['url']}note.txt"
    assert run_on(phone, "curl", "-sS", "--noproxy", "*", *login, note) == "hello"
