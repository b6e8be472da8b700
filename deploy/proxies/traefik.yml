# Traefik in front of Martlet, for gRPC and JSON on one port: docs/operating/proxies.md.
global:
  checkNewVersion: false
  sendAnonymousUsage: false
entryPoints:
  clients:
    address: 127.0.0.1:12379
    transport:
      respondingTimeouts:
        # The default cuts every stream after a minute.
        readTimeout: 0
providers:
  file:
    filename: /etc/martlet/traefik-routes.yml
