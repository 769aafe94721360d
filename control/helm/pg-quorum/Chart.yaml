apiVersion: v2
name: pg-quorum
description: PostgreSQL with automatic failover, without an operator
type: application
version: 2.1.0
appVersion: "2.1"
kubeVersion: ">=1.27.0-0"
keywords: [postgresql, database, high-availability]
