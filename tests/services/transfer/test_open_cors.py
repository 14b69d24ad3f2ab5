"""When an imported bucket gets the CORS rules of a server that allows every origin."""

import pytest

from garage_lite.core.store.bucket_settings import CORS
from garage_lite.services.transfer.takeover.documents import SourceSettings, _takes_open_cors

RULES = [{"origins": ["*"]}]


@pytest.mark.parametrize(
    ("server_rules", "is_minio", "values", "expected"),
    [
        pytest.param(RULES, False, {CORS: None}, True, id="the bucket has no rules"),
        pytest.param(RULES, True, {CORS: RULES}, False, id="the bucket has rules"),
        pytest.param(RULES, False, {}, False, id="its rules are unknown"),
        pytest.param(RULES, True, {}, True, id="its rules are unknown on MinIO"),
        pytest.param(None, True, {CORS: None}, False, id="the server is not open"),
    ],
)
def test_open_rules_replace_none_of_the_bucket(server_rules, is_minio, values, expected):
    source = SourceSettings(open_cors=server_rules, is_minio=is_minio)
    assert _takes_open_cors(source, values) is expected
