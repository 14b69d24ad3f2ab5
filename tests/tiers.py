"""Which tests run in the standard tier, and which in each part of the long tier.

A rule is a folder, a file, a test function or one parametrized case, written as pytest prints it.
The most specific rule that matches a test decides. A test that no rule matches is standard, so a
new file belongs to the tier of its folder.

The standard tier should take about 550 s, summed over all tests. Move a test to the long tier if it
takes more than a few seconds, or if it needs a program that the standard tier does not install
(see `REQUIREMENTS` in packaging/testrun.py).

tests/conftest.py applies these rules. packaging/testrun.py reads them before anything is
installed, so this module imports only the standard library.
"""

from __future__ import annotations

import re
from typing import Final

STANDARD: Final = "standard"

RULES: Final[dict[str, tuple[str, ...]]] = {
    # Exceptions to the rules of the long tier.
    STANDARD: (
        # A few real clients
        "tests/clients/test_boto3.py",
        "tests/clients/test_javascript_sdk.py",
        "tests/clients/test_k2v.py",
        "tests/clients/test_recorded.py",
        "tests/clients/test_settings.py",
        "tests/clients/test_programs.py::test_aws_s3api",
        "tests/clients/test_programs.py::test_rclone_syncs_and_checks",
        # One real three-node cluster, and one pass through the wizard
        "tests/cluster/test_websites.py",
        "tests/e2e/test_wizard.py",
        # One case of each simulated power cut
        "tests/core/disk/lsm/test_crash.py::test_every_crash_keeps_what_was_acknowledged[0]",
        "tests/core/disk/block/test_crashes.py::test_a_power_cut_at_any_moment_loses_nothing_acknowledged[0]",
        "tests/core/disk/pack/test_crashes.py::test_a_power_cut_at_any_point_loses_nothing_acknowledged[deletes]",
        "tests/sim/cases/test_power_cut.py::test_power_cuts_lose_nothing_that_was_acknowledged[0]",
        # Runs in-process
        "tests/durability/test_load.py",
        # One case of each kind of loss
        "tests/sim/cases/test_losses.py::test_a_damaged_log_is_a_loss_on_a_single_node",
        "tests/sim/cases/test_losses.py::test_older_metadata_is_a_loss",
        "tests/sim/cases/test_losses.py::test_holes_are_missing_blocks",
    ),
    # The long tier. Its parts run in this order, so that short files come last.
    "mutants": ("tests/sim/mutants", "tests/core/disk/pack/test_mutants.py"),
    "simulator": (
        "tests/sim/test_cluster.py",
        "tests/sim/cases/test_power_cut.py::test_power_cuts_lose_nothing_that_was_acknowledged",
        "tests/sim/cases/test_healing.py",
        "tests/sim/cases/test_full_metadata.py",
        "tests/sim/cases/test_losses.py",
        "tests/sim/cases/test_space.py::test_deleted_inline_objects_make_room[3]",
        "tests/sim/cases/test_dead_nodes.py",
        "tests/sim/cases/test_versioning_change.py::test_also_where_the_writer_and_its_replica_missed_the_change",
        "tests/sim/cases/test_long_reads.py::test_what_is_overwritten_meanwhile_is_read_to_its_end",
        "tests/sim/cases/test_versioning_change.py::test_no_version_is_lost_by_writes_that_know_an_older_versioning",
    ),
    "cluster": (
        "tests/cluster",
        "tests/release/test_rolling_upgrade.py",
        "tests/release/test_recovery_guide.py",
        "tests/updates/test_rolling.py",
    ),
    "browser": (
        "tests/e2e",
        "tests/clients/test_browser.py",
    ),
    "power-cuts": (
        "tests/durability",
        "tests/server/test_doctor.py::test_every_block_of_every_sstable_can_be_lost",
        "tests/services/backup/test_power_cuts.py",
        "tests/core/disk/pack/test_crashes.py",
        "tests/core/disk/lsm/test_crash.py::test_every_crash_keeps_what_was_acknowledged",
        "tests/core/disk/block/test_crashes.py::test_a_power_cut_at_any_moment_loses_nothing_acknowledged",
    ),
    "packages": (
        "tests/packaging/test_bootstrap.py",
        "tests/packaging/test_container.py",
        "tests/packaging/test_repository.py",
        "tests/packaging/test_image.py::test_partitions_follow_each_other",
    ),
    "slow": (
        "tests/services/backup/test_commands.py",
        "tests/services/backup/test_manual.py",
        "tests/services/backup/test_released_data.py",
        "tests/notifications/test_process.py",
        "tests/cli/test_mirror.py",
        "tests/services/transfer/importing/test_nodes.py",
        "tests/services/certificates/test_pebble.py",
        "tests/release/test_stored_features.py",
        "tests/release/test_update_trial.py",
        "tests/updates/test_update.py",
        "tests/updates/test_console.py::test_it_takes_a_signed_file_and_the_password",
        "tests/web/admin/handlers/test_blocks.py::test_purging_in_a_cluster_leaves_what_other_objects_need",
        "tests/web/console/handlers/test_pairing.py::test_a_box_on_the_disk_of_another_cluster_is_not_said_to_have_joined",
        "tests/web/console/handlers/test_pairing.py::test_boxes_join_together_while_a_voter_answers_late",
        "tests/web/http/test_garbage.py",
        "tests/services/transfer/test_takeover_nodes.py",
        "tests/cli/test_access.py",
        "tests/cli/test_versions.py",
        "tests/cli/test_volume.py::test_a_node_that_lost_its_metadata_begins_no_new_cluster",
        "tests/cli/test_volume.py::test_the_root_key_across_restarts",
        "tests/fuzz/test_fuzz.py::test_a_seeded_search_finds_nothing",
        "tests/cli/export/test_disks.py",
        "tests/cli/test_cluster_key.py",
        "tests/cli/export/test_encrypted.py",
        "tests/cli/test_bucket_purge.py",
        "tests/cli/test_vault_commands.py",
        "tests/cli/test_bucket_restore.py::test_a_real_node_goes_back_in_time",
        "tests/cli/export/test_running_node.py",
        "tests/core/store/listing/test_prefix_skip.py::test_pages_of_versions_are_those_of_all_rows",
        "tests/web/s3/test_probes.py",
        "tests/web/s3/test_small_disk.py",
    ),
    "applications": (
        "tests/clients",
        "tests/cli/test_completions.py::test_shells[fish]",
        "tests/cli/test_completions.py::test_shells[zsh]",
    ),
}

LONG_PARTS: Final = tuple(name for name in RULES if name != STANDARD)

CPU_BOUND_PARTS: Final = ("mutants", "simulator")
"""These run at low priority beside the other parts. Their tests must not depend on real time."""

TIER_OF_RULE: Final = {rule: name for name, rules in RULES.items() for rule in rules}


def deciding_rule(test_id: str) -> str | None:
    """The most specific rule that matches a test, a file or a folder, if any."""
    boundaries = [match.start() for match in re.finditer(r"/|::|\[|$", test_id)]
    prefixes = (test_id[:end] for end in reversed(boundaries))
    return next((prefix for prefix in prefixes if prefix in TIER_OF_RULE), None)


def tier_of(test_id: str) -> str:
    """STANDARD, or the part of the long tier that the test belongs to."""
    rule = deciding_rule(test_id)
    return STANDARD if rule is None else TIER_OF_RULE[rule]


def tiers_under(path: str) -> set[str]:
    """Every tier or part that may have a test in this folder, file or test function."""
    starts = tuple(path + separator for separator in ("/", "::", "["))
    return {tier_of(path)} | {
        name for rule, name in TIER_OF_RULE.items() if rule.startswith(starts)
    }


def expand(names: str) -> list[str]:
    """Split a comma-separated list of tiers and parts, and expand "long" and "all".

    Raises ValueError for an unknown name.
    """
    known = {"all": tuple(RULES), "long": LONG_PARTS, **{name: (name,) for name in RULES}}
    chosen: set[str] = set()
    for name in names.split(","):
        if name not in known:
            raise ValueError(f"unknown tier or part {name!r}; choose from {', '.join(known)}")
        chosen.update(known[name])
    return [name for name in RULES if name in chosen]
