"""The console shows a website whose address belongs to another bucket."""

from playwright.sync_api import expect

from tests.e2e.browser import check_accessible, picture
from tests.e2e.files_page import from_header_menu
from tests.support.process import free_ports
from tests.web.console.visitor import new_member, publish


def test_a_conflict_is_shown_and_resolved(page, node):
    host = "blog.s3.example.org"
    node.asked("CreateBucket", {"globalAlias": "blog"})
    site = publish(new_member(node, "ann", createBucket=True, quota=10**6), host)
    node.stop()
    config = node.config.read_text().replace(".s3.localhost", ".s3.example.org")
    node.config.write_text(f'{config}\n[s3_web]\nbind_addr = "127.0.0.1:{free_ports(1)[0]}"\n')
    node.start()

    page.goto(f"{node.url}/#/buckets")
    expect(page.get_by_text("Address taken")).to_have_count(1)
    page.get_by_role("main").get_by_role("link", name=host).click()
    from_header_menu(page, "Space settings")
    page.get_by_role("link", name="Website", exact=True).click()
    expect(page.get_by_text("that address belongs to the space blog")).to_be_visible()
    expect(page.get_by_role("link", name=f"http://{host}")).to_have_count(0)
    check_accessible(page)
    picture(page, "website-conflict")
    node.asked("AddBucketAlias", {"bucketId": site, "globalAlias": "recipes"})
    node.asked("RemoveBucketAlias", {"bucketId": site, "globalAlias": host})
    page.reload()
    expect(page.get_by_text("Website address")).to_be_visible()
    expect(page.get_by_text("Address taken")).to_have_count(0)
