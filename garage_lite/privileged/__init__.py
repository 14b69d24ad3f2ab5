"""The one program of an appliance that is the superuser, and how a node asks it for something."""
