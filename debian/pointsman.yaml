# In `mode: observe`, Pointsman only runs checks. Use `mode: answer` to serve DNS, or `mode: act` to also run
# workflows. /usr/share/doc/pointsman/examples has a complete configuration (pointsman.yaml) and every key
# (reference.yaml). Validate changes with `pointsman check`, and apply them with `systemctl restart pointsman`.
version: 1
mode: observe
site: {name: site1}
listen:
  dns: []                       # to serve DNS: ["0.0.0.0:53", "[::]:53"]
  http: "127.0.0.1:8053"        # status and metrics

#regions:
#  eu-west: {layers: {service: [{http: {url: "https://eu.example.com/healthz"}}]}}
#  us-east: {layers: {service: [{http: {url: "https://us.example.com/healthz"}}]}}
