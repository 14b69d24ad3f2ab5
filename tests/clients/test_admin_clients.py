"""Tests that clients generated from the OpenAPI document work, and that a fuzzer causes no 5xx."""

from __future__ import annotations

import shutil
import urllib.request
from pathlib import Path

import pytest

from tests.clients.conftest import Run
from tests.clients.programs import generator
from tests.support.node_fixtures import node_of_module  # noqa: F401
from tests.support.process import NodeProcess
from tests.support.requirements import require_programs, unavailable

pytestmark = [pytest.mark.clients, pytest.mark.timeout(600)]

HERE = Path(__file__).parent
TOKEN = "admin-token-of-a-test"


@pytest.fixture
def url(node: NodeProcess) -> str:
    return f"http://127.0.0.1:{node.admin_port}"


@pytest.fixture
def document(url: str, tmp_path: Path) -> Path:
    """Download the OpenAPI document to a file, as input for a generator."""
    path = tmp_path / "openapi.json"
    with urllib.request.urlopen(f"{url}/v2/openapi.json") as response:
        path.write_bytes(response.read())
    return path


def test_the_client_that_openapi_python_client_makes(
    run: Run, url: str, document: Path, tmp_path: Path
) -> None:
    package = tmp_path / "garage_admin"
    made = run(
        *(generator("openapi-python-client"), "generate", "--meta", "none"),
        *("--path", document, "--output-path", package),
    )
    assert "Unable to" not in made and "WARNING parsing" not in made, made
    shutil.copy(HERE / "admin" / "drive.py", tmp_path)
    run(generator("python"), tmp_path / "drive.py", url, TOKEN)


def test_the_types_that_openapi_typescript_makes(
    run: Run, url: str, document: Path, tmp_path: Path
) -> None:
    require_programs("node")
    modules = HERE / "node" / "node_modules"
    if not (modules / "openapi-typescript").exists():
        unavailable("openapi-typescript is not installed; README's test command installs it")
    (tmp_path / "node_modules").symlink_to(modules)
    (tmp_path / "package.json").write_text('{"type": "module"}')
    shutil.copy(HERE / "admin" / "drive.ts", tmp_path)
    run("node", modules / "openapi-typescript/bin/cli.js", document, "-o", "schema.d.ts")
    options = ("--strict", "--target", "es2022", "--module", "esnext", "--skipLibCheck")
    tsc = modules / "typescript/bin/tsc"
    run("node", tsc, *options, "--moduleResolution", "bundler", "drive.ts")
    run("node", "drive.js", url, TOKEN)


def test_what_a_fuzzer_sends_gets_no_5xx(run: Run, node: NodeProcess, url: str) -> None:
    """Every response must also conform to the OpenAPI document."""
    checks = ("not_a_server_error", "response_schema_conformance", "status_code_conformance")
    run(
        *(generator("schemathesis"), "run", f"{url}/v2/openapi.json"),
        *("-H", f"Authorization: Bearer {TOKEN}", "--seed", "7", "--max-examples", "5"),
        *("--phases", "examples,coverage,fuzzing", "--checks", ",".join(checks)),
        *("--exclude-path", "/health", "--no-color"),
        *("--exclude-path", "/v2/SetRouterPort"),  # it would contact the network's real router
        *("--exclude-path", "/v2/SetRouterWebPorts"),
        *("--exclude-path", "/v2/SetDynamicDns"),  # it would contact a real provider
        *("--exclude-path", "/v2/CheckDomain"),  # it would look up random names and connect to them
    )
    assert "Traceback" not in node.log.read_text()
