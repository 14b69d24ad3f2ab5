"""The HTTP interfaces of a node. They translate requests into calls to the core, and the core's
errors into responses.

    http/        the HTTP server shared by the services
    s3/          the S3 API
    k2v/         the K2V API
    site/        static websites served from buckets
    admin/       the Admin API
    console/     the web console and its setup wizard
    converter    small JPEG images of photos, from the thumbnail service
    i18n         translated messages, loaded from locales/
    server_messages
                 translations of the errors that the server words in English
    media_types  content types by file extension
"""
