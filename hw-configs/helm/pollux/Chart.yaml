apiVersion: v2
name: pollux
description: A log broker that is compatible with Apache Kafka
type: application
version: 0.4.0
appVersion: 0.4.0
kubeVersion: ">=1.28.0-0"
keywords: [kafka]
