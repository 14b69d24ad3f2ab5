apiVersion: v2
name: garage-lite
description: A small S3 store, as one node or as a cluster of three
type: application
version: 0.7.0
appVersion: "0.7.0"
kubeVersion: ">=1.25.0-0"
