"""Reads the snippets for server applications as those applications read them."""

import itertools
import re
import shlex
from dataclasses import replace
from urllib.parse import urlsplit

import pytest
import yaml

from garage_lite.web.console.handlers.snippets import BucketAccess, snippets

SPIN_UP_SECONDS = 30
HOME = BucketAccess("http://garage.local:3900", "garage", "media", "GKmine", "my-secret")
CHANGES = [
    {},
    {"endpoint": "http://192.168.1.20:3900"},
    {"endpoint": "http://[fd00::3900]:4000"},
    {"endpoint": "https://nextcloud:3900"},
    {"endpoint": "https://box.example", "site_url": "https://media.box.example"},
    *({"bucket": name} for name in ("garage", "3900", "yes", "null", "at-127.0.0.1")),
    {"region": "nextcloud"},
    {"key_id": "0123", "secret": "12345678"},
    {"secret": "*it's: $HOME #1\\"},
]


@pytest.fixture(params=CHANGES, ids=lambda change: " ".join(change.values()))
def access(request):
    return replace(HOME, **request.param)


def text_of(name, access):
    return next(each.text for each in snippets(access) if each.name == name)


def test_nextcloud(access):
    # lib/private/Files/ObjectStore/S3ConnectionTrait.php, in the development branch. It limits only
    # the time to connect, and has no `autocreate`.
    pairs = re.findall(r"'(\w+)' => (?:'((?:[^'\\]|\\.)*)'|(\w+)),", text_of("nextcloud", access))
    url = urlsplit(access.endpoint)
    assert {name: bare or re.sub(r"\\(['\\])", r"\1", text) for name, text, bare in pairs} == {
        "class": r"\OC\Files\ObjectStore\S3",
        "bucket": access.bucket,
        "key": access.key_id,
        "secret": access.secret,
        "hostname": url.netloc.removesuffix(f":{url.port}"),  # It goes into a URL unchanged.
        "port": str(url.port or 443),
        "use_ssl": {"http": "false", "https": "true"}[url.scheme],
        "region": access.region,
        "use_path_style": "true",
    }


def test_mastodon(access):
    # admin/optional/object-storage.md, in the documentation of Mastodon 4.6
    env = dict(word.split("=", 1) for word in shlex.split(text_of("mastodon", access)))
    assert (env["S3_ENDPOINT"], env["S3_REGION"]) == (access.endpoint, access.region)
    assert (env["S3_BUCKET"], env["AWS_SECRET_ACCESS_KEY"]) == (access.bucket, access.secret)
    assert env.get("S3_OVERRIDE_PATH_STYLE") != "true", "the bucket would be in the host name"
    links = f"{env.get('S3_PROTOCOL', 'https')}://{env['S3_ALIAS_HOST']}"
    assert links == (access.site_url or "https://mastodon-media.web.example.org")
    assert int(env.get("S3_READ_TIMEOUT", 5)) > SPIN_UP_SECONDS
    assert 1 <= int(env.get("S3_RETRY_LIMIT", 0)) <= 3
    assert env.get("S3_PERMISSION") != "", "archives would be stored without an ACL"


def test_synapse(access):
    # `parse_config` in s3_storage_provider.py 1.7.0 refuses a bucket that is not a string.
    (provider,) = yaml.safe_load(text_of("synapse", access))["media_storage_providers"]
    assert provider["config"] == {
        "bucket": access.bucket,
        "region_name": access.region,
        "endpoint_url": access.endpoint,
        "access_key_id": access.key_id,
        "secret_access_key": access.secret,
    }


PEERTUBE_SECTIONS = (
    # PeerTube 8.2.3
    *("streaming_playlists", "web_videos", "user_exports", "original_video_files", "captions"),
    # The release notes of 9.0.0 add these. PeerTube exits if a bucket is missing.
    *("avatars", "thumbnails", "storyboards", "torrents", "uploads", "staging", "cache"),
    "redundancy",
)


def test_peertube(access):
    storage = yaml.safe_load(text_of("peertube", access))["object_storage"]
    assert (storage["endpoint"], storage["region"]) == (access.endpoint, access.region)
    assert storage["credentials"]["secret_access_key"] == access.secret
    assert storage["force_path_style"] is True
    sections = [storage[name] for name in PEERTUBE_SECTIONS]
    assert {each["bucket_name"] for each in sections} == {access.bucket}
    # In server/core/lib/object-storage, pre-signed-urls.ts moves signed links to `base_url`, and
    # config.ts reports prefixes that overlap.
    assert not any(each.get("base_url") for each in sections)
    for one, other in itertools.permutations(sections, 2):
        assert not one["prefix"].startswith(other["prefix"])


@pytest.mark.parametrize("name", ["aws", "restic"])
def test_a_shell_reads_the_secret_as_text(access, name):
    assert f"AWS_SECRET_ACCESS_KEY={access.secret}" in shlex.split(text_of(name, access))


def test_hints_say_what_the_settings_cannot():
    hints = {each.name: each.hints(lambda key, **_: key) for each in snippets(HOME)}
    assert hints["nextcloud"] == hints["synapse"] == ["connect.server"]
    assert hints["mastodon"] == ["connect.server", "connect.domain", "connect.acls"]
    assert hints["peertube"] == ["connect.server", "connect.viewers", "connect.acls"]


def test_mastodon_needs_a_name_for_an_ipv6_address():
    # aws-sdk-s3 1.233.1 for Ruby looks the address up as a host name, with its brackets.
    found = snippets(replace(HOME, endpoint="http://[fd00::1]:3900"))
    warned = [each.name for each in found if "connect.ipv6" in each.hints(lambda key, **_: key)]
    assert warned == ["mastodon"]
