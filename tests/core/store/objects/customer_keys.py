"""Sample SSE-C keys."""

from __future__ import annotations

import base64
import hashlib

from garage_lite.core.store.objects.sse_c import CustomerKey, new_encryption
from garage_lite.system import SystemEntropy


def customer_key(byte: int) -> CustomerKey:
    key = bytes([byte]) * 32
    return CustomerKey.checked(key, base64.b64encode(hashlib.md5(key).digest()).decode())


KEY, OTHER = customer_key(1), customer_key(2)
ENCRYPTION = new_encryption(KEY, SystemEntropy())
