apiVersion: v2
name: balsa
description: A key-value store replicated by Raft, which repairs itself without an operator
type: application
version: 0.7.0
appVersion: 0.7.0
kubeVersion: '>=1.27.0-0'
