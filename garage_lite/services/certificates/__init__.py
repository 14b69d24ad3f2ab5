"""HTTPS under the owner's domain: certificates from an ACME CA, and S3 and websites on one port.

Only the operations are imported by a node that has no domain.

    operations    the admin operations
    settings      the saved settings and their validation
    providers     the DNS providers for DNS-01, and the variables that each accepts
    names         which host name serves what, and which certificates are needed
    schedule      when to renew, to retry and to alert
    check         gathers what the check of a domain needs
    probe         resolves a domain and tests whether its ports lead here
    diagnosis     decides what is missing
    monitor       repeats the check
    forwarding    asks the router to forward the ports
    lego          runs the ACME client
    builds        what the installed lego can do
    cname         finds a wildcard CNAME, which lego must not follow
    peers         shares challenges and certificates with the other nodes
    renewal_info  asks the CA whether to renew early
    x509          reads a certificate's expiry and identifier
    certificates  the stored certificates
    router        passes a request on the HTTPS port to S3 or to a website
    service       applies the settings and keeps the certificates current
"""

from typing import Final

HTTPS_PEER: Final = "https/ask"
"""The RPC endpoint of `peers`, which every node serves without importing that module."""
