apiVersion: v2
name: quorate
description: A Quorate cluster with TLS and authentication. Locks, elections and configuration over the etcd v3 API and HTTP.
type: application
version: 0.1.0
appVersion: "0.1.0"
kubeVersion: ">=1.30.0-0"
keywords: [coordination, etcd, locks, raft]
