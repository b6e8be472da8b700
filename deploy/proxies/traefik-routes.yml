# The routes of traefik.yml.
http:
  routers:
    martlet:
      rule: PathPrefix(`/`)
      service: martlet
      tls: {}
  services:
    martlet:
      loadBalancer:
        serversTransport: members
        servers:
          # One line for each member.
          - url: https://127.0.0.1:2379
  serversTransports:
    members:
      rootCAs: [/etc/martlet/authority.pem]
      certificates:
        - {certFile: /etc/martlet/proxy.pem, keyFile: /etc/martlet/proxy.pem}
tls:
  stores:
    default:
      defaultCertificate: {certFile: /etc/martlet/proxy.pem, keyFile: /etc/martlet/proxy.pem}
  options:
    default:
      clientAuth:
        caFiles: [/etc/martlet/authority.pem]
        clientAuthType: RequireAndVerifyClientCert
