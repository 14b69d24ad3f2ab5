"""Object keys that are hard to encode in a request."""

ODD_KEYS = [
    "../up",
    "a//b",
    "/lead",
    "a+b c",
    "a/./b",
    "%41?#&",
    "ctl\x01\r\n",
    "é😀",
    "dir/",
    "..",
]
