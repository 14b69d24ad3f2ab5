"""Adds to the pinned data set what release 0.2.0 introduced: accounts, identity policies, links
to folders, upload links, links with a password, and further bucket settings.

Invitations and links last for centuries. Sessions can't, so the tests raise their limits.
"""

import json
import time
from urllib.parse import urlsplit

from garage_lite.web.console.auth.second_factor import code_at
from tests.release.dataset import noise
from tests.release.features import CENTURY_DAYS, LINK_SECONDS, LONG_LINKS, SSE_S3, FeatureDataset
from tests.release.nodes import request
from tests.web.console.visitor import PASSWORD, Visitor

LONG_INVITATIONS = (
    f"{LONG_LINKS}; import garage_lite.core.store.accounts as x; "
    f"x.INVITATION_MS = {1000 * LINK_SECONDS}"
)
"""Run before the pinned node starts."""
LINK_PASSWORD = "sésame ouvre-toi"
QUOTA_BYTES = 20_000
UPLOAD_LIMIT_BYTES = 10_000
DOMAIN = "home.example.org"
WEBSITES = {"blog": "owner", f"blog.{DOMAIN}": "mia", f"shop.{DOMAIN}": "owner", "shop": "mia"}
"""Pairs of buckets that claim one host name below DOMAIN, in the order of their creation, and the
key that creates each."""
FAMILY_FILES = ("photos/cat", "photos/2026/dog", "mia/diary", "papers/tax")
_WEBSITE = (
    b"<WebsiteConfiguration><IndexDocument><Suffix>index.html</Suffix></IndexDocument>"
    b"</WebsiteConfiguration>"
)


def statement(effect, action, resource, **more):
    return {"Effect": effect, "Action": action, "Resource": f"arn:aws:s3:::{resource}", **more}


def policy(*statements, **more):
    return json.dumps({"Version": "2012-10-17", **more, "Statement": statements})


def family_file(name):
    return noise(f"family {name}", 4000)


def utc_between_writes():
    """Return a whole second that is later than all writes so far, and earlier than the next."""
    second = int(time.time()) + 1
    time.sleep(second + 1.1 - time.time())
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(second))


def add_second_factor(visitor, name, password):
    """Add an authenticator and log in with a recovery code. Return the facts of that login."""
    secret = visitor.ask("GET", "/api/second-factor")["secret"]
    code = code_at(secret, int(time.time()) // 30)
    fields = {"password": password, "secret": secret, "code": code}
    used, *unused = visitor.ask("POST", "/api/second-factor", fields)["recoveryCodes"]
    assert visitor.log_in(name, password, code=used).status == 303
    codes = {"secret": secret, "usedCode": used, "recoveryCodes": unused}
    return {"name": name, "password": password, **codes, "cookie": visitor.cookie}


class PeopleDataset(FeatureDataset):
    def __init__(self, node):
        super().__init__(node)
        self._visitors = {}

    def write_accounts(self):
        """Create accounts in every state, with their grants, policies and keys."""
        for bucket in ("family", "users"):
            self.call("PUT", f"/{bucket}")
        for name in FAMILY_FILES:
            self._put(f"/family/{name}", family_file(name))
        self._create_account("ada", administrator=True)
        self._create_account("mia", createBucket=True, quota=QUOTA_BYTES)
        for name in ("noe", "Zoé O'Hara", "disabled", "deleted"):
            self._create_account(name)
            self._grant(name, "read")
        for folder, access in (("photos/", "read"), ("mia/", "write"), ("papers/", "read")):
            self._grant("mia", access, folder=folder)
        self.call("PUT", "/mias", user="mia")
        self.call("PUT", "/mias/first", noise("first", QUOTA_BYTES // 2), user="mia")
        self.expect("/mias/first", content=noise("first", QUOTA_BYTES // 2), user="mia")
        self._write_identity_policies()
        self._write_websites()
        invitation = self.admin("CreateAccount", {"name": "invited"})["invitation"]
        self.facts["accounts"] = {"password": PASSWORD, "invitation": invitation["path"]}

    def _create_account(self, name, **fields):
        path = self.admin("CreateAccount", {"name": name, **fields})["invitation"]["path"]
        visitor = self._visitors[name] = Visitor(self.node)
        assert visitor.call("POST", path, form={"password": PASSWORD}).status == 303
        self._create_key(name, account=name)

    def _create_key(self, user, **fields):
        key = self.admin("CreateKey", {"name": user, **fields})
        self.credentials["keys"][user] = [key["accessKeyId"], key["secretAccessKey"]]
        if user != "deleted":
            self._remember(user, key)

    def _grant(self, name, access, operation="AllowBucketAccount", **fields):
        grant = {"name": name, "bucketId": self.bucket_id("family"), "access": access}
        self.admin(operation, grant | fields)

    def _write_identity_policies(self):
        own, read = "${aws:username}/*", "s3:GetObject"
        listing = {"Condition": {"StringLike": {"s3:prefix": own}}}
        home = policy(
            statement("Allow", "s3:ListBucket", "users", **listing),
            statement("Allow", [read, "s3:PutObject"], f"users/{own}"),
            statement("Deny", read, "family/papers/*"),
        )
        self.admin("UpdateAccount", {"name": "noe", "policy": home})
        photos = statement("Allow", read, "family/photos/*")
        self._create_key("narrowed", account="mia", policy=policy(photos))
        self._create_key("policy", policy=policy(photos, statement("Deny", read, "*/2026/*")))
        everything = statement("Allow", "s3:*", "users/*")
        self._create_key("minio", policy=policy(everything, Id="MinIO"))
        public = statement("Allow", read, f"users/public/{own}", Principal="*")
        self.call("PUT", "/users", policy(public).encode(), {"policy": ""})
        self.expect("/users", query={"policy": ""})
        for folder, status in (("noe", 200), ("mia", 403)):
            for path in (f"/users/{folder}/note", f"/users/public/{folder}/note"):
                self._put(path, path.encode())
                self.expect(path, status, user="noe")
            self.expect("/users", status, query={"prefix": f"{folder}/"}, user="noe")
        self.expect("/users", query={"versioning": ""}, user="minio")

    def _write_websites(self):
        for name, user in WEBSITES.items():
            self.call("PUT", f"/{name}", user=user)
            self.call("PUT", f"/{name}", _WEBSITE, {"website": ""}, user=user)
            self.call("PUT", f"/{name}/index.html", name.encode(), user=user)
            self.expect(f"/{name}/index.html", content=name.encode(), user=user)
            self.expect(f"/{name}", query={"website": ""}, user=user)
        self.facts["websites"] = {"domain": DOMAIN, "buckets": WEBSITES}

    def write_account_links(self, password):
        """Create each kind of link. `facts` has the state in which `change_accounts` leaves it."""
        self._visitors["admin"] = Visitor(self.node)
        assert self._visitors["admin"].log_in("admin", password).status == 303
        self._put("/family/changed", b"first content")
        self.facts["links"] = []
        upload = {"limitBytes": UPLOAD_LIMIT_BYTES}
        for kind, key, fields in (
            ("file", "photos/cat", {}),
            ("folder", "photos/", {}),
            ("upload", "mia/inbox/", upload),
        ):
            self._link("mia", kind, key, **fields)
            self._link("admin", kind, key, **fields, password=LINK_PASSWORD)
            revoked = self._link("ada", kind, key, "revoked", **fields)
            self._visitors["ada"].ask("DELETE", f"/api/links/{revoked['id']}")
        self._link("admin", "folder", "")
        self._link("admin", "file", "changed", "changed")
        self._link("disabled", "file", "photos/cat", "suspended")
        self._link("deleted", "file", "photos/cat", "revoked")
        self._put("/family/changed", b"second content")
        file, _, _, folder, _, _, inbox, *_ = self.facts["links"]
        self.expect(file["path"], content=family_file("photos/cat"), api="anonymous")
        dog = {"content": family_file("photos/2026/dog"), "query": {"file": "2026/dog"}}
        self.expect(folder["path"], api="anonymous", **dog)
        target = f"{inbox['path']}?name=sent.txt&modified=1700000000000"
        assert request(self.node.s3_port, "PUT", target, body=noise("sent", 4000)).status < 300
        inbox["receivedBytes"] = 4000
        self.expect("/family", query={"prefix": "mia/inbox/"})

    def _link(self, creator, kind, key, state="valid", **fields):
        route, body = f"/api/objects/{self.bucket_id('family')}/links", {"seconds": LINK_SECONDS}
        made = self._visitors[creator].ask("POST", route, body | {"kind": kind, **fields}, key=key)
        link = {"id": made["id"], "path": urlsplit(made["url"]).path, "creator": creator}
        self.facts["links"].append(link | {"kind": kind, "key": key, "state": state, **fields})
        return link

    def revoke_through(self, peer):
        """Revoke a link on another node than its own, which then stores the revocation."""
        link, visitor = self._link("mia", "folder", "photos/", "revoked"), Visitor(peer)
        ada, _ = self.facts["accounts"]["factors"]
        assert visitor.log_in("ada", code=ada["recoveryCodes"].pop()).status == 303
        visitor.ask("DELETE", f"/api/links/{link['id']}")

    def change_accounts(self):
        """Change accounts that are already in an SSTable, and record what each key may read."""
        visitors, facts = self._visitors, self.facts["accounts"]
        facts["factors"] = [add_second_factor(visitors[x], x, PASSWORD) for x in ("ada", "mia")]
        self._grant("mia", "read", "DenyBucketAccount", folder="papers/")
        self.admin("DeleteAccount", {"name": "deleted"})
        for name, is_disabled in (("disabled", True), ("Zoé O'Hara", True), ("Zoé O'Hara", False)):
            self.admin("UpdateAccount", {"name": name, "disabled": is_disabled})
        facts["sessions"] = {name: visitors[name].cookie for name in ("admin", "ada", "mia", "noe")}
        ended = ("Zoé O'Hara", "disabled", "deleted")
        facts["endedSessions"] = {name: visitors[name].cookie for name in ended}
        for name, visitor in visitors.items():
            assert visitor.status == (401 if name in ended else 200), name
        for user, statuses in {
            "ada": (200, 200, 200, 200),
            "mia": (200, 200, 200, 403),
            "noe": (200, 200, 200, 403),
            "narrowed": (200, 200, 403, 403),
            "policy": (200, 403, 403, 403),
            "Zoé O'Hara": (200,),
            "disabled": (403,),
            "deleted": (403,),
        }.items():
            for name, status in zip(FAMILY_FILES, statuses, strict=False):
                self.expect(f"/family/{name}", status, user=user)
        for account in self.ask("ListAccounts"):
            self.expect("/v2/GetAccountInfo", api="admin", query={"name": account["name"]})
        self.expect("/v2/GetAccountInfo", 404, api="admin", query={"name": "deleted"})

    def write_bucket_settings(self):
        """Use the bucket settings that release 0.2.0 introduced."""
        self.call("PUT", "/compatible")
        switches = {"ignoreLeadingSlash": True, "anonymousPolicy": True, "websiteCacheSeconds": 10}
        self.admin("UpdateBucket", switches, id=self.bucket_id("compatible"))
        self._put("/compatible/name", b"without a slash")
        self.expect("/compatible//name", content=b"without a slash")
        for name, status in (("before", 403), ("after", 200)):
            self.node.cli("bucket", "object-acls", "--disable", "compatible")
            self.node.cli("bucket", "object-acls", "--enable", "compatible")
            self._put(f"/compatible/{name}", name.encode(), {"x-amz-acl": "public-read"})
            self.expect(f"/compatible/{name}", status, api="anonymous")
        self.call("PUT", "/limited", headers={"x-amz-bucket-object-lock-enabled": "true"})
        self.admin("SetBucketMaxRetention", {"bucketId": self.bucket_id("limited"), "days": 30})
        for name in ("compatible", "limited"):
            self.expect("/v2/GetBucketInfo", api="admin", query={"globalAlias": name})

    def write_history(self):
        """Replace a version in a vault, and restore an encrypted object without rewriting it."""
        vault = self.admin("CreateVault", {"globalAlias": "safe", "days": CENTURY_DAYS})
        self._remember("safe", vault["key"])
        first = self.call("PUT", "/safe/file", b"replaced", user="safe")
        self.call("PUT", "/safe/file", b"current", user="safe")
        self.call("PUT", "/history")
        self._set_versioning("history", "Enabled")
        self._put("/history/file", noise("history", 10_000), SSE_S3)
        moment = utc_between_writes()
        self.call("PUT", "/history/file", b"overwritten")
        self.node.cli("bucket", "restore", "history", "--to", moment, "--yes")
        self.call("PUT", "/history/junk", b"junk", user="ada")
        self.expect("/history", query={"versions": ""})
        self.facts["history"] = {"replaced": first.headers["x-amz-version-id"], "moment": moment}
