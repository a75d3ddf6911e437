# An installation for many teams. Each has a file in conf.d, and all use the files in workflows.
version: 1
mode: act
site: {name: fra1}
listen: {dns: ["0.0.0.0:53", "[::]:53"], http: "127.0.0.1:8053"}
zones: [{name: gtm.example.com, file: ../zones/gtm.example.com.zone}]
include: conf.d

# Only what all services depend on.
regions:
  fra: {layers: {reach: [{http: "https://fra.example.com/healthz"}]}}
  ams: {layers: {reach: [{http: "https://ams.example.com/healthz"}]}}

channels:
  platform: {slack: {url: {credential: platform-slack}}}
