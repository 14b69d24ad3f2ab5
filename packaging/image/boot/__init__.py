"""garage-lite-boot: keeps a flashed box able to start while Debian replaces its kernel.

The boot loader never starts the files that dpkg writes. It starts a boot set, which is a copy of a
kernel with its initrd in a folder that is never changed. A new set is copied beside the last good
one, gets a few trial starts, and replaces the good one once it has brought the system up.

`main.py` has the commands, `updates.py` their steps and `decisions.py` the pure rules. `sets.py`
copies and removes sets, `identity.py` tells the system disk from other disks, and `files.py` writes
durably. `loader.py` is the interface of a platform, which `grub.py` implements for a PC, with
`pc_firmware.py`. `raspberry.py` does so for a Raspberry Pi, with `config_txt.py`,
`device_trees.py` and `drivers.py`.

This runs on the box and imports only the standard library and `image/boards.py`.
"""
