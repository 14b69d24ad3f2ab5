# Usage: ruby mastodon.rb FILE. What Mastodon's attachments do with the SDK, with the options of
# its initializer, configured by its environment. Ends with status 0 when all came back.
require "aws-sdk-s3"
require "digest"
require "net/http"

def same!(got, expected)
  raise "#{got.inspect} instead of #{expected.inspect}" unless got == expected
end

# Request a path from the website, as a browser on Mastodon's page does, but without TLS.
def visit(path)
  host = ENV.fetch("S3_ALIAS_HOST")
  headers = { "Host" => host, "Origin" => "https://social.example.org" }
  Net::HTTP.new("127.0.0.1", host.split(":").last).get(URI::DEFAULT_PARSER.escape("/#{path}"), headers)
end

# The meanings and defaults are those of admin/optional/object-storage.md in the documentation of
# Mastodon 4.6. S3_OVERRIDE_PATH_STYLE puts the bucket into the host name.
Aws.config.update(
  region: ENV.fetch("S3_REGION"), endpoint: ENV.fetch("S3_ENDPOINT"), signature_version: "v4",
  force_path_style: ENV["S3_OVERRIDE_PATH_STYLE"] != "true",
  retry_limit: Integer(ENV.fetch("S3_RETRY_LIMIT", 0)),
  http_open_timeout: Integer(ENV.fetch("S3_OPEN_TIMEOUT", 5)),
  http_read_timeout: Integer(ENV.fetch("S3_READ_TIMEOUT", 5))
)
bucket = Aws::S3::Resource.new.bucket(ENV.fetch("S3_BUCKET"))
same!(bucket.exists?, true)
acl = ENV.fetch("S3_PERMISSION")
path = ARGV.fetch(0)
digest = Digest::SHA256.file(path).hexdigest
read = ->(object) { Digest::SHA256.hexdigest(object.get.body.read) }

# An attachment and its thumbnail, with the headers that Mastodon gives them.
headers = {
  acl: acl, content_type: "video/mp4", multipart_threshold: 15 * 1024 * 1024,
  cache_control: "public, max-age=315576000, immutable"
}
original = bucket.object("media_attachments/files/113/original/ä b.mp4")
original.upload_file(path, **headers)
same!(read.call(original), digest)
same!(original.cache_control, headers[:cache_control])
big = bucket.object("media_attachments/files/114/original/big.mp4")
big.upload_file(path, **headers, multipart_threshold: 5 * 1024 * 1024)
same!(read.call(big), digest)
small = bucket.object("accounts/avatars/1/static.png")
small.put(body: "png", acl: acl, content_type: "image/png")

copy = bucket.object("cache/media_attachments/copy.mp4")
original.copy_to(copy, acl: acl, metadata_directive: "COPY")
same!(read.call(copy), digest)

served = visit(original.key)
same!([served.code, Digest::SHA256.hexdigest(served.body)], ["200", digest])
same!(["*", "https://social.example.org"].include?(served["Access-Control-Allow-Origin"]), true)
same!([visit("").code, Net::HTTP.get_response(URI(bucket.url)).code], ["404", "403"])

# An account's archive is private (app/models/backup.rb), and its owner gets a presigned link.
archive = bucket.object("backups/dumps/1/original/archive.zip")
archive.upload_file(path, acl: "private", multipart_threshold: 5 * 1024 * 1024)
same!(visit(archive.key).code, "403")
link = URI(archive.presigned_url(:get, expires_in: 60))
answer = Net::HTTP.get_response(link)
same!([answer.code, Digest::SHA256.hexdigest(answer.body)], ["200", digest])

# Suspension of an account: one object made private, then public again.
original.acl.put(acl: "private")
same!(Net::HTTP.get_response(URI(original.public_url)).code, "403")
same!(visit(original.key).code, "403")
original.acl.put(acl: acl)
same!(Net::HTTP.get_response(URI(original.public_url)).code, "200")
same!(visit(original.key).code, "200")

same!(bucket.objects(prefix: "media_attachments/").map(&:key).sort, [original.key, big.key].sort)
bucket.delete_objects(delete: { objects: [original, big, copy, archive].map { |each| { key: each.key } } })
small.delete
same!(bucket.objects.count, 0)
same!(original.exists?, false)
begin
  original.get
  raise "still there"
rescue Aws::S3::Errors::NoSuchKey
end
