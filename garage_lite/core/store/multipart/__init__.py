"""Multipart uploads.

service     create, upload a part, abort and list
complete    CompleteMultipartUpload
listing     ListParts and ListMultipartUploads
abandoned   count and abort the uploads that have received nothing for seven days
turns       lets parts that are sent at once arrive one after another
part_copy   UploadPartCopy by sharing the source's blocks
"""
