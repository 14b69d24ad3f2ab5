"""Every Admin API operation, with the types of its request and its response.

Handlers and commands name an operation as `ops.GetKeyInfo`, so that mypy checks both against these
types. The OpenAPI document takes each operation's summary from its docstring, and its tag from the
heading above it. Generated clients are grouped by tag, so a released operation keeps its tag.
"""

from __future__ import annotations

from garage_lite.web.admin.api import NodeOperation, Operation
lazy from garage_lite.web.admin.api import (
    accounts,
    alerts,
    backup,
    bucket_settings,
    buckets,
    certificates,
    cluster,
    cluster_keys,
    common,
    disks,
    dynamic_dns,
    friends,
    health,
    imports,
    keys,
    layout,
    membership,
    mirrors,
    node,
    notifications,
    objects,
    tokens,
    updates,
)

# --- Access key

ListKeys: Operation[keys.ListKeysParameters, keys.ListKeysResponse]
"""List access keys"""
ListKeysInfo: Operation[keys.ListKeysParameters, keys.ListKeysInfoResponse]
"""List access keys with full details"""
GetKeyInfo: Operation[keys.GetKeyInfoParameters, keys.GetKeyInfoResponse]
"""Get an access key by ID or by search"""
GetKeyLastUse: Operation[keys.GetKeyLastUseParameters, keys.KeyLastUse]
"""Garage Lite: get when and from where an access key was last used"""
CreateKey: Operation[keys.CreateKeyRequest, keys.CreateKeyResponse]
"""Create an access key"""
ImportKey: Operation[keys.ImportKeyRequest, keys.ImportKeyResponse]
"""Import an existing access key"""
UpdateKey: Operation[keys.UpdateKeyParameters, keys.UpdateKeyResponse]
"""Update an access key"""
DeleteKey: Operation[keys.DeleteKeyParameters, None]
"""Delete an access key"""
DeleteExpiredKeys: Operation[None, keys.DeleteExpiredResponse]
"""Delete expired keys"""

# --- Account

ListAccounts: Operation[None, accounts.ListAccountsResponse]
"""Garage Lite: list accounts"""
GetAccountInfo: Operation[accounts.GetAccountInfoParameters, accounts.AccountInfo]
"""Garage Lite: get an account"""
CreateAccount: Operation[accounts.CreateAccountRequest, accounts.AccountInfo]
"""Garage Lite: create an account and the link that sets its password"""
UpdateAccount: Operation[accounts.UpdateAccountRequest, accounts.AccountInfo]
"""Garage Lite: disable or enable an account, or set its quota or policy"""
SetAccountAdministrator: Operation[accounts.SetAccountAdministratorRequest, accounts.AccountInfo]
"""Garage Lite: give or take the administrator's role"""
ResetAccount: Operation[accounts.ResetAccountRequest, accounts.AccountInfo]
"""Garage Lite: remove an account's password and second factor, and create a new link"""
EndAccountLogins: Operation[accounts.EndAccountLoginsRequest, accounts.AccountInfo]
"""Garage Lite: end an account's console logins on every node"""
DeleteAccount: Operation[accounts.DeleteAccountRequest, None]
"""Garage Lite: delete an account with its keys and share links"""
AllowBucketAccount: Operation[accounts.AllowBucketAccountRequest, accounts.AccountInfo]
"""Garage Lite: set an account's access to a bucket or folder"""
DenyBucketAccount: Operation[accounts.DenyBucketAccountRequest, accounts.AccountInfo]
"""Garage Lite: revoke an account's access to a bucket or folder"""

# --- Admin API token

ListAdminTokens: Operation[None, tokens.ListAdminTokensResponse]
"""List all admin tokens"""
GetAdminTokenInfo: Operation[tokens.GetAdminTokenInfoParameters, tokens.GetAdminTokenInfoResponse]
"""Get an admin token by ID or by search"""
GetCurrentAdminTokenInfo: Operation[
    tokens.GetCurrentAdminTokenInfoParameters, tokens.GetCurrentAdminTokenInfoResponse
]
"""Get the admin token used for this request"""
CreateAdminToken: Operation[tokens.UpdateAdminTokenRequestBody, tokens.CreateAdminTokenResponse]
"""Create an admin token"""
UpdateAdminToken: Operation[tokens.UpdateAdminTokenParameters, tokens.UpdateAdminTokenResponse]
"""Update an admin token"""
DeleteAdminToken: Operation[tokens.DeleteAdminTokenParameters, None]
"""Delete an admin token"""
DeleteExpiredAdminTokens: Operation[None, keys.DeleteExpiredResponse]
"""Delete expired tokens"""

# --- Block

ListBlockErrors: NodeOperation[None, node.LocalListBlockErrorsResponse]
"""List blocks that fail to resync"""
RetryBlockResync: NodeOperation[
    node.LocalRetryBlockResyncRequest, node.LocalRetryBlockResyncResponse
]
"""Retry the resync of blocks now"""
GetBlockInfo: NodeOperation[node.LocalGetBlockInfoRequest, node.LocalGetBlockInfoResponse]
"""Get the references to a block"""
PurgeBlocks: NodeOperation[list[str], node.LocalPurgeBlocksResponse]
"""Delete every version that references one of the given lost blocks"""

# --- Bucket

ListImportSourceBuckets: Operation[
    imports.ListImportSourceBucketsRequest, imports.ListImportSourceBucketsResponse
]
"""Check a source and list its buckets

Garage Lite only. An import belongs to the node that started it.
"""
StartImport: Operation[imports.StartImportRequest, imports.ImportReport]
"""Start an import from another S3 server

Garage Lite only. An import belongs to the node that started it.
"""
ListImportDisks: Operation[None, imports.ListImportDisksResponse]
"""Garage Lite: list the USB disks that this node can import"""
StartFolderImport: Operation[imports.StartFolderImportRequest, imports.ImportReport]
"""Start an import from a USB disk, or from the folder of `garage-lite import FOLDER`

Garage Lite only. A request can't name a path.
"""
StartSetAsideImport: Operation[imports.StartSetAsideImportRequest, imports.ImportReport]
"""Start the import of the files that only this node's set-aside rows have

Garage Lite only. Nothing is replaced or deleted. If a different file has the name, both are kept.
"""
ListImports: Operation[None, list[imports.ImportSummary]]
"""List the running and recent imports, newest first

Garage Lite only. An import belongs to the node that started it.
"""
GetImport: Operation[imports.GetImportParameters, imports.ImportReport]
"""Return an import with its report

Garage Lite only. An import belongs to the node that started it.
"""
CancelImport: Operation[imports.CancelImportRequest, imports.ImportReport]
"""Stop an import

Garage Lite only. An import belongs to the node that started it.
"""
GetBucketPolicy: Operation[
    bucket_settings.GetBucketPolicyParameters, bucket_settings.GetBucketPolicyResponse
]
"""Garage Lite: get a bucket's policy"""
SetBucketPolicy: Operation[bucket_settings.SetBucketPolicyRequest, buckets.GetBucketInfoResponse]
"""Garage Lite: set a bucket's policy"""
DeleteBucketPolicy: Operation[
    bucket_settings.DeleteBucketPolicyRequest, buckets.GetBucketInfoResponse
]
"""Garage Lite: delete a bucket's policy"""
SetBucketPublicAccessBlock: Operation[
    bucket_settings.BucketAccessSwitchRequest, buckets.GetBucketInfoResponse
]
"""Garage Lite: block all public access to a bucket, or remove the block"""
SetBucketPublic: Operation[bucket_settings.BucketAccessSwitchRequest, buckets.GetBucketInfoResponse]
"""Garage Lite: let anyone read a bucket's objects, or close all public routes and revoke its share
links"""
SetBucketObjectAcls: Operation[
    bucket_settings.BucketAccessSwitchRequest, buckets.GetBucketInfoResponse
]
"""Garage Lite: turn ACLs on a bucket's objects on or off"""
SetBucketEncryption: Operation[
    bucket_settings.SetBucketEncryptionRequest, buckets.GetBucketInfoResponse
]
"""Garage Lite: turn a bucket's default encryption on or off"""
GetNewBucketEncryption: Operation[None, bucket_settings.NewBucketEncryption]
"""Garage Lite: get whether new buckets have default encryption"""
SetNewBucketEncryption: Operation[
    bucket_settings.NewBucketEncryption, bucket_settings.NewBucketEncryption
]
"""Garage Lite: set whether new buckets have default encryption"""
RestoreBucket: Operation[objects.RestoreBucketRequest, objects.BucketRestore]
"""Start or preview a restore of a bucket to an earlier time

Garage Lite only. A job belongs to the node that started it.
"""
ListBucketRestores: Operation[objects.ListBucketRestoresParameters, list[objects.BucketRestore]]
"""List the running and recent restores of a bucket, newest first

Garage Lite only. A job belongs to the node that started it.
"""
CancelBucketRestore: Operation[objects.CancelBucketRestoreRequest, objects.BucketRestore]
"""Stop a restore or a preview

Garage Lite only. A job belongs to the node that started it.
"""
PreviewBucketPurge: Operation[objects.PurgeBucketWritesRequest, objects.BucketPurge]
"""Count what PurgeBucketWrites would remove, and list the keys that wrote

Garage Lite only. A job belongs to the node that started it.
"""
PurgeBucketWrites: Operation[objects.PurgeBucketWritesRequest, objects.BucketPurge]
"""Permanently remove what was written to a versioned bucket after a time, bypassing governance
retention

Garage Lite only. A job belongs to the node that started it.
"""
ListBucketPurges: Operation[objects.ListBucketPurgesParameters, list[objects.BucketPurge]]
"""List the running and recent purges of a bucket, newest first

Garage Lite only. A job belongs to the node that started it.
"""
CancelBucketPurge: Operation[objects.CancelBucketRestoreRequest, objects.BucketPurge]
"""Stop a purge or its preview

Garage Lite only. A job belongs to the node that started it.
"""
ListBuckets: Operation[buckets.ListBucketsParameters, buckets.ListBucketsResponse]
"""List buckets"""
ListBucketsInfo: Operation[buckets.ListBucketsParameters, buckets.ListBucketsInfoResponse]
"""List buckets with full details"""
GetBucketInfo: Operation[buckets.GetBucketInfoParameters, buckets.GetBucketInfoResponse]
"""Get a bucket by ID, by alias or by search"""
CreateBucket: Operation[buckets.CreateBucketRequest, buckets.CreateBucketResponse]
"""Create a bucket"""
UpdateBucket: Operation[buckets.UpdateBucketParameters, buckets.UpdateBucketResponse]
"""Update a bucket's settings"""
DeleteBucket: Operation[buckets.DeleteBucketParameters, None]
"""Delete an empty bucket"""
CleanupIncompleteUploads: Operation[
    buckets.CleanupIncompleteUploadsRequest, buckets.CleanupIncompleteUploadsResponse
]
"""Abort old multipart uploads"""
SetBucketObjectLock: Operation[
    bucket_settings.SetBucketObjectLockRequest, bucket_settings.SetBucketObjectLockResponse
]
"""Garage Lite: enable versioning and Object Lock permanently, and set the default retention"""
SetBucketMaxRetention: Operation[
    bucket_settings.SetBucketMaxRetentionRequest, bucket_settings.SetBucketMaxRetentionResponse
]
"""Garage Lite: limit for how long access keys may lock data in a bucket"""
InspectObject: Operation[objects.InspectObjectParameters, objects.InspectObjectResponse]
"""Show how an object is stored"""
CreateVault: Operation[bucket_settings.CreateVaultRequest, bucket_settings.CreateVaultResponse]
"""Garage Lite: set up a new or existing bucket as a vault, with a key that cannot destroy data"""
SetBucketVersioning: Operation[
    bucket_settings.BucketAccessSwitchRequest, buckets.GetBucketInfoResponse
]
"""Garage Lite: enable or suspend a bucket's versioning"""
GetBucketVersionUsage: Operation[
    bucket_settings.GetBucketVersionUsageParameters, bucket_settings.BucketVersionUsage
]
"""Garage Lite: count a bucket's versions, up to 5,000 in one request"""
GetBucketUploadUsage: Operation[
    bucket_settings.GetBucketUploadUsageParameters, bucket_settings.BucketUploadUsage
]
"""Garage Lite: count a bucket's old unfinished uploads, up to 320 in one request"""
EmptyBucket: Operation[bucket_settings.EmptyBucketRequest, bucket_settings.EmptyBucketResponse]
"""Garage Lite: permanently delete the next part of a bucket's versions and uploads"""

# --- Bucket alias

AddBucketAlias: Operation[buckets.BucketAliasRequest, buckets.AddBucketAliasResponse]
"""Add an alias to a bucket"""
RemoveBucketAlias: Operation[buckets.BucketAliasRequest, buckets.RemoveBucketAliasResponse]
"""Remove an alias from a bucket"""

# --- Cluster

GetClusterStatus: Operation[common.GetClusterStatusParameters, cluster.GetClusterStatusResponse]
"""Get the status of all nodes"""
GetClusterHealth: Operation[None, health.GetClusterHealthResponse]
"""Get the health of the cluster"""
RemoveLostNodes: Operation[health.RemoveLostNodesRequest, None]
"""Remove all offline nodes, and finish the layout change without them"""
GetNodeMembership: Operation[None, membership.GetNodeMembershipResponse]
"""Garage Lite: get this node's place in its cluster, and what its owner can choose"""
PreviewGoingOnAlone: Operation[None, membership.PreviewGoingOnAloneResponse]
"""Garage Lite: say which files this node has without the others"""
GoOnAlone: Operation[None, None]
"""Garage Lite: make this removed node a cluster of its own"""
JoinClusterAgain: Operation[membership.JoinClusterAgainRequest, None]
"""Garage Lite: make this node join its cluster again, and set its own rows aside"""
DeleteSetAsideRows: Operation[membership.DeleteSetAsideRowsRequest, None]
"""Garage Lite: delete rows that this node has set aside, and the blocks that only they need"""
GiveUpRetirementCopy: NodeOperation[None, membership.LocalGiveUpRetirementCopyResponse]
"""Garage Lite: let a node retire although it can't keep a copy of its files"""
ConnectClusterNodes: Operation[list[str], cluster.ConnectClusterNodesResponse]
"""Connect to nodes, each given as `<id>@<host>:<port>`"""
InviteClusterNode: Operation[cluster.InviteClusterNodeRequest, cluster.InviteClusterNodeResponse]
"""Garage Lite: create an invitation for one new node"""
ListClusterInvitations: Operation[None, cluster.ListClusterInvitationsResponse]
"""Garage Lite: list this node's open invitations"""
RevokeClusterInvitation: Operation[
    cluster.ClusterInvitationId, cluster.RevokeClusterInvitationResponse
]
"""Garage Lite: revoke an invitation"""
AdmitClusterNode: Operation[cluster.ClusterNodeId, None]
"""Garage Lite: admit a node to the cluster by its ID"""
RemoveClusterNode: Operation[cluster.ClusterNodeId, None]
"""Garage Lite: remove a node from the cluster and refuse its connections"""
GetClusterStatistics: Operation[None, cluster.GetClusterStatisticsResponse]
"""Get the storage usage and free space of the cluster"""

# --- Cluster layout

GetClusterLayout: Operation[common.GetClusterLayoutParameters, layout.GetClusterLayoutResponse]
"""Get the current layout and the staged changes"""
GetClusterLayoutHistory: Operation[None, layout.GetClusterLayoutHistoryResponse]
"""Get the history of layout versions"""
UpdateClusterLayout: Operation[
    layout.UpdateClusterLayoutRequest, layout.UpdateClusterLayoutResponse
]
"""Stage layout changes"""
PreviewClusterLayoutChanges: Operation[
    layout.PreviewClusterLayoutChangesParameters, layout.PreviewClusterLayoutChangesResponse
]
"""Preview the result of the staged changes"""
ApplyClusterLayout: Operation[layout.ApplyClusterLayoutRequest, layout.ApplyClusterLayoutResponse]
"""Apply the staged changes"""
ClusterLayoutSkipDeadNodes: Operation[
    layout.ClusterLayoutSkipDeadNodesRequest, layout.ClusterLayoutSkipDeadNodesResponse
]
"""Stop waiting for dead nodes during a layout change"""
RevertClusterLayout: Operation[None, layout.RevertClusterLayoutResponse]
"""Discard the staged changes"""

# --- Event notifications

ListNotificationRules: Operation[
    notifications.ListNotificationRulesParameters, list[notifications.NotificationRule]
]
"""Garage Lite: list a bucket's notification rules"""
AddNotificationRule: Operation[
    notifications.AddNotificationRuleRequest, list[notifications.NotificationRule]
]
"""Garage Lite: add a notification rule to a bucket"""
RemoveNotificationRule: Operation[
    notifications.RemoveNotificationRuleRequest, list[notifications.NotificationRule]
]
"""Garage Lite: remove a notification rule from a bucket"""
ListNotificationTargets: Operation[None, list[notifications.NotificationTarget]]
"""Garage Lite: list the targets of event notifications"""
SetNotificationTarget: Operation[
    notifications.SetNotificationTargetRequest, notifications.NotificationTarget
]
"""Garage Lite: create a target, or replace its URL and token"""
DeleteNotificationTarget: Operation[notifications.NotificationTargetRequest, None]
"""Garage Lite: delete a target that no rule uses"""
TestNotificationTarget: Operation[
    notifications.NotificationTargetRequest, notifications.TestNotificationTargetResponse
]
"""Garage Lite: send a test message to a target"""
GetNotificationQueues: NodeOperation[None, notifications.LocalGetNotificationQueuesResponse]
"""Garage Lite: get a node's queues of event notifications"""

# --- Node

GetUpdateStatus: NodeOperation[None, updates.UpdateStatus]
"""Garage Lite: show the state of automatic updates"""
SetUpdateSettings: NodeOperation[updates.LocalSetUpdateSettingsRequest, updates.UpdateStatus]
"""Garage Lite: turn automatic updates on or off, and withdraw a pending InstallUpdate"""
CheckForUpdate: NodeOperation[None, updates.UpdateStatus]
"""Garage Lite: start looking for a release"""
InstallUpdate: NodeOperation[updates.LocalInstallUpdateRequest, updates.UpdateStatus]
"""Garage Lite: install the release that was found, one node at a time"""
GetHttpsStatus: Operation[None, certificates.HttpsStatus]
"""Garage Lite: show this node's domain and certificates"""
SetHttpsSettings: Operation[certificates.SetHttpsSettingsRequest, certificates.HttpsStatus]
"""Garage Lite: set this node's domain, or change its HTTPS settings"""
DeleteHttpsSettings: Operation[None, certificates.HttpsStatus]
"""Garage Lite: remove this node's domain and certificates"""
RenewCertificates: Operation[certificates.RenewCertificatesRequest, certificates.HttpsStatus]
"""Garage Lite: retry the certificates that have failed"""
CheckDomain: Operation[certificates.CheckDomainRequest, certificates.CheckDomainResponse]
"""Garage Lite: test whether a domain points to this node"""
SetRouterWebPorts: Operation[certificates.RouterWebPorts, certificates.RouterWebPorts]
"""Garage Lite: ask the router to forward the HTTP and HTTPS ports"""
GetDynamicDns: Operation[None, dynamic_dns.DynamicDnsStatus]
"""Garage Lite: show this node's dynamic DNS name"""
SetDynamicDns: Operation[dynamic_dns.SetDynamicDnsRequest, dynamic_dns.DynamicDnsStatus]
"""Garage Lite: change the given dynamic DNS settings, and check the name now"""
DeleteDynamicDns: Operation[None, dynamic_dns.DynamicDnsStatus]
"""Garage Lite: stop updating this node's dynamic DNS name"""
GetPublicAddresses: Operation[None, cluster.PublicAddresses]
"""Garage Lite: show the public S3 address"""
SetPublicEndpoint: Operation[cluster.SetPublicEndpointRequest, cluster.PublicAddresses]
"""Garage Lite: set the S3 address of a proxy or tunnel"""
GetNodeInfo: NodeOperation[None, node.LocalGetNodeInfoResponse]
"""Get information about nodes"""
SetNodeStorageLimit: NodeOperation[
    node.LocalSetNodeStorageLimitRequest, node.LocalSetNodeStorageLimitResponse
]
"""Garage Lite: set or remove a node's storage limit"""
GetNodeStatistics: NodeOperation[None, node.LocalGetNodeStatisticsResponse]
"""Get statistics of nodes"""
CreateMetadataSnapshot: NodeOperation[None, None]
"""Create a metadata snapshot on nodes"""
CompactMetadata: NodeOperation[None, node.LocalCompactMetadataResponse]
"""Free the space of deleted metadata on nodes"""
LaunchRepairOperation: NodeOperation[node.LocalLaunchRepairOperationRequest, None]
"""Start a repair"""

# --- Permission

AllowBucketKey: Operation[buckets.AllowBucketKeyRequest, buckets.AllowBucketKeyResponse]
"""Grant a key permissions on a bucket"""
DenyBucketKey: Operation[buckets.DenyBucketKeyRequest, buckets.DenyBucketKeyResponse]
"""Revoke a key's permissions on a bucket"""
AllowBucketKeyPrefix: Operation[
    bucket_settings.AllowBucketKeyPrefixRequest, bucket_settings.AllowBucketKeyPrefixResponse
]
"""Garage Lite: limit a key to a prefix of a bucket"""
RemoveBucketKeyPreset: Operation[
    bucket_settings.RemoveBucketKeyPresetRequest, bucket_settings.RemoveBucketKeyPresetResponse
]
"""Garage Lite: revoke a key's prefixes or its access to a vault"""

# --- Trouble and recovery

GetAlertSettings: Operation[None, alerts.GetAlertSettingsResponse]
"""Garage Lite: get the alert settings"""
UpdateAlertSettings: Operation[
    alerts.UpdateAlertSettingsRequest, alerts.UpdateAlertSettingsResponse
]
"""Garage Lite: update the alert settings"""
SendTestAlert: Operation[None, alerts.SendTestAlertResponse]
"""Garage Lite: send a test alert"""
SendTestHeartbeat: Operation[None, alerts.SendTestHeartbeatResponse]
"""Garage Lite: send a test heartbeat"""
BrowseBackup: Operation[backup.BrowseBackupRequest, backup.BackupListing]
"""List the buckets or the files of a generation

Garage Lite only.
"""
RestoreFromBackup: Operation[backup.RestoreFromBackupRequest, backup.BackupRestore]
"""Start to restore objects from a backup into a bucket

Garage Lite only. A job belongs to the node that started it.
"""
PreviewBackupRestore: Operation[backup.RestoreFromBackupRequest, backup.BackupRestore]
"""Start to count what RestoreFromBackup would change

Garage Lite only. ListBackupRestores with `previews` shows the result.
"""
ListBackupRestores: Operation[backup.ListBackupRestoresParameters, list[backup.BackupRestore]]
"""List the running and recent restores from a backup into a bucket, newest first

Garage Lite only. A job belongs to the node that started it.
"""
CancelBackupRestore: Operation[objects.CancelBucketRestoreRequest, backup.BackupRestore]
"""Stop a restore from a backup

Garage Lite only. A job belongs to the node that started it.
"""
GetBackupStatus: Operation[None, backup.BackupStatus]
"""Garage Lite: show this node's backup schedule and last backup"""
SetBackupSchedule: Operation[backup.SetBackupScheduleRequest, backup.BackupStatus]
"""Garage Lite: set or remove the backup schedule"""
StartBackup: Operation[backup.BackupSelection, backup.BackupStatus]
"""Garage Lite: start the scheduled backup now"""
VerifyBackup: Operation[backup.BackupSelection, backup.BackupStatus]
"""Garage Lite: start verifying the scheduled backup"""
PauseBackup: Operation[backup.BackupSelection, backup.BackupStatus]
"""Garage Lite: pause the runs, checks and file restores of scheduled backups"""
ResumeBackup: Operation[backup.BackupSelection, backup.BackupStatus]
"""Garage Lite: resume paused backups"""
ConfirmBackupPassphrase: Operation[backup.ConfirmBackupPassphraseRequest, backup.BackupStatus]
"""Garage Lite: confirm that the owner has a backup's generated passphrase"""
ChangeBackupPassphrase: Operation[backup.ChangeBackupPassphraseRequest, backup.BackupStatus]
"""Garage Lite: change the passphrase of a scheduled backup"""
EndTrialRestore: Operation[None, backup.BackupStatus]
"""Garage Lite: make a trial restore the real node from its next start"""
ListBackupGenerations: Operation[backup.ListBackupGenerationsParameters, backup.BackupGenerations]
"""Garage Lite: list the generations of a scheduled backup"""
GetBackupEstimate: Operation[backup.GetBackupEstimateRequest, backup.BackupEstimate]
"""Estimate the space that a backup needs

Garage Lite only.
"""
ListFriends: Operation[None, list[friends.Friend]]
"""Garage Lite: list this node's friends"""
InviteFriend: Operation[friends.InviteFriendRequest, friends.InviteFriendResponse]
"""Garage Lite: create a code for a friend's backup"""
AddFriend: Operation[friends.AddFriendRequest, friends.Friend]
"""Garage Lite: accept a friend's code"""
RemoveFriend: Operation[friends.RemoveFriendRequest, friends.RemoveFriendResponse]
"""Garage Lite: end a friend's access, and the backups to it"""
GetFriendRecoveryCode: Operation[
    friends.GetFriendRecoveryCodeRequest, friends.GetFriendRecoveryCodeResponse
]
"""Garage Lite: return the code that reaches this node's backup at a friend's"""
ImportFriendBackup: Operation[friends.ImportFriendBackupRequest, friends.Friend]
"""Garage Lite: import a friend's first backup from a folder"""
ExportFriendBackup: Operation[friends.ExportFriendBackupRequest, friends.Friend]
"""Garage Lite: copy a friend's backup into a folder"""
CancelFriendCopy: Operation[friends.CancelFriendCopyRequest, friends.Friend]
"""Garage Lite: cancel the running import or export of a friend's backup"""
ListMirrors: Operation[None, mirrors.MirrorList]
"""Garage Lite: list this node's mirrors"""
CreateMirror: Operation[mirrors.CreateMirrorRequest, mirrors.Mirror]
"""Garage Lite: test a destination and start mirroring a bucket to it"""
UpdateMirror: Operation[mirrors.UpdateMirrorRequest, mirrors.Mirror]
"""Garage Lite: change, pause or resume a mirror"""
StartMirror: Operation[mirrors.MirrorName, mirrors.Mirror]
"""Garage Lite: run a mirror now"""
DeleteMirror: Operation[mirrors.MirrorName, mirrors.DeleteMirrorResponse]
"""Garage Lite: remove a mirror and leave its copy"""
ListClusterKeys: Operation[None, cluster_keys.ClusterKeys]
"""Garage Lite: list the cluster keys"""
RotateClusterKey: Operation[None, cluster_keys.ClusterKeys]
"""Garage Lite: create a cluster key for new objects, and keep the older ones"""
ImportClusterKeys: Operation[cluster_keys.ImportClusterKeysRequest, cluster_keys.ClusterKeys]
"""Garage Lite: restore cluster keys from a recovery kit or a key file"""
MarkClusterKeysSaved: Operation[cluster_keys.MarkClusterKeysSavedRequest, cluster_keys.ClusterKeys]
"""Garage Lite: record that a kit or another copy of these keys has been saved"""
GiveUpClusterKey: Operation[cluster_keys.GiveUpClusterKeyRequest, cluster_keys.ClusterKeys]
"""Garage Lite: stop reporting a cluster key that is lost"""
RemoveDisk: NodeOperation[disks.LocalRemoveDiskRequest, disks.DiskJob]
"""Garage Lite: start to move a disk's data to the node's other disks"""
CancelDiskJob: NodeOperation[disks.LocalCancelDiskJobRequest, disks.LocalCancelDiskJobResponse]
"""Garage Lite: stop emptying a disk, and use it again"""
GetDiskJobs: NodeOperation[None, disks.LocalGetDiskJobsResponse]
"""Garage Lite: show the jobs that empty or have emptied a node's disks"""
ListDisks: NodeOperation[None, disks.LocalListDisksResponse]
"""Garage Lite: list a node's disks and their states"""
AcknowledgeDisk: NodeOperation[
    disks.LocalAcknowledgeDiskRequest, disks.LocalAcknowledgeDiskResponse
]
"""Garage Lite: dismiss the warning about a failing disk until it gets worse"""
AcknowledgeUndervoltage: NodeOperation[None, health.LocalAcknowledgeUndervoltageResponse]
"""Garage Lite: dismiss the warning about low voltage until the voltage drops again"""
AnswerMassChange: Operation[health.AnswerMassChangeRequest, None]
"""Garage Lite: end the alert about many deleted or replaced files"""
SetBucketKeyWatched: Operation[health.SetBucketKeyWatchedRequest, None]
"""Garage Lite: exempt a key from the alert about deleted or replaced files, or end that"""
ListClusterEvents: Operation[health.ProblemParameters, health.ListClusterEventsResponse]
"""Garage Lite: list past problems, newest first"""
ListClusterTroubles: Operation[health.ProblemParameters, health.ListClusterTroublesResponse]
"""Garage Lite: list current problems, with suggested actions"""
PreviewLostNodeRemoval: Operation[None, health.PreviewLostNodeRemovalResponse]
"""Say whether every file is safe without the offline nodes"""
GetNodeHealth: NodeOperation[None, health.LocalGetNodeHealthResponse]
"""Garage Lite: get a node's report of its own health"""
ListLosses: NodeOperation[None, health.LocalListLossesResponse]
"""Garage Lite: list a node's unaccepted losses"""
AcceptLosses: NodeOperation[health.LocalAcceptLossesRequest, health.LocalAcceptLossesResponse]
"""Garage Lite: accept a node's losses, which releases what is kept for them"""
SetRouterPort: Operation[cluster.SetRouterPortRequest, cluster.SetRouterPortResponse]
"""Garage Lite: enable or disable port mapping on the router"""
CheckReachability: Operation[None, cluster.CheckReachabilityResponse]
"""Garage Lite: check whether other nodes can connect to this node"""
CreateRecoveryKit: Operation[None, cluster_keys.CreateRecoveryKitResponse]
"""Garage Lite: create a recovery kit for this node"""
ListRecoveryKits: Operation[None, cluster_keys.ListRecoveryKitsResponse]
"""Garage Lite: list which nodes have a recovery kit"""

# --- Worker

ListWorkers: NodeOperation[node.LocalListWorkersRequest, node.LocalListWorkersResponse]
"""List background workers"""
GetWorkerInfo: NodeOperation[node.LocalGetWorkerInfoRequest, node.LocalGetWorkerInfoResponse]
"""Get a background worker by ID"""
GetWorkerVariable: NodeOperation[
    node.LocalGetWorkerVariableRequest, node.LocalGetWorkerVariableResponse
]
"""Get worker variables"""
SetWorkerVariable: NodeOperation[
    node.LocalSetWorkerVariableRequest, node.LocalSetWorkerVariableResponse
]
"""Set a worker variable"""

# --- Each of the names above gets its value here, so that it is spelled only once.

for _name, _annotation in dict(__annotations__).items():
    _kind = NodeOperation if _annotation.startswith("NodeOperation") else Operation
    globals()[_name] = _kind(_name, _annotation)
