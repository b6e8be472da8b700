"""The parts of Tests/Systems/chart that adopt the volumes of Bitnami's chart, by the commands of bitnami.md.

BITNAMI_CHART names a folder with that chart; without it a stand-in with the same names, paths and user is installed.
The pods run etcd itself, that of MARTLET_ETCD37 or else 3.5, without the scripts of Bitnami's image.
"""

import json
import os
from pathlib import Path

from helm_release import REPOSITORY, Release
from nodes import ROOT, Page, make_image, wait_for
from sandbox import check

PAGE: Page = Page(ROOT / "docs/operating/bitnami.md")
CERTIFICATES: str = "/opt/bitnami/etcd/certs/client"
CHART: str = os.environ.get("BITNAMI_CHART") or str(ROOT / "Tests/Systems/bitnami-stand-in")


def install_etcd(release: Release, has_tls: bool) -> None:
    folder = Path(os.environ.get("MARTLET_ETCD37") or (ROOT / ".build/peers/etcd-3.5.path").read_text().strip())
    programs = [folder / "etcd", folder / "etcdctl"]
    release.cluster.load(make_image(release.folder / "etcd.tar", "registry.example.com/etcd:1", programs))
    tls = {"secureTransport": has_tls, "certFilename": "tls.crt", "certKeyFilename": "tls.key", "caFilename": "ca.crt"}
    values = {
        "global": {"security": {"allowInsecureImages": True}},
        "image": {"registry": "registry.example.com", "repository": "etcd", "tag": "1"},
        "command": ["etcd"],
        "replicaCount": 3,
        "resourcesPreset": "none",
        "livenessProbe": {"enabled": False},
        "readinessProbe": {"enabled": False},
        # Reverse lookups of new pods lag behind.
        "extraEnvVars": [
            {"name": f"ETCD_{prefix}PEER_SKIP_CLIENT_SAN_VERIFICATION", "value": "true"}
            for prefix in ("", "EXPERIMENTAL_")
        ],
        "auth": {
            "rbac": {"rootPassword": "se cret"},
            "client": tls | {"existingSecret": "etcd-server"},
            "peer": tls | {"existingSecret": "etcd-peer"},
        },
    }
    (release.folder / "given.json").write_text(json.dumps(values))
    release.run(f"helm install etcd {CHART} -f given.json --wait")


def adopt(release: Release, has_tls: bool) -> None:
    release.name = release.set = "etcd"
    release.add_certificates()
    install_etcd(release, has_tls)
    etcdctl = "kubectl exec etcd-0 -- etcdctl"
    if has_tls:
        etcdctl += f" --endpoints https://etcd-0.etcd-headless.{release.namespace}.svc.cluster.local:2379"
        etcdctl += f" --cacert {CERTIFICATES}/ca.crt --cert {CERTIFICATES}/tls.crt --key {CERTIFICATES}/tls.key"
    wait_for("etcd's members", lambda: release.run(f"{etcdctl} member list").count(", started") == 3)
    ids = {line.partition(",")[0] for line in release.run(f"{etcdctl} member list").splitlines()}
    for words in ("put a kept", "user add 'root:se cret'", "user grant-role root root", "auth enable"):
        release.run(f"{etcdctl} {words}")
    release.refuses(f"helm upgrade etcd deploy/chart --set image.repository={REPOSITORY}", "another chart's")

    release.printed(PAGE.commands("Adopt the volumes"), {"enabled: false": f"enabled: {json.dumps(has_tls)}"})
    check(set(release.expect_whole("adopted")) == ids, "the members are etcd's")
    check("Authentication Status: true" in release.ctl("auth status"), "authentication is still on")
    release.ctl("put later kept")
    check("sleep" in release.run(PAGE.commands("Adopt the volumes")[0].text), "the page's check shows a preStop hook")
    release.refuses("helm upgrade etcd deploy/chart --reuse-values --set fullnameOverride=other", "has its name")

    release.printed(PAGE.commands("Go back"), {"CHART": CHART})
    found = wait_for("etcd", lambda: release.run(f"{etcdctl} --user 'root:se cret' get later --print-value-only"))
    check(found == "kept", "etcd serves what Martlet has written")
