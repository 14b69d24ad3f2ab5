"""Keeps the commands of version 0.3.0 and older working with this node.

Their `troubles`, `status` and `events` fail on a kind, an action or a refusal that they have no
text for. They call over RPC and without parameters, so such a call gets only what 0.3.0 knew. The
names below are those of that release, and nothing is ever added to them.
"""

from __future__ import annotations

from typing import Any, Final

from garage_lite.core.text.coded import coded
from garage_lite.web.admin.protocol.errors import bad_request

_KINDS: Final = """
    backup_failed backup_history_damaged backup_overdue backup_passphrase_unconfirmed
    bad_data_repaired blocks_damaged blocks_missing clock_wrong cluster_key_file cluster_key_missing
    cluster_key_unsaved data_recovered disk_check_failed disk_emptied disk_failed disk_failing
    disk_full disk_given_up disk_low disk_read_only disk_remounted dynamic_dns_failed
    heartbeat_failed https_failed import_waiting kernel_failed kernel_not_ready layout_stuck
    limit_near limit_reached loss_record_damaged mail_failed metadata_damaged metadata_failed
    metadata_older mirror_behind no_inodes node_crashing node_off node_stalled notifications_dropped
    notifications_late objects_unreadable restart_overdue router_port_closed rows_lost start_failed
    start_slow system_outdated system_support undervoltage update_available update_failed
    wal_damaged webhook_failed writes_discarded
"""
_ACTIONS: Final = """
    accept_for_space accept_loss accept_missing acknowledge acknowledge_disk add_node await_kernel
    backup_after_loss backup_after_repair backup_with_all_nodes bring_back check_backup check_box
    check_cable check_clock check_data_mount check_disk check_domain check_dynamic_dns
    check_heartbeat check_import check_mail check_mirror check_mount check_offsite_backup
    check_permissions check_router_port check_target check_update check_webhook confirm_passphrase
    doctor expire_old fetch_blocks fewer_copies flash_new_card follow_backup free_inodes
    give_up_data import_cluster_key new_address other_node raise_limit recover_from_backup
    remove_node repair_key_file replace_backup_disk replace_disk replace_node replace_or_delete
    replace_power_supply restart restart_for_update restore_backup restore_kit resume_backup
    save_cluster_key see_buckets see_damaged_generations see_hurt_files set_clock set_quota shut_out
    skip_dead store_again switch_on upload_again verify_backup_disk wait wait_for_space
    wait_longer_for_space
"""
_REFUSALS: Final = (None, "change_running", "last_copy", "no_other_node", "too_few_nodes")


def for_released_command(operation: str, response: Any) -> Any:
    """Return the response of an operation without what such a command would fail on.

    Raises AdminError instead of leaving out a problem, or the command would say that there is none.
    """
    if operation == "ListClusterEvents":
        return _of_known_kinds(response)
    if operation == "ListClusterTroubles":
        if (troubles := response["troubles"]) != _of_known_kinds(troubles):
            text = (
                "The cluster has a problem that this command is too old to show. Run"
                " `garage-lite troubles` of the node's own version, or open the console."
            )
            raise bad_request(coded("health.older_command", text))
        return response | {"troubles": [_with_known_actions(each) for each in troubles]}
    return response


def _of_known_kinds(found: list[dict[str, Any]]) -> list[dict[str, Any]]:
    kinds = _KINDS.split()
    return [each for each in found if each["kind"] in kinds]


def _with_known_actions(trouble: dict[str, Any]) -> dict[str, Any]:
    names = _ACTIONS.split()
    known = [e for e in trouble["actions"] if e["name"] in names and e["refusal"] in _REFUSALS]
    return trouble | {"actions": known}
