apiVersion: v2
name: etcd
description: Keeps and deletes data as Bitnami's chart does, for helm_adoption.py
version: 12.0.0
