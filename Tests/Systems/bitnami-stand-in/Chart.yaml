apiVersion: v2
name: etcd
description: Leaves volumes as Bitnami's chart does, for helm_adoption.py
version: 12.0.0
