"""Static websites served from buckets. Nothing is revealed about a bucket that is not a website.

service     the service behind the website listener
host        maps the Host header to a bucket name
access      which objects a visitor may read
content     serves an object as a page
encodings   content negotiation for precompressed pages
error_page  the default error page
"""
