"""kubeadm init and join, with the settings that nodes in namespaces need."""

import json

from .node import Node

API: str = "kubeadm.k8s.io/v1beta4"
KUBELET: dict[str, object] = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "cgroupDriver": "cgroupfs",
    # Otherwise it sets kernel parameters.
    "protectKernelDefaults": True,
    "oomScoreAdj": 0,
    "failSwapOn": False,
    "clusterDNS": ["10.0.0.1"],
    "resolvConf": "/etc/resolv.conf",
    "volumePluginDir": "/var/lib/kubelet/volume-plugins",
    # The disk and the memory are the machine's, and an image that is removed cannot be pulled again.
    "imageGCHighThresholdPercent": 100,
    "evictionHard": {name: "0%" for name in ("memory.available", "nodefs.available", "imagefs.available")},
    # Changed secrets reach pods sooner.
    "syncFrequency": "10s",
}
SHARED_FILES: str = "pki/{ca,front-proxy-ca,etcd/ca}.{crt,key} pki/sa.{key,pub}"


def version(node: Node) -> str:
    return node.run("kubeadm version --output short").strip()


def registration(node: Node) -> dict[str, object]:
    """Pods run on control-plane nodes, too."""
    address = [{"name": "node-ip", "value": node.address}]
    return {"imagePullPolicy": "Never", "taints": [], "ignorePreflightErrors": ["all"], "kubeletExtraArgs": address}


def init(node: Node, configuration: str) -> None:
    """`configuration` is a ClusterConfiguration in YAML."""
    plugins = [{"name": "flex-volume-plugin-dir", "value": KUBELET["volumePluginDir"]}]
    added = {
        "kubernetesVersion": version(node),
        "controlPlaneEndpoint": f"{node.address}:6443",
        "controllerManager": {"extraArgs": plugins},
    }
    own = {
        "apiVersion": API,
        "kind": "InitConfiguration",
        "localAPIEndpoint": {"advertiseAddress": node.address},
        "nodeRegistration": registration(node),
        "patches": {"directory": str(node.folder.parent / "patches")},
        # kube-proxy and CoreDNS run as daemons of the nodes: a privileged pod could change the machine's settings.
        "skipPhases": ["addon"],
    }
    first = configuration + "".join(f"{key}: {json.dumps(value)}\n" for key, value in added.items())
    (node.home / "kubeadm.yaml").write_text("\n---\n".join([first, json.dumps(own), json.dumps(KUBELET)]))
    node.run("kubeadm init --config kubeadm.yaml", seconds=600)
    node.kubeconfig.write_text(node.path("/etc/kubernetes/admin.conf").read_text())


def join(node: Node, first: Node, is_control_plane: bool) -> None:
    """On a control-plane node kubectl then asks that node's kube-apiserver, and on a worker that of `first`."""
    access = first.kubeconfig.read_text()
    (node.home / "discovery.conf").write_text(access)
    token = first.run("kubeadm token create").strip()
    own: dict[str, object] = {
        "apiVersion": API,
        "kind": "JoinConfiguration",
        "discovery": {"file": {"kubeConfigPath": str(node.home / "discovery.conf")}, "tlsBootstrapToken": token},
        "nodeRegistration": registration(node),
        "patches": {"directory": str(node.folder.parent / "patches")},
    }
    if is_control_plane:
        own["controlPlane"] = {"localAPIEndpoint": {"advertiseAddress": node.address}}
        keys = first.run(f"tar -C /etc/kubernetes -c {SHARED_FILES} | base64")
        node.run("mkdir -p /etc/kubernetes; base64 -d | tar -C /etc/kubernetes -x", keys)
        access = access.replace(f"//{first.address}:", f"//{node.address}:")
    (node.home / "join.yaml").write_text(json.dumps(own))
    node.run("kubeadm join --config join.yaml", seconds=600)
    node.kubeconfig.write_text(access)
