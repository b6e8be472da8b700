"""Real Kubernetes nodes on one machine: containerd, runc, the kubelet, kubeadm, kube-proxy and CoreDNS.

It needs root, and what `make nodes` installs. A script in Tests/Systems uses it like this:

    with Cluster(programs=[binaries / "martletctl"]) as cluster:
        cluster.start(martlet_store(archive), control_planes=1, workers=2, volumes=10)
        cluster.load(Image(archive, ["registry.example.com/martlet:0.1.0"]))
        node, page = cluster.nodes[0], Page(ROOT / "docs/operating/kubernetes.md")
        Terminal(node).run(page.blocks("The Helm chart")[0])
        wait_for("three pods", lambda: cluster.get("statefulset db")["status"].get("readyReplicas") == 3)
        with Writer(node, [cluster.get("service db")["spec"]["clusterIP"] + ":2379"]) as writer:
            node.run("kubectl rollout restart statefulset db; kubectl rollout status statefulset db")
        writer.check("a restart", pause=2)

Node N is `nodeN` at 10.0.0.N, with its pods in 10.244.N.0/24. Control-plane nodes come first, and run pods, too.
CoreDNS runs on node1, with a cache of 30 s. A node is a set of namespaces and cgroups, v1 or v2. It has its own /etc,
/var and /run, and sees the machine's root read-only. Commands begin in `Node.home`, which has a link to `deploy`, and
find kubectl and helm. There is no route out and no registry: images are loaded, so a pod must not insist on a pull.

Every wait has a bound. A failure prints the ends of the logs, the events and the pods. However the script ends, the
cluster's processes, mounts, cgroups and folder go. Clusters share nothing, so several can run at once.

For development, NODES_KEEP=FOLDER keeps the cluster, and the next script with that variable attaches to it:

    NODES_KEEP=/tmp/cluster Tests/Systems/kubeadm …
    PYTHONPATH=Tests/Systems python3 -B -m nodes /tmp/cluster 1 kubectl get pods --all-namespaces
    PYTHONPATH=Tests/Systems python3 -B -m nodes /tmp/cluster down

The logs of node N are in FOLDER/nodeN/var/log.
"""

from .cluster import ROOT, Cluster, martlet_store
from .images import Image, make_image
from .node import PAUSE, Job, Node
from .pages import Command, Page, Terminal
from .waiting import Failure, wait_for
from .writer import Pause, Put, Writer

__all__ = [
    "PAUSE",
    "ROOT",
    "Cluster",
    "Command",
    "Failure",
    "Image",
    "Job",
    "Node",
    "Page",
    "Pause",
    "Put",
    "Terminal",
    "Writer",
    "make_image",
    "martlet_store",
    "wait_for",
]
