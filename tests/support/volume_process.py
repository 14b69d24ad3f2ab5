"""Runs a real node in a volume, as the container image does, but on free ports of loopback."""

from __future__ import annotations

from pathlib import Path

from garage_lite.config.volume import prepare_volume
from tests.support.process import PROGRAM, Key, NodeProcess, free_ports


class VolumeProcess(NodeProcess):
    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self.root_key: Key | None = None
        self.variables: list[str] = []
        self.options: list[str] = []
        self.volume = directory / "volume"
        self.config = Path(prepare_volume(str(self.volume)))
        text = self.config.read_text()
        ports = (self.s3_port, self.admin_port, *free_ports(2))
        for usual, port in zip((9000, 9001, 3901, 3902), ports, strict=True):
            text = text.replace(f"[::]:{usual}", f"127.0.0.1:{port}")
        assert "[::]" not in text
        self.config.write_text(text)

    def _command(self) -> list[str]:
        variables = [f"GARAGE_LITE_VOLUME={self.volume}", *self.variables]
        if self.root_key is not None:
            variables.append(f"MINIO_ROOT_USER={self.root_key.access_key}")
            variables.append(f"MINIO_ROOT_PASSWORD={self.root_key.secret_key}")
        return ["env", *variables, *PROGRAM, *self.options]
