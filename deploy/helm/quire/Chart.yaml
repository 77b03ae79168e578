apiVersion: v2
name: quire
description: A SQL database that speaks PostgreSQL's protocol, with compute that scales apart from storage, down to zero
type: application
version: 0.5.0
appVersion: "0.5.0"
kubeVersion: ">=1.27.0-0"
