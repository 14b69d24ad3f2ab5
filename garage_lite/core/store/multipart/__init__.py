"""Multipart uploads.

service     create, upload a part, abort and list
complete    CompleteMultipartUpload
listing     ListParts and ListMultipartUploads
part_copy   UploadPartCopy by sharing the source's blocks
"""
