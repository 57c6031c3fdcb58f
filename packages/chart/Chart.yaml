apiVersion: v2
name: milepost-team
description: milepost's page, metrics, recorder and notifications for the consumer groups of Kafka clusters
version: 0.2.0
appVersion: 0.2.0
