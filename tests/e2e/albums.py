"""A bucket with photos and links, and the devices that open them."""

from urllib.parse import urlsplit

from tests.e2e.browser import NAME
from tests.e2e.client import Client
from tests.support.waiting import until

DESKTOP = {"viewport": {"width": 1280, "height": 800}}
PHONE = {"viewport": {"width": 390, "height": 844}, "is_mobile": True, "has_touch": True}
HEIC = b"\0\0\0\x0cftypheic".ljust(40_000, b"\0")


class Album:
    """A bucket of its own, and the ways to fill and open it."""

    def __init__(self, node, name):
        self.node, self.client = node, Client(node)
        self.at = self.client.bucket(name)
        self.id = self.at.rpartition("/")[2]

    def put(self, files):
        """Store files without thumbnails, as an S3 client does."""
        for key, content in files.items():
            assert self.client.call("PUT", f"{self.at}/content", content, key=key).status == 200

    def thumbnails(self, prefix=""):
        listed = self.client.ask("GET", self.at, prefix=prefix)["objects"]
        return {each["key"]: each["thumbnail"] for each in listed if each["thumbnail"]}

    def upload(self, page, files, directory):
        for name, content in files.items():
            (directory / name).write_bytes(content)
        page.get_by_test_id("files").set_input_files([directory / name for name in files])

    def open(self, page, view="grid"):
        cookie = {"name": "gl_s", "value": self.node.log_in(), "url": self.node.url}
        page.context.add_cookies([cookie])
        for name in ("files view", "photos view"):
            page.add_init_script(f"if (origin !== 'null') localStorage['{name}'] = '{view}'")
        page.goto(f"{self.node.url}/#/buckets/{self.id}/files")

    def link(self, key="", kind="folder", **options):
        body = {"seconds": 3600, "kind": kind, **options}
        link = self.client.ask("POST", f"{self.at}/links", body, key=key)
        return link | {"url": f"http://{NAME}:{self.node.s3_port}{urlsplit(link['url']).path}"}

    def show(self, page, place):
        if place == "console":
            self.open(page)
        else:
            page.goto(self.link()["url"])


def wait(page, condition):
    until(condition, sleep=lambda seconds: page.wait_for_timeout(1000 * seconds))


def holds(page, script):
    """Wait for a condition. Playwright's own function needs `eval`, which the pages forbid."""
    wait(page, lambda: page.evaluate(f"Boolean(({script})())"))
