"""Static websites served from buckets. Nothing is revealed about a bucket that is not a website.

service        the service behind the website listener
host           maps the Host header to a bucket name
access         which objects a visitor may read
content        serves an object as a page
source         reads the objects for a request
cached_source  does so through the cache of a cluster node
encodings      content negotiation for precompressed pages
variants       chooses a precompressed variant that belongs to the page
decoding       decodes gzip, Zstandard and Brotli
error_page     the default error page
"""
