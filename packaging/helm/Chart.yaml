apiVersion: v2
name: corelog
description: A message broker that speaks the Kafka protocol
type: application
version: 0.6.0
appVersion: 0.6.0
kubeVersion: ">=1.25.0-0"
