# kubeadm with Martlet as its etcd: `kubeadm init --config kubeadm.yaml`. kubeadm starts the command `etcd` of this image
# with its usual flags, certificates and health checks.
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
etcd:
  local:
    # kubeadm appends /etcd:TAG. It chooses etcd's flags by the tag, so this one begins with the version of etcd's API that
    # the server has: then the same manifest also fits etcd's own image.
    imageRepository: registry.example.com/martlet
    imageTag: 3.7.1-martlet-0.6.0
    # A full store refuses only the controller that fills it. etcd ignores the variable, and would refuse such a flag.
    extraEnvs:
      - name: ETCD_QUOTA_POLICY
        value: reserve
