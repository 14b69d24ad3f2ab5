"""Steps that build the single file, the Debian package and the apt repository."""
