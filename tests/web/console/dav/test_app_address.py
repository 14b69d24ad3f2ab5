"""The address that the console shows for an app accepts its files, and a refusal names it."""

import json
from itertools import count
from urllib.parse import unquote

import pytest

from tests.e2e.browser import PASSWORD
from tests.web.console.dav.client import Dav, lock_body
from tests.web.console.visitor import Visitor, with_space

ADVICE = "If you are setting up an app"
ARN = "arn:aws:s3:::"
EVERYTHING = {"Effect": "Allow", "Action": "s3:*", "Resource": f"{ARN}*"}
_NUMBERS = count()


class Home:
    """Its buckets are created from the worst to the best, so that their age decides nothing."""

    def __init__(self, node):
        self.node = node
        self.origin = f"http://127.0.0.1:{node.admin_port}"
        self.admin = Visitor(node)
        assert self.admin.log_in("", PASSWORD).status == 303
        self.ids = {}
        self.zoe, self.ids["zoe-private"] = with_space(node, "zoe")
        website = {"websiteAccess": {"enabled": True, "indexDocument": "index.html"}}
        node.asked(f"UpdateBucket?id={self.bucket('site')}", website)
        self.bucket("public")
        self.set_policy("public", "Allow", "s3:GetObject", "*")
        vault = node.asked("CreateVault", {"globalAlias": "vault"})
        self.ids["vault"], self.vault_key = vault["bucket"]["id"], vault["key"]
        self.bucket("plain", has_bin=False)
        self.bucket("family")
        self.bucket("later")

    def bucket(self, name, *, has_bin=True):
        self.ids[name] = self.node.asked("CreateBucket", {"globalAlias": name})["id"]
        if has_bin:
            self.node.asked("SetBucketVersioning", {"bucketId": self.ids[name], "enabled": True})
        return self.ids[name]

    def set_policy(self, name, effect, action, pattern):
        rule = {"Effect": effect, "Principal": "*", "Action": action}
        text = policy(rule | {"Resource": f"{ARN}{name}/{pattern}"})
        self.node.asked("SetBucketPolicy", {"bucketId": self.ids[name], "policy": text})

    def person(self, *, write=(), read=(), **fields):
        """Create an account that has these places, and return its name."""
        name = f"person{next(_NUMBERS)}"
        self.node.asked("CreateAccount", {"name": name, **fields})
        for access, places in (("write", write), ("read", read)):
            for place in places:
                self.share(name, place, access)
        return name

    def share(self, name, place, access="write"):
        bucket, _, folder = place.partition("/")
        grant = {"bucketId": self.ids[bucket], "folder": folder, "access": access}
        self.node.asked("AllowBucketAccount", {"name": name, **grant})

    def drive(self, account, place="*/"):
        fields = {"name": "App", "account": account, "place": place}
        return self.admin.ask("POST", "/api/drives", fields)

    def key(self, *buckets, **fields):
        """Create a key that is no drive, and let it read and write these buckets."""
        key = self.node.asked("CreateKey", {"name": "App", **fields})
        for bucket in buckets:
            self.allow(key, bucket)
        return key

    def allow(self, key, bucket, *, read=True):
        whose = {"bucketId": self.ids[bucket], "accessKeyId": key["accessKeyId"]}
        self.node.asked("AllowBucketKey", whose | {"permissions": {"read": read, "write": True}})

    def alias(self, key, bucket, name):
        whose = {"bucketId": self.ids[bucket], "accessKeyId": key["accessKeyId"]}
        self.node.asked("AddBucketAlias", whose | {"localAlias": name})

    def shown(self, key):
        return self.admin.ask("GET", "/api/drives/address", key=key["accessKeyId"])

    def check_address(self, key, path, *, is_own_address=False):
        """Assert that the console and a refusal give this address, and that it takes files."""
        shown, url = self.shown(key), f"{self.origin}/dav/{path}"
        assert shown["isForApps"] is is_own_address
        if is_own_address:
            assert shown["url"] == url and "apps" not in shown
        else:
            assert shown["apps"] == {"url": url, "reach": "home", "others": []}
        app, name = Dav(self.node, key, unquote(path)), f"App {next(_NUMBERS)}"
        assert app.status("MKCOL", f"{name}/") == 201
        assert app.status("PUT", f"{name}.tar", b"x") == 201
        refusal = message(Dav(self.node, key).call("PUT", "backup.tar", b"x"))
        assert refusal.endswith(f"must end with /dav/{path}")

    def check_no_address(self, key):
        shown = self.shown(key)
        assert shown["isForApps"] is False and "apps" not in shown
        text = message(Dav(self.node, key).call("PUT", "backup.tar", b"x"))
        assert "added at the top of this drive" in text and "/dav/" not in text


def policy(*statements):
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def message(reply):
    assert reply.headers["Content-Type"] == "text/plain; charset=utf-8"
    return reply.body.decode().strip()


@pytest.fixture(scope="module")
def home(node):
    return Home(node)


# --- which folder


def test_a_member_keeps_all_folders_and_an_app_gets_the_private_space(home):
    ann, _ = with_space(home.node, "ann")
    home.share("ann", "family/")
    key = ann.ask("POST", "/api/drives", {"name": "Joplin"})
    shown = ann.ask("GET", "/api/drives/address", key=key["accessKeyId"])
    assert shown == home.shown(key) and shown["url"] == f"{home.origin}/dav/"
    home.check_address(key, "ann-private/")


@pytest.mark.parametrize(
    ("write", "read", "path"),
    [
        (["site/", "public/", "vault/", "plain/", "later/", "family/"], [], "family/"),
        (["site/", "public/", "vault/", "plain/"], ["family/"], "plain/"),
        (["site/", "public/", "vault/"], [], "vault/"),
        (["family/Kids/Été #1 <b>/"], [], "family/Kids/%C3%89t%C3%A9%20%231%20%3Cb%3E/"),
        (["family/Kids/"], ["family/"], "family/Kids/"),
        (["zoe-private/Shared/"], [], "zoe-private/Shared/"),
        (["zoe-private/Shared/", "family/"], [], "family/"),
    ],
)
def test_a_member_without_a_space_gets_the_best_private_folder(home, write, read, path):
    home.check_address(home.drive(home.person(write=write, read=read)), path)


def test_a_key_that_can_write_in_no_private_folder_gets_no_address(home):
    name = home.person(write=["site/", "public/"], read=["family/"])
    home.check_no_address(home.drive(name))
    home.check_no_address(home.drive(name, "family/"))
    home.check_no_address(home.key())


def test_a_website_is_left_out_even_while_its_visitors_are_refused(home):
    website = {"websiteAccess": {"enabled": True, "indexDocument": "index.html"}}
    home.node.asked(f"UpdateBucket?id={home.bucket('no-photos')}", website)
    home.set_policy("no-photos", "Deny", "s3:GetObject", "*.jpg")
    home.check_no_address(home.key("no-photos"))


def test_a_folder_that_no_url_can_name_is_left_out(home):
    home.check_no_address(home.key(policy=policy(EVERYTHING | {"Resource": f"{ARN}family/a//*"})))


def test_a_drive_for_one_place_serves_apps_at_its_own_address(home):
    home.share("zoe", "family/Zoé's/")
    for place, path in (("zoe-private/",) * 2, ("family/Zoé's/", "family/Zo%C3%A9%27s/")):
        home.check_address(home.drive("zoe", place), path, is_own_address=True)
    key = home.drive("", "plain/")
    home.allow(key, "family")
    home.check_address(key, "plain/", is_own_address=True)


def test_an_administrator_is_not_sent_into_the_space_of_another_person(home):
    name = home.person(administrator=True)
    home.check_address(home.drive(name), "family/")
    home.check_address(home.drive(name, "zoe-private/"), "zoe-private/", is_own_address=True)
    # Everything else is read-only for these keys.
    elsewhere = {"Effect": "Deny", "Action": "s3:PutObject", "NotResource": f"{ARN}zoe-private/*"}
    home.check_no_address(home.key(account=name, policy=policy(EVERYTHING, elsewhere)))
    home.check_no_address(home.key(policy=policy(EVERYTHING, elsewhere)))
    home.check_no_address(home.key(policy=policy(EVERYTHING | {"Resource": f"{ARN}zoe-*"})))


def test_keys_that_are_no_drives(home):
    home.check_address(home.key("plain", "family"), "family/")
    home.check_address(home.key("zoe-private"), "zoe-private/")
    home.check_address(home.vault_key, "vault/")
    member = home.person(write=["plain/", "family/"])
    home.check_address(home.key(account=member), "family/")
    phone = home.admin.ask("POST", "/api/devices", {"name": "My phone", "place": "family/"})
    home.check_address(phone, "family/My%20phone/", is_own_address=True)


def test_a_folder_that_an_app_can_read_back_is_preferred(home):
    key = home.key()
    home.allow(key, "family", read=False)
    home.check_address(key, "family/")
    home.allow(key, "plain")
    home.check_address(key, "plain/")


def test_local_aliases(home):
    key = home.key("family")
    home.alias(key, "site", "family")
    home.check_no_address(key)
    home.alias(key, "family", "ours")
    home.check_address(key, "ours/")


def test_the_drive_of_a_disabled_account_has_no_address_for_apps(home):
    name = home.person(write=["family/"])
    key = home.drive(name)
    home.node.asked("UpdateAccount", {"name": name, "disabled": True})
    assert "apps" not in home.shown(key)


# --- which refusals


@pytest.fixture(scope="module")
def kid(home):
    """A member who reads `later`, and writes in two folders, of which Kids is for apps."""
    key = home.drive(home.person(write=["family/Kids/", "plain/Mine/"], read=["later/"]))
    dav = Dav(home.node, key)
    dav.ok("PUT", "family/Kids/a", b"a")
    return dav


@pytest.mark.parametrize("method", ["PUT", "MKCOL", "LOCK", "MOVE", "COPY"])
@pytest.mark.parametrize(
    ("path", "status", "reason"),
    [
        ("Joplin", 403, "at the top"),
        (".sync", 403, "at the top"),
        ("zoe-private", 403, "at the top"),
        ("locks/<b>x.json", 404, "at the top"),
        (".sync/version.txt", 404, "at the top"),
        ("family/backup.tar", 403, "in this folder"),
        ("family/locks/x.json", 403, "in this folder"),
        ("later/Kids", 403, "in this folder"),
        ("zoe-private/x.json", 403, "in this folder"),
    ],
)
def test_a_misplaced_write_names_the_address(kid, method, path, status, reason):
    if method in ("MOVE", "COPY"):
        reply = kid.call(method, "family/Kids/a", to=path)
    else:
        reply = kid.call(method, path, {"PUT": b"x", "LOCK": lock_body()}.get(method))
    text = message(reply)
    assert reply.status == status and reason in text and text.endswith(" /dav/family/Kids/")
    assert "<b>" not in text and "zoe" not in text and "bucket" not in text


def test_other_refusals_keep_their_messages(home, kid):
    dav = kid
    for reply in (dav.call("DELETE", "family/"), dav.call("MOVE", "family/", to="ours/")):
        assert reply.status == 403 and "can't be deleted, renamed" in message(reply)
        assert ADVICE not in message(reply)
    home.set_policy("family", "Deny", "s3:PutObject", "Kids/*.exe")
    refusals = [
        (dav.call("PROPFIND", "locks/", Depth="0"), 404),
        (dav.call("DELETE", "locks/x.json", to="x"), 404),
        (dav.call("MOVE", "locks/x.json", to="x"), 404),
        (dav.call("MOVE", "zoe-private/a"), 403),
        (dav.call("MOVE", "zoe-private/a", to="plain/Mine/a"), 403),
        (dav.call("DELETE", "later/a", to="x"), 403),
        (dav.call("PUT", "family/Kids/a.exe", b"x"), 403),
        (dav.call("MKCOL", "family/"), 405),
    ]
    for number, (reply, status) in enumerate(refusals):
        assert reply.status == status and ADVICE not in message(reply), number


def test_a_read_only_key_is_refused_as_before(home):
    reply = Dav(home.node, home.drive(home.person(read=["family/"]))).call("PUT", "family/a", b"x")
    assert (reply.status, message(reply)) == (403, "Your account is not allowed to do this.")
