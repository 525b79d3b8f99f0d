apiVersion: v2
name: quorate
description: >-
  Distributed locks, leader election, and live configuration over HTTP and the etcd v3 API. Deploys
  a Quorate cluster with TLS and authentication enabled.
type: application
version: 0.2.0
appVersion: "0.2.0"
kubeVersion: ">=1.30.0-0"
home: https://example.invalid/quorate
sources: [https://example.invalid/quorate]
keywords: [coordination, etcd, locks, raft]
