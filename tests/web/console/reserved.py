"""What only an administrator may call, and what needs no login. test_member_rights.py fails for an
operation or route that is neither here nor among its cases for members."""

ADMIN_OPERATIONS = """
    CancelFriendCopy
    AcceptLosses AddFriend AddNotificationRule AdmitClusterNode AllowBucketAccount AllowBucketKey
    AllowBucketKeyPrefix ApplyClusterLayout BrowseBackup CancelBackupRestore CancelBucketPurge
    CancelImport CheckDomain CheckForUpdate CheckReachability
    CleanupIncompleteUploads ClusterLayoutSkipDeadNodes CompactMetadata ConfirmBackupPassphrase
    EndTrialRestore ChangeBackupPassphrase ConnectClusterNodes CreateAccount CreateAdminToken
    CreateMetadataSnapshot CreateMirror CreateRecoveryKit CreateVault DeleteAccount DeleteAdminToken
    DeleteExpiredAdminTokens DeleteExpiredKeys
    DeleteBucketPolicy DeleteDynamicDns DeleteHttpsSettings DeleteMirror DeleteNotificationTarget
    DenyBucketAccount DenyBucketKey GetAccountInfo GetAdminTokenInfo GetAlertSettings
    GetBackupStatus GetBlockInfo GetBucketPolicy GetClusterHealth GetClusterLayout
    GetClusterLayoutHistory GetClusterStatistics GetClusterStatus GetCurrentAdminTokenInfo
    GetDynamicDns GetFriendRecoveryCode GetHttpsStatus GetImport GetNewBucketEncryption
    GetNodeHealth GetNodeInfo GetNodeStatistics GetNotificationQueues GetPublicAddresses
    GetUpdateStatus GetWorkerInfo GetWorkerVariable GiveUpClusterKey ImportClusterKeys
    ImportFriendBackup ExportFriendBackup ImportKey InspectObject InstallUpdate InviteClusterNode
    InviteFriend LaunchRepairOperation ListAccounts ListAdminTokens ListBackupGenerations
    ListBackupRestores ListBlockErrors ListBucketPurges ListClusterEvents
    ListClusterInvitations ListClusterKeys ListClusterTroubles ListFriends ListImportSourceBuckets
    AcknowledgeUndervoltage AnswerMassChange
    AcknowledgeDisk CancelDiskJob GetDiskJobs ListDisks RemoveDisk ListImports ListKeys ListLosses
    ListMirrors ListNotificationRules ListNotificationTargets ListRecoveryKits ListWorkers
    MarkClusterKeysSaved PreviewBucketPurge PreviewClusterLayoutChanges PreviewLostNodeRemoval
    PurgeBlocks PurgeBucketWrites RemoveBucketKeyPreset RemoveClusterNode RemoveFriend
    RemoveLostNodes RemoveNotificationRule RenewCertificates ResetAccount PreviewBackupRestore
    RestoreFromBackup RetryBlockResync RevertClusterLayout RevokeClusterInvitation RotateClusterKey
    SendTestAlert SendTestHeartbeat SetAccountAdministrator SetBackupSchedule SetBucketEncryption
    SetBucketMaxRetention SetBucketObjectAcls SetBucketObjectLock SetBucketPolicy SetBucketPublic
    SetBucketPublicAccessBlock SetDynamicDns SetHttpsSettings SetNewBucketEncryption
    SetNodeStorageLimit SetNotificationTarget SetPublicEndpoint SetRouterPort SetRouterWebPorts
    SetUpdateSettings SetWorkerVariable StartBackup StartImport StartMirror TestNotificationTarget
    UpdateAccount UpdateAdminToken UpdateAlertSettings UpdateClusterLayout UpdateMirror VerifyBackup
    EndAccountLogins GetBackupEstimate PauseBackup ResumeBackup ListImportDisks StartFolderImport
"""
ADMIN_ROUTES = """
    GET:/api/alerts GET:/api/alerts/settings GET:/api/audit GET:/api/backup/disks
    GET:/api/backup/suggestion GET:/api/backup/places GET:/api/box GET:/api/box/addresses
    GET:/api/box/report GET:/api/events GET:/api/history GET:/api/nearby
    GET:/api/password-operations GET:/api/recovery-kit GET:/api/update GET:/disks GET:/maintenance
    GET:/maintenance/move GET:/maintenance/repair GET:/api/box/disk-job DELETE:/api/box/disk-job
    POST:/api/box/disk-job/cancel GET:/maintenance/remove POST:/maintenance/remove
    GET:/maintenance/back POST:/maintenance/back GET:/maintenance/retry POST:/maintenance/retry
    GET:/setup/backup GET:/setup/backup/generation GET:/setup/backup/passphrase GET:/setup/bucket
    GET:/setup/backup/states GET:/maintenance/again POST:/maintenance/again
    GET:/setup/cluster GET:/setup/connect GET:/setup/done GET:/setup/place GET:/setup/restore
    GET:/setup/restoring GET:/setup/storage POST:/api/alerts/settings POST:/api/alerts/test
    POST:/api/backup/carried POST:/api/backup/carried-home POST:/api/backup/off
    POST:/api/backup/passphrase POST:/api/backup/schedule POST:/api/backup/sheet
    POST:/api/box/addresses POST:/api/box/clock POST:/api/box/name POST:/api/box/power
    POST:/api/box/wifi POST:/api/objects/{bucket}/share POST:/api/pairing/adopt
    POST:/api/pairing/look POST:/api/pairing/read POST:/api/reachability
    POST:/api/reachability/router POST:/api/recovery-kit POST:/api/update POST:/disks
    POST:/maintenance/cancel POST:/maintenance/move POST:/maintenance/repair POST:/setup/again
    POST:/setup/backup POST:/setup/backup/cancel POST:/setup/backup/generation
    POST:/setup/backup/passphrase POST:/setup/bucket POST:/setup/cluster POST:/setup/finish
    POST:/setup/place POST:/setup/restore POST:/setup/restoring POST:/setup/retry
    POST:/setup/storage POST:/setup/test
    PUT:/api/update
"""
PUBLIC_ROUTES = """
    GET:/ GET:/api/pairing/newcomer GET:/login GET:/setup GET:/welcome POST:/api/pairing/begin
    POST:/api/pairing/confirm POST:/api/pairing/enter POST:/language POST:/login POST:/logout
    POST:/setup/claim POST:/welcome
"""
