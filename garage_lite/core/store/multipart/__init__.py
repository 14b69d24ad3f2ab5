"""Multipart uploads.

service     create, upload a part, abort and list
complete    CompleteMultipartUpload
listing     ListParts and ListMultipartUploads
abandoned   count and abort the uploads that have received nothing for seven days
part_copy   UploadPartCopy by sharing the source's blocks
"""
