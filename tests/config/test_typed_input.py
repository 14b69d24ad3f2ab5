"""Input as people type, paste and save it means the same as clean input, or names its fault."""

from __future__ import annotations

import json
import textwrap

import pytest

from garage_lite.cli.grammar import COMMANDS, GLOBAL_OPTIONS
from garage_lite.cli.shell.context import CommandFailed
from garage_lite.cli.shell.inputs import read_text, typed_size
from garage_lite.cli.shell.parse import parse
from garage_lite.cli.shell.run import expand_paths
from garage_lite.config import GlobalFlags, load
from garage_lite.core.errors import ConfigError, InvalidArgument, MalformedPolicy
from garage_lite.core.model import cors
from garage_lite.core.model.access.parser import parse_policy, policy_text
from garage_lite.core.store.keyring.key_file import decode_key_file, encode_key_file
from garage_lite.core.store.keyring.keys import ClusterKeys
from garage_lite.core.wire.address import TcpAddress, parse_peer
from garage_lite.core.wire.pairing import invitation, recovery_kit
from garage_lite.services.provisioning.toml_file import read_declaration
from garage_lite.system import SystemClock
from garage_lite.units import parse_count, parse_duration_ms, parse_size
from garage_lite.web.admin.protocol.auth import TokenAuthorizer
from garage_lite.web.console.auth.setup_code import normalize_code

SECRET = "ab" * 32
CONFIG = f"""\
metadata_dir = "/srv/meta" # it's “fast”
data_dir = [{{ path = "/srv/data", capacity = "1.5T" }}]
replication_factor = 1
data_fsync = false
consistency_mode = "degraded"
rpc_bind_addr = "127.0.0.1:3901"
rpc_secret = "{SECRET}"
[s3_api]
s3_region = "us-east-1"
root_domain = ".s3.example.org"
"""


@pytest.fixture
def read(tmp_path):
    def read(text, encoding="utf-8", **flags):
        (tmp_path / "garage.toml").write_bytes(text.encode(encoding))
        return load(str(tmp_path / "garage.toml"), GlobalFlags(**flags))

    return read


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-16-le", "cp1252"])
def test_configuration_in_any_encoding(read, encoding):
    assert read(CONFIG.replace("\n", "\r\n"), encoding) == read(CONFIG)


@pytest.mark.parametrize(
    ("clean", "typed"),
    [
        ('"us-east-1"', "“us-east-1”"),
        ('"us-east-1"', '"us-east-1”'),
        ('"us-east-1"', "\u2018us-east-1\u2019"),
        ("us-east-1", "us\u2011east\u20111 "),
        (" = ", "\u00a0=\u200b "),
        ("1.5T", "1,5\u202fTo"),
        ("false", "False"),
        ("= 1\n", '= "1"\n'),
        ("degraded", "Degraded"),
        ("data_fsync", "DATA-FSYNC"),
        ("[s3_api]", "[S3_API]"),
        ("127.0.0.1:3901", "http://127.0.0.1:3901/"),
        (".s3.example.org", "*.s3.example.org"),
        ("/srv/meta", "\u202a/srv/meta "),
        ("/srv/", "~/"),
        ("/srv/", "$HOME/"),
        (SECRET, f" {SECRET.upper()}\u200b"),
    ],
)
def test_configuration_as_typed(read, monkeypatch, clean, typed):
    monkeypatch.setenv("HOME", "/srv")
    assert read(CONFIG.replace(clean, typed)) == read(CONFIG)


@pytest.mark.parametrize(
    ("clean", "typed", "message"),
    [
        ("1.5T", "1,500 GB", r"ambiguous; write 1500 or 1\.5 \(line 2\)"),
        (f'"{SECRET}"', "“it\u2019s”", "line 7 contains a curly quote"),
        ('"us-east-1"', "garage", "line 9 must be in quotes"),
        ("/srv/meta", r"C:\garage", "line 1 has a backslash"),
        ("127.0.0.1:3901", "https://a:1", r"is a URL.*\(line 6\)"),
        (".s3.example", "s3.*.example", r"expected a domain.*\(line 10\)"),
    ],
)
def test_configuration_errors_name_cause_and_line(read, clean, typed, message):
    with pytest.raises(ConfigError, match=message):
        read(CONFIG.replace(clean, typed))


def test_the_encoding_of_a_path_is_not_guessed(read):
    with pytest.raises(ConfigError, match="line 2 is not UTF-8"):
        read(CONFIG.replace("/srv/data", "/srv/données"), "cp1252")


def test_curly_quotes_that_are_not_utf8_are_refused(read):
    with pytest.raises(ConfigError, match="line 9 is not UTF-8 text; save the file as UTF-8"):
        read(CONFIG.replace('"us-east-1"', "“us#east”"), "cp1252")


def test_a_comment_may_be_in_any_encoding(read):
    assert read(f"# Réglages\n{CONFIG}".replace("\n", ' # "é\n'), "cp1252") == read(CONFIG)


def test_a_command_does_not_guess_the_encoding_of_a_secret(tmp_path):
    (tmp_path / "secret").write_bytes("\nsécret".encode("cp1252"))
    with pytest.raises(CommandFailed, match="secret: line 2 is not UTF-8 text; save the file as"):
        read_text(str(tmp_path / "secret"))


def test_a_valid_string_keeps_its_curly_quotes(read):
    text = CONFIG.replace("/srv/meta", "/srv/“a”\u00a0b").replace('"us-east-1"', "“garage”")
    assert read(text).metadata_dir == "/srv/“a”\u00a0b"


def test_an_existing_folder_named_tilde_stays_in_use(read, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "~/data").mkdir(parents=True)
    config = read(CONFIG.replace("/srv/data", "~/data"))
    assert config.data_dir[0].path == f"{tmp_path}/~/data"
    assert "a folder named ~" in config.warnings[0]


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_secret_files_from_notepad(read, tmp_path, encoding):
    file = tmp_path / "secret"
    file.write_bytes(f"{SECRET}\r\n".encode(encoding))
    file.chmod(0o600)
    config = read(CONFIG, rpc_secret_file=str(file), admin_token_file=str(file))
    assert config.rpc_secret == bytes.fromhex(SECRET)
    tokens = TokenAuthorizer(None, SystemClock(), admin_token=config.admin.admin_token)
    assert tokens.configured_name(SECRET) == "admin_token"
    assert bool(tokens.configured_name(f"\ufeff{SECRET}")) is (encoding == "utf-8-sig")


@pytest.mark.parametrize("token", ["\ufeff", '""'])
def test_a_token_is_never_reduced_to_nothing(token):
    assert TokenAuthorizer(None, SystemClock(), admin_token=token).configured_name("") is None


def test_a_pasted_command_line(monkeypatch):
    monkeypatch.setenv("HOME", "/srv")
    typed = [
        "--config=~/g.toml",
        "layout\u00a0assign",
        "ab",
        "\u2013z",
        "a\u2013b",
        "\u2014gateway",
    ]
    clean = ["--config=/srv/g.toml", "layout", "assign", "ab", "-z", "a\u2013b", "--gateway"]
    command, values = parse(typed, COMMANDS, GLOBAL_OPTIONS)
    expand_paths(values, GLOBAL_OPTIONS)
    assert (command, values) == parse(clean, COMMANDS, GLOBAL_OPTIONS)


@pytest.mark.parametrize(
    "text",
    ["1,5T", "1.500 TB", "1\u202f500\u00a0Go", "1,5 téraoctets", "1,500,000 MB", "1.500,0 GB"],
)
def test_sizes(text):
    assert parse_size(text) == 15 * 10**11


@pytest.mark.parametrize("text", ["1,500 GB", "1,5,0G", "1 5 G", "1.2.3", "1,500.000,0"])
def test_unclear_sizes(text):
    with pytest.raises(ValueError, match=r"ambiguous|not a size"):
        parse_size(text)


@pytest.mark.parametrize("text", ["1,5 h", "1h30", "1 hour and 30 minutes", "90\u00a0MN"])
def test_durations(text):
    assert parse_duration_ms(text) == 90 * 60_000


def test_counts():
    assert {parse_count(text) for text in ("10000", "10,000", "10.000", "10\u202f000")} == {10_000}
    with pytest.raises(ValueError, match="not a whole number"):
        parse_count("1,5")


def test_codes_and_peers():
    assert normalize_code("“7kq2\u00a0\u2013 9mxv\u200b”\r\n") == "7KQ2-9MXV"
    peer = f"{SECRET}@a.example:3901"
    assert parse_peer(f"garage-lite node connect {peer}\r\n") == parse_peer(peer)


INVITATION = invitation.Invitation(bytes(32), bytes(16), (TcpAddress("a.example", 3901),), 9)
JOIN = invitation.encode(INVITATION)


@pytest.mark.parametrize(
    "text",
    [
        f"$ sudo garage-lite node join {JOIN}",
        f"“{JOIN}”.",
        f"> “{JOIN}”",
        "> “" + "\n> ".join(textwrap.wrap(JOIN, 50)) + "”",
        "“> " + "\n> ".join(textwrap.wrap(JOIN, 50)) + "”",
        "> “" + " > ".join(textwrap.wrap(JOIN, 50)) + "”",
        "\n".join(f"> “{line}”" for line in textwrap.wrap(JOIN, 50)),
        f"Use {JOIN} before Monday",
        f"{JOIN[:40]}\u200b{JOIN[40:]}".lower(),
        f"{JOIN}\nor run garage-lite node join {JOIN}",
        "Ann wrote:\r\n> > " + "\r\n> > ".join(textwrap.wrap(JOIN, 50)) + "\r\n> > See you\r\n",
    ],
)
def test_a_pasted_invitation(text):
    assert invitation.decode(text) == INVITATION


def test_two_invitations_or_half_of_one_are_refused():
    other = invitation.encode(INVITATION.with_names("home", "nas"))
    with pytest.raises(InvalidArgument, match="several"):
        invitation.decode(f"{JOIN}\n{other}")
    with pytest.raises(InvalidArgument, match="incomplete"):
        invitation.decode(f"garage-lite node join {JOIN[:-8]}")


def test_a_kit_in_quoted_mail(monkeypatch):
    monkeypatch.setattr(recovery_kit, "KDF_KIB", 8)
    kit = recovery_kit.RecoveryKit(
        made_s=1, hostname="a", cluster="", node_key=bytes(64), rpc_secret=SECRET,
        rpc_admission="secret", peers=[], layout_version=1, roles=[], data_dirs=[], config="",
    )  # fmt: skip
    text = textwrap.indent(recovery_kit.seal(kit, "able acid", "Kit", bytes), "> ")
    assert recovery_kit.unseal(text, "“Able\u2013acid\u200b”") == kit


def test_a_key_file_from_notepad():
    keys = ClusterKeys([bytes(32)])
    found = decode_key_file(encode_key_file(keys).decode().encode("utf-16"), "keys")
    assert (found.keys.ids(), found.problem) == (keys.ids(), "")


@pytest.mark.parametrize("start", [b"\0", b"g\0", bytes(8), b"\xff\xfe"])
def test_a_key_file_with_a_damaged_start_keeps_its_keys(start):
    keys = ClusterKeys([bytes(32)])
    found = decode_key_file(start + encode_key_file(keys)[len(start) :], "keys")
    assert found.keys.ids() == keys.ids()
    assert found.problem == "The cluster key file keys is damaged, or is not saved as UTF-8."


def test_a_key_file_with_a_wrong_digit_is_only_called_damaged():
    content = encode_key_file(ClusterKeys([bytes(32)])).replace(b"0\n", b"1\n")
    assert decode_key_file(content, "keys").problem == "The cluster key file keys is damaged."


def test_a_key_file_in_another_encoding_names_the_cause():
    text = encode_key_file(ClusterKeys([bytes(32)])).decode().replace(" ", "\xa0")
    found = decode_key_file(text.encode("cp1252"), "keys")
    assert found.problem == "The cluster key file keys is damaged, or is not saved as UTF-8."


@pytest.mark.parametrize(
    "typed",
    ["https://a.org/", "a.org", "HTTPS://A.org", "https://a.org:443/app?x", "https://*.org/"],
)
def test_cors_origins_as_typed(typed):
    document = {"rules": [{"origins": [typed], "methods": ["GET"]}]}
    assert cors.allowed(document, "https://a.org", "GET")
    for other in ("http://a.org", "https://a.org:8443", "https://a.org.b.net", "https://a.or"):
        assert cors.allowed(document, other, "GET") is None


def test_a_wildcard_before_a_path_allows_no_site():
    document = {"rules": [{"origins": ["*/app"], "methods": ["GET"]}]}
    assert cors.allowed(document, "https://a.org", "GET") is None


POLICY = '{"Version": "2012-10-17",\n"Statement": []}'


def test_a_policy_from_a_word_processor():
    typed = "{“Version”:\u00a0“2012-10-17”,\n“Statement”: []}"
    assert policy_text(typed.encode("utf-16")) == POLICY
    quoted = json.dumps({"Id": "“a”"}, ensure_ascii=False)
    assert policy_text(quoted.encode()) == quoted


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (POLICY.replace("[]", "[],"), "Trailing comma.* line 2"),
        (POLICY.replace("[]", "[] // none"), "Comments.* line 2"),
        (POLICY.replace('"Statement"', "“a\u2013b”"), "curly quote.* line 2"),
    ],
)
def test_json_errors_name_cause_and_line(text, message):
    with pytest.raises(MalformedPolicy, match=message):
        parse_policy(policy_text(text.encode()))


@pytest.mark.parametrize("line", ["replication_factor = 1", 'metadata_dir = "/srv/meta"'])
def test_a_required_key_at_the_end_of_the_file_is_explained(read, line):
    name = line.split()[0]
    others = [each for each in CONFIG.splitlines() if not each.startswith(name)]
    cause = rf"{name} is in \[s3_api\], but belongs at the top.*\(line {len(others) + 1}\)"
    with pytest.raises(ConfigError, match=cause):
        read("\n".join([*others, line]))
    with pytest.raises(ConfigError, match=f"the key {name} is missing"):
        read("\n".join(others))


def test_a_point_before_three_digits_keeps_its_meaning_and_is_pointed_out(read, tmp_path, capsys):
    config = read(CONFIG.replace("1.5T", "1.000GB"))
    assert config.data_dir[0].capacity == 10**9
    (warning,) = config.warnings
    assert "capacity: '1.000GB' is read with a decimal point, as 1.0 GB" in warning
    assert warning.endswith("write 1000")
    assert typed_size("2.500 MB") == 2_500_000 and "write 2500" in capsys.readouterr().err
    (tmp_path / "users.toml").write_text('[buckets.photos]\nquota = "1.000GB"')
    (warning,) = read_declaration(str(tmp_path / "users.toml"), {}).warnings
    assert warning.startswith("buckets.photos: '1.000GB'")
    for clear in ("1.5T", "0.125TB", "1.0000GB", "1.000.000kB", "1000GB"):
        assert read(CONFIG.replace("1.5T", clear)).warnings == ()
