apiVersion: v2
name: milepost-team
description: milepost's page, metrics, recorder and notifications for the consumer groups of Kafka clusters
version: 0.3.0
appVersion: 0.3.0
