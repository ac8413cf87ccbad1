apiVersion: v2
name: gust-cozystack
description: Turns Cozystack's resource NATS into a release of the chart gust
type: application
version: 0.1.0
appVersion: 0.1.0
