"""The state and the rendering functions that the console's handlers share.

context           the console, the request context and routes
rights            the logged-in user as a principal of the file service
app_folder        the folder in which an access key can store an app's files
network           whether a request comes from the home network
page              server-rendered HTML pages and form elements
static_files      static files, cached in memory
traffic_history   traffic samples for the overview charts
updates           interface of the service that installs updates
wizard_state      the setup wizard's saved progress
machine           interface through which the wizard sets up the machine
disk_job          the replacement or removal of an appliance's disk
old_data          the data that "Set up again" has set aside
"""
