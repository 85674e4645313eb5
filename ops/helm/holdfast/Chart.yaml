apiVersion: v2
name: holdfast
description: A lease server for distributed locks that are fenced, fair and kept alive
version: 0.18.0
appVersion: 0.18.0
