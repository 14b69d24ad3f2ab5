"""No behaviour depends on the wording of the product's own messages."""

import re
from pathlib import Path

import pytest

SOURCE = Path(__file__).parents[2] / "garage_lite"
WORDS = r"""[rf]{0,2}["`/][^"`\n]*?\b[A-Za-z]{2,}[:,]? [A-Za-z({][^"`\n]*["`/]"""
CONSTANT = re.compile(
    rf"\n(?:const )?(_?[A-Z_]+)(?:: Final)? = (?:re\.compile)?\(?\s*{WORDS}",
)
OPERAND = r"""([rf]{0,2}"[^"\n]*"|/[^/\n]+/|(?:[a-z_]+\.)?_?[A-Z][A-Z_]+\b)"""
METHODS = (
    "starts[wW]ith|ends[wW]ith|r?partition|remove(?:pre|suf)fix|r?split|r?find|index(?:Of)?"
    "|includes|replace(?:All)?|search|(?:full)?match|sub"
)
SEARCHES = (
    re.compile(rf"(?:[=!]= (?:\(\w+, )?|\.(?:{METHODS})\()[\s(]*{OPERAND}"),
    re.compile(rf" in (?:[\w.()]+ for \w+ in \(?|\(){OPERAND}"),
    re.compile(rf"(?<=[ (]){OPERAND}(?: (?:not )?in | [=!]=|\.(?:search|match|test)\()"),
)

OF_OTHER_PROGRAMS = {
    # smartctl, lego, upnpc, apt, tomllib, the kernel, the C library and the program's bootloader
    *("Device is in SLEEP", "Device is in STANDBY", "INVALID ARGUMENT", "Permission denied"),
    *("Unknown USB bridge", "_LOST_ACCOUNT", "_NO_RECORD", "one or more domains had a problem: "),
    *("Local LAN ip address", "_DEVICE", r"^AddPinhole: .* Pinhole ID = (\d{1,5})$"),
    *(r"(?m)^Architectures: (.+)\n", "trailing comma", "hex value", "/32 host LOCAL", "_EROFS"),
    *(r" \(at (?:line (\d+), column \d+|end of document)\)$", "NOT_UNPACKED"),
    *("open device", "write through"),
    # S3 servers
    *("API port", "Forbidden: No such key", "Unsupported header", "_FULL_PHRASES"),
    "_REFUSAL_OF_GARAGE",
}
OF_PREVIOUS_RELEASE = {"_LIMIT_WORDS"}
"""0.6.0 answers a shared put without the message's code."""
NO_MESSAGES = {
    # formats
    *("PRIVATE KEY", "PRIVATE KEY-----", "bytes {start}-", "# Made by Garage Lite", "_TITLE"),
    *(r"\nformat {FILES_FORMAT}\n", r"\N{BYTE ORDER MARK}", "FROM blobs", "InvalidRequest (400): "),
    # names of workers, states, checks, rows and keys
    *("Block rebalance worker", "SCRUB_WORKER", "read only", "_NO_ROLE", "CLUSTER_KEY_CHECK"),
    *("replication factor", "PERMISSIONS", "DAMAGED", "_FORMER_SECRET", "_SOURCE_FAILED"),
    *("name {folded(key)}", "size {found.size}"),
    # a node's id, to which an S3 error adds its name
    *("node {short}", "node {(short := node.hex()[:16])}"),
    # quotations in docstrings
    *("After a restore", "Required permissions for Amazon S3 API operations"),
}


def matched_words(text, shared=()):
    """Return the texts of several words, and the constants with such texts, that code matches."""
    constants = {*CONSTANT.findall(f"\n{text}"), *shared}
    found = {each for search in SEARCHES for each in search.findall(text)}
    return {each.lstrip("rf")[1:-1] for each in found if re.fullmatch(WORDS, each)} | (
        {each.rpartition(".")[2] for each in found} & constants
    )


@pytest.mark.parametrize(
    "code",
    [
        'if "is not accepted" in reason:',
        'error.message == "It was interrupted."',
        'FULL: Final = "The disk is full."\nmessage.startswith((FULL, OTHER))',
        'FULL: Final = ("disk full", "no room")\nany(each in why for each in FULL)',
        're.search(r"has \\d+ lost blocks", why)',
        'error.message.includes("pass --force to continue")',
    ],
)
def test_the_search_finds_a_match(code):
    assert matched_words(code)


@pytest.mark.tier("medium")
def test_code_matches_no_message_by_its_wording():
    """Give the message a code, and test `code_of`. See "Adding an error" in docs/recipes.md."""
    paths = [*SOURCE.rglob("*.py"), *(p for p in SOURCE.rglob("*.js") if "vendor" not in p.parts)]
    texts = {path.relative_to(SOURCE).as_posix(): path.read_text("utf-8") for path in paths}
    shared = {name for text in texts.values() for name in CONSTANT.findall(text) if name[0] != "_"}
    texts = {name: text for name, text in texts.items() if not name.startswith("core/migrations/")}
    found = {
        name: matched_words(text, shared) - OF_OTHER_PROGRAMS - OF_PREVIOUS_RELEASE - NO_MESSAGES
        for name, text in texts.items()
    }
    assert {name: words for name, words in found.items() if words} == {}
