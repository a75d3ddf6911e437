version: 1
stages:
  # This stage makes the execution hold the cluster.
  fence: {agent: database, spec: {cluster: db, role: reader, region: fra}}
  confirm: {agent: approval, timeout: 30m, spec: {question: "Rebuild ${activate} from ${deactivate}?"}}
  rebuild: {agent: exec, attempt_timeout: 1m, spec: {command: [/bin/true], idempotent: true}}
finally:
  tidy: {agent: exec, spec: {command: [/bin/true], idempotent: true}}
