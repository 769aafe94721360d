apiVersion: v2
name: pg-quorum
description: PostgreSQL with automatic failover, without an operator
type: application
version: 1.6.0
appVersion: "1.6"
kubeVersion: ">=1.27.0-0"
keywords: [postgresql, database, high-availability]
