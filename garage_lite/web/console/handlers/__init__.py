"""The console's pages and endpoints, except those of the file browser and the wizard.

home             the root page
audit            the names in audit entries, and the log's endpoint
login            login, logout and language
credentials      checks of sessions, passwords and second factors
welcome          the link by which a new member sets a password
logins           the list of the user's logins, and ending them
profile          the user's own password and second factor
places           the sidebar's places and the free space
member_operations  enforces what an operation's declaration lets a member do
devices          connecting a device, and shutting out a lost one
device_activity  the last use of devices, and the first file of a new one
mass_changes     the alerts about many deleted or replaced files
endpoints        URLs of the S3 and website endpoints
snippets         configuration snippets for applications
traffic          data for the traffic charts
host             the host's clock, Wi-Fi, name, power and support report
addresses        an appliance's addresses for other nodes and for the console
backups          the choice of a disk or folder for scheduled backups
unused_disks     recommends an unused disk for the files or for backups
update           upload and installation of updates
pairing          invitations and discovery of new machines
pairing_client   the cluster's side of pairing
"""
